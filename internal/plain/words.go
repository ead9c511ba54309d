package plain

import (
	"strconv"
	"strings"
	"time"
)

// Duration rounds d for people: "43 s", "2 min 5 s", "10 min", "3 h 5 min", "2 days".
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d <= 0:
		return "0 s"
	case d < time.Second/2:
		return "under 1 s"
	case d.Round(time.Second) < 10*time.Minute:
		return twoUnits(int(d.Round(time.Second)/time.Second), "min", "s")
	case d.Round(time.Minute) < 2*day:
		return twoUnits(int(d.Round(time.Minute)/time.Minute), "h", "min")
	}
	return Count(int(d.Round(day)/day), "day")
}

// twoUnits writes n small units, of which 60 make a large one.
func twoUnits(n int, large, small string) string {
	switch {
	case n < 60:
		return strconv.Itoa(n) + " " + small
	case n%60 == 0:
		return strconv.Itoa(n/60) + " " + large
	}
	return strconv.Itoa(n/60) + " " + large + " " + strconv.Itoa(n%60) + " " + small
}

// SingularOrPlural returns one if n is 1, and otherwise many.
func SingularOrPlural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// Count returns n and the noun, in the plural unless n is 1.
func Count(n int, noun string) string {
	if n != 1 {
		noun = plural(noun)
	}
	return strconv.Itoa(n) + " " + noun
}

func plural(noun string) string {
	n := len(noun)
	switch {
	case n > 1 && noun[n-1] == 'y' && !strings.Contains("aeiou", noun[n-2:n-1]):
		return noun[:n-1] + "ies"
	case strings.HasSuffix(noun, "s"), strings.HasSuffix(noun, "ch"), strings.HasSuffix(noun, "x"):
		return noun + "es"
	}
	return noun + "s"
}

// List joins items as in "a, b and c".
func List[S ~string](items []S) string {
	if last := len(items) - 1; last > 0 {
		return Join(items[:last]) + " and " + string(items[last])
	}
	return Join(items)
}

// ListAtMost lists at most so many items, and counts the rest: "a, b and 3 more".
func ListAtMost[S ~string](items []S, most int) string {
	if more := len(items) - most; more > 0 {
		items = append(items[:most:most], S(strconv.Itoa(more)+" more"))
	}
	return List(items)
}

// Join joins items with commas.
func Join[S ~string](items []S) string {
	words := make([]string, len(items))
	for i, item := range items {
		words[i] = string(item)
	}
	return strings.Join(words, ", ")
}

// JoinAtMost is Join for at most so many items, and ListAtMost for more.
func JoinAtMost[S ~string](items []S, most int) string {
	if len(items) > most {
		return ListAtMost(items, most)
	}
	return Join(items)
}

// Sentence gives s a capital and a full stop. A first word that looks like a name keeps its case.
func Sentence(s string) string {
	if s == "" || strings.ContainsAny(s[len(s)-1:], ".?!") {
		return Capital(s)
	}
	return Capital(s) + "."
}

// Capital upper-cases the first letter, unless the first word has a digit or a sign, as names do.
func Capital(s string) string {
	word, _, _ := strings.Cut(s, " ")
	word = strings.TrimRight(word, ",:;.")
	if word == "" || strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// ShellQuote quotes s, if necessary, so that a shell reads it as one word.
func ShellQuote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-+:@/"
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
