package config

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// maxSecret bounds a secret's size in bytes. It is far more than IPMI or HTTP passwords need.
const maxSecret = 4096

// Secret is a password or key. It prints, logs and marshals as "[redacted]"; only Reveal returns the
// value. The zero value is the empty secret.
type Secret struct {
	text *string // a pointer, because fmt does not follow nested pointers
}

// ErrSecret is returned when a file does not hold a usable secret.
var ErrSecret = errors.New("not a usable secret")

// NewSecret wraps text in a Secret.
func NewSecret(text string) Secret { return Secret{&text} }

// LoadSecret reads a secret from a regular file of at most 4096 bytes. It strips a byte order mark and
// surrounding line breaks. The warning describes loose permissions or suspicious characters.
func LoadSecret(path string) (s Secret, warning string, err error) {
	s, warnings, err := loadSecret(path)
	var all []string
	for _, d := range warnings {
		all = append(all, d.message+": "+d.advice)
	}
	return s, strings.Join(all, "; "), err
}

// fileWarning is a warning about a file.
type fileWarning struct{ message, advice string }

// modeWarning turns the result of looseMode into a warning.
func modeWarning(path, loose string) []fileWarning {
	if loose == "" {
		return nil
	}
	return []fileWarning{{loose, "chmod 600 " + path}}
}

func loadSecret(path string) (Secret, []fileWarning, error) {
	text, loose, err := readSecret(path)
	switch text = withoutBlankLines(text); {
	case err != nil:
		return Secret{}, nil, err
	case text == "":
		return Secret{}, nil, fmt.Errorf("%w: %s is empty", ErrSecret, path)
	case strings.ContainsAny(text, "\n\r"):
		return Secret{}, nil, fmt.Errorf("%w: %s has more than one line", ErrSecret, path)
	}
	warnings := modeWarning(path, loose)
	if extra := strayCharacters(text); extra != "" {
		warnings = append(warnings, fileWarning{fmt.Sprintf("line 1 of %s has %s, which Haven uses as part of the secret", path, extra), "edit the file, unless that is intended"})
	}
	return NewSecret(text), warnings, nil
}

// withoutBlankLines drops the blank lines of a text with several, and its last line break.
func withoutBlankLines(text string) string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) > 1 {
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
	}
	return strings.Join(lines, "\n")
}

// strayCharacters describes characters that are legal in a secret but probably a mistake, or returns "".
func strayCharacters(text string) string {
	switch {
	case strings.TrimRightFunc(text, unicode.IsSpace) != text:
		return "a trailing space or tab"
	case strings.TrimLeftFunc(text, unicode.IsSpace) != text:
		return "a leading space or tab"
	case len(text) > 2 && text[0] == text[len(text)-1] && (text[0] == '"' || text[0] == '\''):
		return "quotes around it"
	case !utf8.ValidString(text):
		return "bytes that are not UTF-8"
	}
	return ""
}

// LoadSecrets is like LoadSecret for a file with one secret on each line. It skips empty lines and
// lines that begin with "#".
func LoadSecrets(path string) (ss []Secret, warning string, err error) {
	text, warning, err := readSecret(path)
	if err != nil {
		return nil, "", err
	}
	for line := range strings.Lines(withoutBlankLines(text)) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			ss = append(ss, NewSecret(line))
		}
	}
	if len(ss) == 0 {
		return nil, "", fmt.Errorf("%w: %s is empty", ErrSecret, path)
	}
	return ss, warning, nil
}

// maxGossipKeys allows for the active key, the next key and the previous key.
const maxGossipKeys = 3

// LoadGossipKeys reads one gossip key from each line: 16, 24 or 32 bytes in base64. The first is the active key.
func LoadGossipKeys(path string) (keys [][]byte, warning string, err error) {
	lines, warning, err := LoadSecrets(path)
	if err != nil {
		return nil, "", err
	}
	different := map[string]bool{}
	for i, l := range lines {
		k, err := base64.StdEncoding.DecodeString(l.Reveal())
		if err != nil || (len(k) != 16 && len(k) != 24 && len(k) != 32) {
			return nil, "", fmt.Errorf("%w: key %d in %s is not 16, 24 or 32 bytes in base64; create one with 'haven keys generate'", ErrSecret, i+1, path)
		}
		keys, different[string(k)] = append(keys, k), true
	}
	if len(different) > maxGossipKeys {
		return nil, "", fmt.Errorf("%w: %s has %d gossip keys, of which at most %d can be in use", ErrSecret, path, len(different), maxGossipKeys)
	}
	return keys, warning, nil
}

func readSecret(path string) (text, warning string, err error) {
	f, mode, err := openRegular(path)
	if err != nil {
		return "", "", err
	}
	defer func() { _ = f.Close() }() // opened for reading
	data, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	switch {
	case err != nil:
		return "", "", fmt.Errorf("cannot read the secret: %w", err)
	case len(data) > maxSecret:
		return "", "", fmt.Errorf("%w: %s is larger than %d bytes", ErrSecret, path, maxSecret)
	}
	if data, err = fileform.Text(data); err != nil {
		return "", "", fmt.Errorf("%w: %s is %w", ErrSecret, path, err)
	}
	if bytes.HasPrefix(data, []byte("$ANSIBLE_VAULT;")) {
		return "", "", fmt.Errorf("%w: %s is encrypted with Ansible Vault; let Ansible decrypt it when it copies the file", ErrSecret, path)
	}
	text = strings.TrimSuffix(strings.TrimSuffix(string(data), "\n"), "\r")
	return text, looseMode(path, mode), nil
}

// openRegular opens path only if it is a regular file. Reading a named pipe or a device could block
// indefinitely.
func openRegular(path string) (*os.File, fs.FileMode, error) {
	if IsCredential(path) {
		return nil, 0, fmt.Errorf("%w: %s is given by systemd to the service only (LoadCredential= in its unit)", ErrSecret, path)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot %w", err) // The error begins with "open" and the path.
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%w: %s is not a regular file", ErrSecret, path)
	}
	if err != nil {
		_ = f.Close()
		return nil, 0, fmt.Errorf("cannot read the file: %w", err)
	}
	return f, info.Mode(), nil
}

func looseMode(path string, mode fs.FileMode) string {
	if mode.Perm()&0o077 == 0 {
		return ""
	}
	return fmt.Sprintf("other users can access %s (mode %04o)", path, mode.Perm())
}

// Reveal returns the secret itself. Its result must not be logged or stored.
func (s Secret) Reveal() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// IsZero reports whether the secret is empty.
func (s Secret) IsZero() bool { return s.Reveal() == "" }

// String returns "[redacted]".
func (Secret) String() string { return redacted }

// Format writes "[redacted]", whatever the verb.
func (Secret) Format(f fmt.State, _ rune) {
	_, _ = io.WriteString(f, redacted)
}

// LogValue returns "[redacted]".
func (Secret) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalText returns "[redacted]".
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }
