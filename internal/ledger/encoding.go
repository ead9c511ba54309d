package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

type envelope struct {
	Kind string          `json:"kind"`
	Body json.RawMessage `json:"body"`
}

// Encode writes commands as the data of one log entry, in the format of the newest
// level. They are applied in order; one that is rejected does not stop the others.
func Encode(cmds ...Command) ([]byte, error) { return EncodeAt(Newest, cmds...) }

// EncodeAt is like Encode, but writes what agents at the given level can read. It returns ErrLevel for
// a newer command, and omits newer fields.
func EncodeAt(level int, cmds ...Command) ([]byte, error) {
	env := make([]envelope, len(cmds))
	for i, c := range cmds {
		body, err := encodeAt(level, c)
		if err != nil {
			return nil, fmt.Errorf("encode command %s: %w", c.kind(), err)
		}
		env[i] = envelope{c.kind(), body}
	}
	return json.Marshal(env)
}

// Decode reads what Encode wrote. It refuses unknown commands and fields, so
// that an old agent stops rather than diverges.
func Decode(data []byte) ([]Command, error) {
	var env []envelope
	if err := decodeStrict(bytes.NewReader(data), &env); err != nil {
		return nil, fmt.Errorf("decode log entry: %w", err)
	}
	if env == nil {
		return nil, errors.New("decode log entry: no list of commands")
	}
	cmds := make([]Command, len(env))
	for i, e := range env {
		c, err := decodeOne(e)
		if err != nil {
			return nil, fmt.Errorf("decode command %d of log entry: %w", i+1, err)
		}
		cmds[i] = c
	}
	return cmds, nil
}

func decodeOne(e envelope) (Command, error) {
	decode := decoderOf(e.Kind)
	if decode == nil {
		return nil, fmt.Errorf("unknown command %q", e.Kind)
	}
	return decode(e)
}

func decodeBody[C Command](e envelope) (Command, error) {
	var c C
	if len(e.Body) == 0 || string(e.Body) == "null" {
		return nil, fmt.Errorf("%s: no body", e.Kind)
	}
	if err := decodeStrict(bytes.NewReader(e.Body), &c); err != nil {
		return nil, fmt.Errorf("%s: %w", e.Kind, err)
	}
	return c, nil
}

// decodeStrict decodes exactly one JSON value. It rejects unknown fields and trailing data.
func decodeStrict(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	switch _, err := d.Token(); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return fmt.Errorf("after the end: %w", err)
	}
	return errors.New("another value comes after the end")
}
