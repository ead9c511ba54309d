package webhook

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// A word is a part of a message between spaces.
type word struct {
	text string
	// inCommand is set if the word seems to belong to a shell command, which a reader may paste. Users' text can
	// pose as a command, so such a word must be escaped too, but in a way that a shell undoes.
	inCommand bool
	quoted    bool // whether it begins within a command's single quotes
}

// programs are the words that begin a command.
func programs() []string { return []string{"haven", "havend", "virsh", "systemctl", "journalctl"} }

// endsQuotation matches the last word of a command that a sentence quotes, as in "run 'haven vms', and".
var endsQuotation = regexp.MustCompile(`'[.,;:)]*$`)

// splitWords splits a text into words, and marks those of commands. A command begins with a program's name or
// after "run:". It ends with its sentence or clause, or with the quotation that it stands in.
func splitWords(text string) (words []word) {
	var inCommand, inQuotation, quoted bool
	previous := ""
	for part := range strings.SplitSeq(strings.Map(separatorToSpace, text), " ") {
		if part == "" && !quoted {
			continue
		}
		w, scanned := word{text: part, quoted: quoted}, part
		if part == "" {
			w.text = "''" // This keeps consecutive spaces in a name, which a chat would collapse.
		}
		if !inCommand {
			scanned, inQuotation = strings.CutPrefix(part, "'")
			inCommand = slices.Contains(programs(), scanned) || strings.EqualFold(previous, "run:")
		}
		w.inCommand, previous = inCommand, part
		words = append(words, w)
		if !inCommand {
			continue
		}
		quoted = quotedAfter(quoted, scanned)
		quotationEnds := inQuotation && quoted && endsQuotation.MatchString(scanned)
		clauseEnds := !quoted && (strings.HasSuffix(part, ".") || strings.HasSuffix(part, ","))
		if quotationEnds || clauseEnds {
			inCommand, quoted = false, false
		}
	}
	return words
}

func separatorToSpace(r rune) rune {
	if unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Bidi_Control) {
		return ' '
	}
	return r
}

// quotedAfter reports whether a shell is within single quotes after it has read text.
func quotedAfter(quoted bool, text string) bool {
	escaped := false
	for _, r := range text {
		if r == '\'' && !escaped {
			quoted = !quoted
		}
		escaped = r == '\\' && !quoted && !escaped
	}
	return quoted
}

// separator returns what can be put into the word to break up a sequence that a service would interpret. A shell
// drops a pair of quotes, both within single quotes and outside them.
func (w word) separator() string {
	if w.inCommand {
		return "''"
	}
	return zeroWidthSpace
}
