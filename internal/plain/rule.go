package plain

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/holds"
)

// A rule replaces one phrase of stored text, wherever a word begins.
//
// The stored form is the format string of the source, with verbs that say what an argument is:
//
//	%s  one word           %*  any text, rendered in turn   %V  a verdict
//	%d  a number           %r  an operator's text, as it is %h  the reason of a hold
//	%t  a duration         %l  a list of names              %H  "reason: detail" of a hold
//	%b  a boot ID          %D  the name of a fence device   %f  why a fence device failed
//
// A leading ^ limits the rule to the start of a clause and a trailing $ to its end. A leading @
// limits it to events about an operator's action. A | marks where the source joins two strings; it
// matches nothing.
//
// In the plain form, $1 is the first argument, and {a|b} is a if the last number was 1 and b
// otherwise. A plain form that is empty, or starts with punctuation, replaces the punctuation before it.
type rule struct{ stored, plain string }

// pattern is a compiled rule: literals[0], verbs[0], literals[1], and so on.
type pattern struct {
	literals     []string
	verbs        []byte
	plain        string
	starts, ends bool
	action       bool
}

// maxArgs is the most verbs that a rule may have.
const maxArgs = 6

func compile(r rule) *pattern {
	p := &pattern{plain: r.plain}
	s := strings.ReplaceAll(r.stored, "|", "")
	s, p.action = strings.CutPrefix(s, "@")
	s, p.starts = strings.CutPrefix(s, "^")
	s, p.ends = strings.CutSuffix(s, "$")
	for i, part := range strings.Split(s, "%") {
		if i > 0 {
			p.verbs, part = append(p.verbs, part[0]), part[1:]
		}
		p.literals = append(p.literals, part)
	}
	return p
}

// table finds the patterns that may match at a word.
type table struct {
	byWord   map[string][]*pattern // by leadingWord; under "" those that start with a name
	starters map[string]bool       // first words that are known not to be names
}

// tables is built once and never changed.
var tables = sync.OnceValue(func() *table {
	t := &table{byWord: map[string][]*pattern{}, starters: map[string]bool{}}
	all := slices.Concat(fenceRules(), incidentRules(), vmRules(), eventRules(), refusalRules(), foreignRules())
	slices.SortStableFunc(all, func(a, b rule) int { return cmp.Compare(len(b.stored), len(a.stored)) })
	for _, r := range all {
		p := compile(r)
		key := leadingWord(p.literals[0])
		if p.literals[0] == "" && p.verbs[0] == 'd' {
			key = leadingWord("0")
		}
		t.byWord[key] = append(t.byWord[key], p)
		first, _, _ := strings.Cut(r.plain, " ")
		t.starters[strings.TrimRight(first, ",:;")] = true
	}
	for word := range strings.FieldsSeq("a an the it its this that no not none nobody nothing all one another only cannot host guest shared too fence fencing automatic waiting unstable") {
		t.starters[word] = true
	}
	return t
})

// leadingWord returns the letters with which s begins, "0" if it begins with a digit, and otherwise
// its first byte.
func leadingWord(s string) string {
	n := strings.IndexFunc(s, func(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') })
	switch {
	case n < 0:
		return s
	case n > 0:
		return s[:n]
	case isDigit(s[0]):
		return "0"
	}
	return s[:1]
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// match returns the arguments and the length of the match at the start of s, or a length of 0.
func (p *pattern) match(s string) (args [maxArgs]string, length int) {
	rest, ok := strings.CutPrefix(s, p.literals[0])
	if !ok {
		return args, 0
	}
	for i, verb := range p.verbs {
		next := p.literals[i+1]
		n := argumentEnd(verb, rest, next)
		if n <= 0 || !accepts(verb, rest[:n]) {
			return args, 0
		}
		args[i], rest = rest[:n], rest[n+len(next):]
	}
	length = len(s) - len(rest)
	if rest != "" && s[length-1] != ' ' && (!strings.ContainsRune(" ,;:.)", rune(rest[0])) || p.ends && rest[0] == ' ') {
		return args, 0
	}
	return args, length
}

// argumentEnd returns the length of the argument at the start of s, which next must follow.
func argumentEnd(verb byte, s, next string) int {
	switch {
	case strings.IndexByte("*rlfH", verb) < 0:
		return wordEnd(s, next)
	case next == "":
		return len(s)
	case verb == 'r':
		return strings.LastIndex(s, next)
	}
	return strings.Index(s, next)
}

func wordEnd(s, next string) int {
	word, _, _ := strings.Cut(s, " ")
	if next == "" {
		return len(strings.TrimRight(word, ",;:.)'"))
	}
	return strings.Index(s[:min(len(s), len(word)+len(next))], next)
}

func accepts(verb byte, arg string) bool {
	switch verb {
	case 'd':
		return strings.Trim(arg, "0123456789") == ""
	case 't':
		_, err := time.ParseDuration(arg)
		return err == nil
	case 'h':
		return holds.Of(arg).Title != ""
	case 'H':
		reason, _, found := strings.Cut(arg[:min(len(arg), 32)], ": ")
		return found && holds.Of(reason).Title != ""
	}
	return true
}
