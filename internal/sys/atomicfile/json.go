package atomicfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// WriteJSON encodes v and stores it with Write.
func WriteJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return Write(path, data)
}

// ReadVersioned reads a JSON object into a T, whose field "version" must have the given value.
// It returns the zero value if the file is missing, and with every error.
func ReadVersioned[T any](path string, version int) (T, error) {
	var zero, content T
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return zero, nil
	}
	if err != nil {
		return zero, err
	}
	var header struct {
		Version int `json:"version"`
	}
	if json.Unmarshal(data, &header) == nil && header.Version != version {
		return zero, fmt.Errorf("%s has version %d, this program reads %d", path, header.Version, version)
	}
	if err := json.Unmarshal(data, &content); err != nil {
		return zero, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return content, nil
}
