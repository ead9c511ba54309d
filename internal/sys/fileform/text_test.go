package fileform

import (
	"errors"
	"testing"
)

func TestTextFollowsTheByteOrderMark(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"empty":          {"", ""},
		"one byte":       {"a", "a"},
		"only a mark":    {"\xff\xfe", ""},
		"UTF-8":          {"é\r\n", "é\r\n"},
		"UTF-8 with BOM": {"\ufeffé\n", "é\n"},
		"UTF-16LE":       {"\xff\xfe\xe9\x00\n\x00", "é\n"},
		"UTF-16BE":       {"\xfe\xff\x00\xe9\xd8\x3d\xde\x00", "é\U0001f600"},
		"Latin-1":        {"\xe9\n", "\xe9\n"},
	} {
		if got, err := Text([]byte(tt.file)); err != nil || string(got) != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}

func TestFileWithNULBytesIsNotText(t *testing.T) {
	for name, file := range map[string]string{
		"UTF-16LE without BOM": "a\x00b\x00",
		"UTF-16BE without BOM": "\x00a\x00b",
		"UTF-32LE":             "\xff\xfe\x00\x00a\x00\x00\x00",
		"UTF-32BE":             "\x00\x00\xfe\xff\x00\x00\x00a",
		"gzip":                 "\x1f\x8b\x08\x00",
	} {
		if got, err := Text([]byte(file)); !errors.Is(err, ErrNotText) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
