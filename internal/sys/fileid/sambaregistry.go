package fileid

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf16"
)

const (
	sambaRegistry = "/var/lib/samba/registry.tdb"
	// sambaShareKey begins the key of the record with a share's options.
	sambaShareKey = `SAMBA_REGVAL\HKLM\SOFTWARE\SAMBA\SMBCONF\`
)

// sambaUsesRegistry matches the options that make Samba read shares from its registry.
var sambaUsesRegistry = regexp.MustCompile(`(?im)^\s*((include|config\s*backend)\s*=\s*registry|registry\s*shares\s*=\s*(yes|true|on|1))\s*$`)

// registryShares returns the shares in Samba's registry, in the syntax of smb.conf.
func registryShares(database string) string {
	var text strings.Builder
	for _, r := range tdbRecords(database) {
		if !strings.HasPrefix(r.key, sambaShareKey) {
			continue
		}
		text.WriteString("[share]\n")
		// The number of options comes first. Each has a name, a type, a length and a value.
		for rest := section(r.data, 4, len(r.data)); rest != ""; {
			name, typed, _ := strings.Cut(rest, "\x00")
			length := wordAt(typed, 4)
			fmt.Fprintf(&text, "%s = %s\n", name, fromUTF16(section(typed, 8, length)))
			rest = section(typed, 8+length, len(typed))
		}
	}
	return text.String()
}

type tdbRecord struct{ key, data string }

// tdbRecords follows the hash chains of a little-endian TDB file. The rest of the file has deleted records too. It
// takes no lock, so it can miss a record that Samba is just changing.
func tdbRecords(file string) (all []tdbRecord) {
	const (
		chainCountAt = 36
		firstChainAt = 172
		// A record begins with the next one's offset, its own length, the lengths of its key and data, a hash and
		// a mark.
		recordHeader = 24
		liveMark     = 0x26011999
	)
	seen := map[int]bool{0: true} // The offset 0 ends a chain.
	for chain := range min(wordAt(file, chainCountAt), len(file)/4) {
		for at := wordAt(file, firstChainAt+4*chain); !seen[at]; at = wordAt(file, at) {
			seen[at] = true
			if wordAt(file, at+20) != liveMark {
				continue
			}
			keyAt, keyLength := at+recordHeader, wordAt(file, at+8)
			key := section(file, keyAt, keyLength)
			all = append(all, tdbRecord{key: key, data: section(file, keyAt+keyLength, wordAt(file, at+12))})
		}
	}
	return all
}

// section returns the part of text that begins at an offset, with at most the given length.
func section(text string, at, length int) string {
	text = text[min(at, len(text)):]
	return text[:min(length, len(text))]
}

// wordAt returns the little-endian 32-bit number at an offset, or 0 beyond the end.
func wordAt(text string, at int) int {
	word := section(text, at, 4)
	if len(word) < 4 {
		return 0
	}
	return int(binary.LittleEndian.Uint32([]byte(word)))
}

// fromUTF16 decodes little-endian text that may end with a zero.
func fromUTF16(text string) string {
	units := make([]uint16, len(text)/2)
	for i := range units {
		units[i] = uint16(text[2*i]) | uint16(text[2*i+1])<<8
	}
	return strings.TrimRight(string(utf16.Decode(units)), "\x00")
}
