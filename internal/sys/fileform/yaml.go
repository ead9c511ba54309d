package fileform

import (
	"regexp"
	"strings"
)

// yamlVersion matches a version directive after the comments and directives that may precede it.
var yamlVersion = regexp.MustCompile(`\A((?:(?:[ \t]*(?:#.*)?|%TAG.*)\r?\n)*)%(YAML[ \t]+1\.\d+\s)`)

// YAML is Text for a YAML file. It turns a "%YAML 1.x" directive into a comment, because the Go
// parsers refuse every version but 1.1. A lone carriage return, which ends a line in YAML, becomes a
// line feed. Lines and columns stay as they are.
func YAML(data []byte) ([]byte, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	lines := strings.NewReplacer("\r\n", "\r\n", "\r", "\n").Replace(string(text))
	return yamlVersion.ReplaceAll([]byte(lines), []byte("$1#$2")), nil
}
