// Package mountinfo parses the text of /proc/self/mountinfo. It does no I/O.
package mountinfo

import "strings"

// Mount is one line of the mount table.
type Mount struct {
	ID      string
	Device  string // major:minor
	Root    string // the directory of the file system that is mounted
	Point   string
	Type    string
	Source  string
	Options []string // those of the mount, then those of the file system
}

// Parse returns the mounts in the table's order, and skips malformed lines.
func Parse(table string) []Mount {
	var all []Mount
	for line := range strings.SplitSeq(table, "\n") {
		// ID PARENT MAJOR:MINOR ROOT POINT OPTIONS [TAGS…] - TYPE SOURCE OPTIONS
		// Only a single space separates fields: the source may be empty, and paths may have other white space.
		before, after, _ := strings.Cut(line, " - ")
		left, right := strings.Split(before, " "), strings.Split(after, " ")
		if len(left) < 6 || len(right) < 2 || right[0] == "" {
			continue
		}
		m := Mount{
			ID: left[0], Device: left[2], Root: Unescape(left[3]), Point: Unescape(left[4]),
			Type: right[0], Source: Unescape(right[1]), Options: strings.Split(left[5], ","),
		}
		if len(right) > 2 {
			m.Options = append(m.Options, strings.Split(right[2], ",")...)
		}
		all = append(all, m)
	}
	return all
}

// Unescape decodes the four characters that the kernel writes in octal.
func Unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s // A replacer is costly to build.
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}
