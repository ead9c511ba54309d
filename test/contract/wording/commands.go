package wording

import (
	"regexp"
	"strings"
)

const programs = `(?:(?:haven|virsh|systemctl) [a-z]|havend --destroy-copy )`

// command matches a command in quotes, or one that follows a colon, begins a line or a column, and
// ends with its clause.
var command = regexp.MustCompile(`(?m)((?i:run )?)['"“](` + programs + `[^'"”\n]*)['"”]|(?:^ *|: |  )(` + programs + `(?:"[^"\n]*"|.)*?)(?:[.,;)](?: |$)|  | [(|#>]|$)`)

// Command is a command in a message.
type Command struct {
	Line string
	// Quoted is set if the message may only name the command, and not ask to run it as it is.
	Quoted bool
}

// Commands returns the commands of haven, virsh and systemctl in a message, and "havend --destroy-copy".
func Commands(text string) (all []Command) {
	if !strings.Contains(text, "haven ") && !strings.Contains(text, "havend ") && !strings.Contains(text, "virsh ") && !strings.Contains(text, "systemctl ") {
		return nil // The pattern is slow.
	}
	for _, m := range command.FindAllStringSubmatch(text, -1) {
		for line := range strings.SplitSeq(m[2]+m[3], " && ") {
			all = append(all, Command{line, m[2] != "" && m[1] == ""})
		}
	}
	return all
}
