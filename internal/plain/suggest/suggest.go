// Package suggest finds the name that a mistyped word probably meant.
package suggest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Limits of one search.
const (
	maxWord        = 128 // bytes of a word that can still be a typo
	maxSuggestions = 3
)

// Hint returns `; did you mean "x"?` for the end of an error message, or "" if no candidate is close.
func Hint[S ~string](word string, candidates []S) string {
	near := Closest(word, candidates)
	if len(near) == 0 {
		return ""
	}
	for i, name := range near {
		near[i] = strconv.Quote(name)
	}
	return fmt.Sprintf("; did you mean %s?", Or(near))
}

// Or joins alternatives, as in "a, b or c".
func Or(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " or " + words[len(words)-1]
}

// Nearest returns the closest candidate, or "" if none is close.
func Nearest[S ~string](word string, candidates []S) string {
	if near := Closest(word, candidates); len(near) > 0 {
		return near[0]
	}
	return ""
}

// Closest returns up to three candidates that are equally close to the word, ignoring case.
// A candidate is close if a few edits make it, or else if it begins with the word.
func Closest[S ~string](word string, candidates []S) []string {
	if word == "" || len(word) > maxWord {
		return nil
	}
	word = strings.ToLower(word)
	limit := min(1+len(word)/4, 3)
	best := limit + 1
	var near []string
	for _, c := range candidates {
		lower := strings.ToLower(string(c))
		d := Distance(word, lower)
		if d > limit || d >= max(len(word), len(lower)) {
			if len(word) < 2 || !strings.HasPrefix(lower, word) {
				continue
			}
			d = limit + 1
		}
		if d < best {
			best, near = d, nil
		}
		if d == best && len(near) < maxSuggestions && !slices.Contains(near, string(c)) {
			near = append(near, string(c))
		}
	}
	return near
}

// Distance counts the insertions, deletions, substitutions and swaps of neighbours that turn a into b.
func Distance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}
