package plain

import (
	"bytes"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// Names returns the name of a VM, or "" if it is not known. A nil Names knows none.
type Names func(haven.VMID) string

// Text renders stored text, with a capital and without a full stop. It is not for an operator's own text.
func Text(stored string, names Names) string { return opening(Clause(stored, names)) }

// Clause renders stored text for use inside a sentence.
func Clause(stored string, names Names) string { return renderer{names: names}.render(stored) }

// About renders stored text about a host or a VM, so that it names that subject.
func About(subject, stored string, names Names) string {
	return naming(subject, Clause(stored, names))
}

// naming puts the subject in place of a leading pronoun, or in front of a text that lacks it.
func naming(subject, text string) string {
	switch {
	case subject == "":
		return opening(text)
	case strings.HasPrefix(text, "it "):
		return subject + text[len("it"):]
	case strings.HasPrefix(text, "its "):
		return subject + "'s" + text[len("its"):]
	case strings.HasPrefix(text, subject+" "), strings.HasPrefix(text, subject+":"):
		return text
	}
	first, _, _ := strings.Cut(text, ". ")
	for word := range strings.FieldsSeq(first) {
		if strings.Trim(word, ",;:.()") == subject && !strings.Contains(first, "haven ") {
			return opening(text)
		}
	}
	return subject + ": " + text
}

// opening upper-cases the first letter, unless the first word may be a name.
func opening(s string) string {
	word, _, _ := strings.Cut(s, " ")
	if tables().starters[strings.TrimRight(word, ",:;")] {
		return Capital(s)
	}
	return s
}

// Bounds of the work for one text. What is beyond them is left as it is.
const (
	maxText  = 16 << 10
	maxDepth = 6
)

// renderer applies the rules to a text.
type renderer struct {
	names  Names
	host   string // whose fence devices the text is about; may be empty
	action bool   // the text is about an operator's action
	depth  int
}

func (r renderer) render(s string) string {
	if r.depth++; r.depth > maxDepth || len(s) > maxText {
		return s
	}
	if _, command, found := strings.Cut(s, "say so: haven fence confirm "); found && r.host == "" {
		r.host, _, _ = strings.Cut(command, " ")
	}
	out := make([]byte, 0, len(s)+len(s)/4)
	for at := 0; at < len(s); {
		plain, n := r.phrase(s[at:], startsClause(s[:at]))
		switch {
		case n == 0:
			plain, n = r.word(s[at:])
			out = append(out, plain...)
		case plain == "" && (len(out) == 0 || s[at+n-1] == ' '): // What follows takes its place.
			n = len(s[at:]) - len(strings.TrimLeft(s[at+n:], ",;: "))
		default:
			out = join(out, plain)
		}
		at += n
	}
	return string(out)
}

func startsClause(before string) bool {
	n := len(before)
	return n == 0 || before[n-1] == '(' || n > 1 && before[n-1] == ' ' && strings.IndexByte(",;:.", before[n-2]) >= 0
}

// join appends a plain form. One that is empty or brings its own punctuation replaces that before it.
func join(out []byte, plain string) []byte {
	switch {
	case bytes.HasSuffix(out, []byte(". ")) && plain != "" && plain[0] != '.':
		return append(out, opening(plain)...)
	case plain != "" && strings.IndexByte(".,;: ", plain[0]) < 0:
		return append(out, plain...)
	case len(out) == 0:
		return append(out, strings.TrimLeft(plain, ".,;: ")...)
	}
	return append(bytes.TrimRight(out, ".,;: "), plain...)
}

// phrase applies the longest rule that matches at the start of s. It returns 0 if none does.
func (r renderer) phrase(s string, clause bool) (plain string, length int) {
	t := tables()
	candidates := [...][]*pattern{t.byWord[leadingWord(s)], nil}
	if clause {
		candidates[1] = t.byWord[""]
	}
	for _, patterns := range candidates {
		for _, p := range patterns {
			if p.starts && !clause || p.action && !r.action {
				continue
			}
			if args, n := p.match(s); n > 0 {
				return r.expand(p, &args), n
			}
		}
	}
	return "", 0
}

// word returns the first word of s, or the punctuation before it. A UUID becomes a name and a
// duration is rounded.
func (r renderer) word(s string) (plain string, length int) {
	if s[0] == ' ' || s[0] == '(' {
		return s[:1], 1
	}
	whole, _, _ := strings.Cut(s, " ")
	word := strings.TrimRight(whole, ",;:.)")
	if word == "" {
		return whole, len(whole)
	}
	if isDigit(word[0]) && strings.HasSuffix(word, "s") {
		if d, err := time.ParseDuration(word); err == nil && d.String() == word {
			return Duration(d) + whole[len(word):], len(whole)
		}
	}
	return r.name(word) + whole[len(word):], len(whole)
}

func (r renderer) name(word string) string {
	if r.names != nil && isUUID(word) {
		if name := r.names(haven.VMID(word)); name != "" {
			return name
		}
	}
	return word
}

func isUUID(s string) bool {
	return len(s) == 36 && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-'
}

// expand writes the plain form of a match.
func (r renderer) expand(p *pattern, args *[maxArgs]string) string {
	var b strings.Builder
	one := false
	for form := p.plain; ; {
		at := strings.IndexAny(form, "${")
		if at < 0 {
			return b.String() + form
		}
		b.WriteString(form[:at])
		if form[at] == '{' {
			var choice string
			choice, form, _ = strings.Cut(form[at+1:], "}")
			singular, many, _ := strings.Cut(choice, "|")
			if one {
				many = singular
			}
			b.WriteString(many)
			continue
		}
		i := form[at+1] - '1'
		if form = form[at+2:]; p.verbs[i] == 'd' {
			one = args[i] == "1"
		}
		arg := r.argument(p.verbs[i], args[i])
		if strings.HasSuffix(b.String(), ". ") {
			arg = opening(arg)
		}
		b.WriteString(arg)
	}
}

func (r renderer) argument(verb byte, arg string) string {
	switch verb {
	case 's':
		return r.name(arg)
	case '*':
		return r.render(arg)
	case 't':
		d, _ := time.ParseDuration(arg)
		return Duration(d)
	case 'l':
		return List(strings.Fields(strings.ReplaceAll(arg, ",", " ")))
	case 'b':
		return shortBoot(arg)
	case 'V':
		return Verdict(haven.Verdict(arg))
	case 'h':
		return HoldTitle(arg)
	case 'H':
		reason, detail, _ := strings.Cut(arg, ": ")
		return r.hold(reason, detail)
	case 'D':
		return r.device(arg)
	case 'f':
		return r.failure(arg)
	}
	return arg
}

func shortBoot(boot string) string {
	if isUUID(boot) {
		return boot[:8]
	}
	return boot
}
