package webhook

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// chatLines returns the lines of a chat message: the title, what happened, what to do, and the sender.
// They total at most limit bytes, including line breaks. Untrusted names can appear anywhere in an
// event, so every word is escaped and each line begins with fixed text.
func chatLines(m notify.Message, limit int, escape func(word) string) []string {
	title := fmt.Sprintf("%s in %s: %s", strings.ToUpper(m.Severity.String()), m.Cluster, cmp.Or(m.Title, m.Kind))
	if m.Reminder {
		title += " (reminder)"
	}
	lines := []string{fitWords(title, limit/5, escape)}
	if m.Do != "" {
		lines = append(lines, fitWords("What to do: "+m.Do, limit/3, escape))
	}
	for _, also := range m.Also {
		if left := limit*2/3 - len(strings.Join(lines, "\n")); left > limit/20 {
			lines = append(lines, fitWords("Also: "+also, left, escape))
		}
	}
	lines = append(lines, fitWords(footer(m), limit/8, escape))
	room := limit - len(strings.Join(lines, "\n")+"\n")
	return slices.Insert(lines, 1, fitWords(whatHappened(m), room, escape))
}

func whatHappened(m notify.Message) string {
	parts := []string{"What happened: " + m.Text}
	for i, e := range m.First {
		if i > 0 { // A summary's text describes the first.
			parts = append(parts, "Also: "+cmp.Or(e.Title, e.Kind)+".")
		}
	}
	return strings.Join(parts, " ")
}

func footer(m notify.Message) string {
	text := fmt.Sprintf("Reported by %s at %s UTC.", m.By, m.Time.UTC().Format(time.DateTime))
	if m.Count > 1 && len(m.Summary) == 0 && !m.Reminder {
		text += fmt.Sprintf(" It happened %d times.", m.Count)
	}
	if m.Dropped > 0 {
		text += fmt.Sprintf(" %s could not be sent.", plain.Count(m.Dropped, "other event"))
	}
	return text
}

// fitWords returns the escaped words of text that fit into limit bytes. It cuts only between words, so
// that no escape is left open and no truncated name is mistaken for another.
func fitWords(text string, limit int, escape func(word) string) string {
	const more = "…"
	var words []string
	for _, w := range splitWords(text) {
		escaped := escape(w)
		if limit -= len(escaped) + 1; limit < len(more) {
			words = append(words, more)
			break
		}
		words = append(words, escaped)
	}
	return strings.Join(words, " ")
}
