// Package fileform converts the forms in which editors, Windows tools and certificate
// authorities save files to plain UTF-8 text and PEM blocks.
package fileform

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"
)

const byteOrderMark = "\ufeff"

// Text returns data as UTF-8 without a byte order mark. It converts UTF-16 and UTF-32,
// and the line ends of a file that has carriage returns only. Anything else is unchanged.
func Text(data []byte) []byte {
	data = bytes.TrimPrefix(toUTF8(data), []byte(byteOrderMark))
	if !bytes.Contains(data, []byte("\n")) {
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	return data
}

func toUTF8(data []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(data) >= 4 && len(data)%4 == 0 && order.Uint32(data) == 0xfeff {
			var text []byte
			for i := 0; i < len(data); i += 4 {
				text = utf8.AppendRune(text, rune(order.Uint32(data[i:])))
			}
			return text
		}
		if isUTF16(data, order) {
			units := make([]uint16, len(data)/2)
			for i := range units {
				units[i] = order.Uint16(data[2*i:])
			}
			return []byte(string(utf16.Decode(units)))
		}
	}
	return data
}

// isUTF16 recognises a byte order mark, or four ASCII characters at the start.
func isUTF16(data []byte, order binary.ByteOrder) bool {
	if len(data) < 2 || len(data)%2 != 0 {
		return false
	}
	if order.Uint16(data) == 0xfeff {
		return true
	}
	for i := 0; i < 8; i += 2 {
		if i >= len(data) || order.Uint16(data[i:]) == 0 || order.Uint16(data[i:]) >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
