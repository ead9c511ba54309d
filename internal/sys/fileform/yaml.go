package fileform

import "regexp"

// yamlVersion matches a version directive after the comments and directives that may precede it.
var yamlVersion = regexp.MustCompile(`\A((?:(?:[ \t]*(?:#.*)?|%TAG.*)\r?\n)*)%(YAML[ \t]+1\.\d+\s)`)

// YAML is Text for a YAML file. It turns a "%YAML 1.x" directive into a comment, because the Go
// parsers refuse every version but 1.1. Lines and columns stay as they are.
func YAML(data []byte) []byte { return yamlVersion.ReplaceAll(Text(data), []byte("$1#$2")) }
