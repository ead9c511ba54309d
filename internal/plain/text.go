package plain

import (
	"cmp"
	"context"
	"strings"

	"github.com/haven-ha/haven"
)

// Names returns the name of a VM, or "" if it is not known. A nil Names knows none.
type Names func(haven.VMID) string

// ReplaceUUIDs replaces the UUIDs of known VMs in text by their names. A UUID inside a path stays.
func (names Names) ReplaceUUIDs(text string) string {
	const uuidLength = 36
	if names == nil {
		return text
	}
	words := strings.Split(text, " ")
	for i, word := range words {
		if id := strings.Trim(word, ",;:.()"); len(id) == uuidLength {
			words[i] = strings.Replace(word, id, cmp.Or(names(haven.VMID(id)), id), 1)
		}
	}
	return strings.Join(words, " ")
}

// WithSubject puts the name of a host or VM, if there is one, before a clause.
func WithSubject[S ~string](subject S, clause string) string {
	if subject == "" {
		return Capital(clause)
	}
	return string(subject) + ": " + clause
}

// Detailed adds a detail to a headline, if there is one.
func Detailed(headline, detail string) string {
	if detail == "" {
		return headline
	}
	return headline + ": " + detail
}

// Error returns the text of an error, with the errors of package context in everyday words.
func Error(err error) string { return rewordContextErrors(err.Error()) }

// Cause returns the innermost error of a chain of Go errors.
func Cause(chain string) string {
	links := strings.Split(chain, ": ")
	return rewordContextErrors(links[len(links)-1])
}

func rewordContextErrors(text string) string {
	text = strings.ReplaceAll(text, context.DeadlineExceeded.Error(), "timed out")
	return strings.ReplaceAll(text, context.Canceled.Error(), "cancelled")
}

// Clip returns at most the first limit bytes of s, without invalid UTF-8 or a split character.
func Clip(s string, limit int) string { return strings.ToValidUTF8(s[:min(len(s), limit)], "") }

const ellipsis = "…"

// Abbreviate clips a text that is longer than limit bytes, and appends an ellipsis.
func Abbreviate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return Clip(s, limit) + ellipsis
}

// Fit is like Abbreviate, but the ellipsis counts towards the limit, which must be at least 3.
func Fit(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return Abbreviate(s, limit-len(ellipsis))
}
