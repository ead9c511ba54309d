// Package fileform converts the forms in which editors, Windows tools and certificate
// authorities save files to plain UTF-8 text and PEM blocks.
package fileform

import (
	"bytes"
	"errors"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrNotText is returned for a file with NUL bytes, such as a binary file, UTF-32, or UTF-16
// without a byte order mark.
var ErrNotText = errors.New("not text, because it has NUL bytes; save it as UTF-8, or as UTF-16 with a byte order mark")

// Text returns data without its byte order mark, and as UTF-8 if that mark says UTF-16. Line ends
// and bytes that are not valid UTF-8 stay as they are, because a password may contain such bytes.
func Text(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil || bytes.IndexByte(text, 0) >= 0 {
		return nil, ErrNotText
	}
	return text, nil
}
