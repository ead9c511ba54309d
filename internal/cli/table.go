package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// lineWidth is the minimum terminal width that the output assumes.
const lineWidth = 80

// table prints aligned columns. If they do not fit, the widest column is truncated first. A row's notes are
// printed below it, wrapped.
type table struct {
	head []string
	rows []tableRow
}

type tableRow struct {
	cells []string
	notes []string
}

func newTable(head ...string) *table { return &table{head: head} }

// row adds a row with notes. Empty notes are dropped.
func (t *table) row(cells []string, notes ...string) {
	r := tableRow{}
	for _, c := range cells {
		if c = oneLine(c); c == "" {
			c = "-"
		}
		r.cells = append(r.cells, c)
	}
	for _, n := range notes {
		if n != "" {
			r.notes = append(r.notes, oneLine(n))
		}
	}
	t.rows = append(t.rows, r)
}

// byName sorts the rows by their first cell. Rows with the same name keep their order.
func (t *table) byName() *table {
	slices.SortStableFunc(t.rows, func(a, b tableRow) int { return natural.Compare(a.cells[0], b.cells[0]) })
	return t
}

const (
	columnGap      = "  "
	minColumnWidth = 4 // no column is truncated below this width
)

// widths returns the column widths for lines of at most limit characters. A limit of 0 means unlimited.
func (t *table) widths(limit int) []int {
	w := make([]int, len(t.head))
	for i, h := range t.head {
		w[i] = utf8.RuneCountInString(h)
	}
	for _, r := range t.rows {
		for i, c := range r.cells {
			w[i] = max(w[i], utf8.RuneCountInString(c))
		}
	}
	total := len(columnGap) * (len(w) - 1)
	for _, n := range w {
		total += n
	}
	for limit > 0 && total > limit {
		widest := 0
		for i := range w {
			if w[i] > w[widest] {
				widest = i
			}
		}
		if w[widest] <= minColumnWidth {
			break
		}
		w[widest]--
		total--
	}
	return w
}

func (t *table) write(to io.Writer, limit int) {
	w := t.widths(limit)
	line := func(cells []string) {
		var b strings.Builder
		for i, c := range cells {
			if i > 0 {
				b.WriteString(columnGap)
			}
			c = truncateRunes(c, w[i])
			b.WriteString(c)
			b.WriteString(strings.Repeat(" ", w[i]-utf8.RuneCountInString(c)))
		}
		fmt.Fprintln(to, strings.TrimRight(b.String(), " "))
	}
	line(t.head)
	for _, r := range t.rows {
		line(r.cells)
		for _, n := range r.notes {
			writeWrapped(to, "  ", n, limit)
		}
	}
}

// printTable prints a table, fitted to the terminal unless --wide is set.
func (a *app) printTable(t *table) {
	var b strings.Builder // One write, not one for each line.
	t.write(&b, a.lineLimit())
	a.printf("%s", b.String())
}

// lineLimit returns the longest line to write, or 0 for no limit, as in a pipe.
func (a *app) lineLimit() int {
	if a.wide || a.Width <= 0 {
		return 0
	}
	return max(a.Width, lineWidth)
}

// printWrapped prints a wrapped paragraph, with every line indented.
func (a *app) printWrapped(indent, text string) {
	writeWrapped(a.Stdout, indent, oneLine(text), a.lineLimit())
}

// progress prints a progress message. With JSON or YAML output, the message goes to standard error.
func (a *app) progress(text string) {
	if a.json() {
		a.warnf("%s", text)
		return
	}
	a.printWrapped("", text)
}

// printField writes a label and its text, which is wrapped beside it.
func (a *app) printField(label, text string) {
	a.printHanging(fmt.Sprintf("%-*s", fieldIndent, "  "+label), text)
}

// printHanging prints a prefix and a wrapped text with a hanging indent.
func (a *app) printHanging(prefix, text string) {
	prefix = sanitizeText(prefix)
	indent := strings.Repeat(" ", utf8.RuneCountInString(prefix))
	var b strings.Builder
	writeWrapped(&b, indent, oneLine(text), a.lineLimit())
	a.printf("%s", strings.TrimRight(prefix+strings.TrimPrefix(b.String(), indent), " \n")+"\n")
}

const fieldIndent = 13

func writeWrapped(to io.Writer, indent, text string, limit int) {
	for line := range strings.SplitSeq(wrap(text, limit-len(indent), limit > 0), "\n") {
		fmt.Fprintf(to, "%s%s\n", indent, line)
	}
}

// wrap breaks a text into lines of at most n characters.
func wrap(text string, n int, on bool) string {
	if !on {
		return text
	}
	var b strings.Builder
	at := 0
	for _, word := range wrapWords(text, n) {
		for {
			size := utf8.RuneCountInString(word)
			if at > 0 && at+1+size <= n {
				b.WriteString(" " + word)
				at += 1 + size
				break
			}
			if at > 0 {
				b.WriteByte('\n')
			}
			if size <= n || strings.Contains(word, " ") { // Only a command has spaces.
				b.WriteString(word)
				at = size
				break
			}
			// A word longer than a line is broken.
			runes := []rune(word)
			b.WriteString(string(runes[:n]))
			at, word = n, string(runes[n:])
		}
	}
	return b.String()
}

// wrapWords splits a text where a line may break. A command at its end stays whole if it fits a
// line or has an argument that does not, so that it can be pasted.
func wrapWords(text string, n int) []string {
	words := strings.Fields(text)
	for i := 1; i < len(words); i++ {
		if strings.HasSuffix(words[i-1], ":") && slices.Contains([]string{"haven", "havend", "virsh", "systemctl"}, words[i]) {
			tooLong := func(s string) bool { return utf8.RuneCountInString(s) > n }
			if command := strings.Join(words[i:], " "); !tooLong(command) || slices.ContainsFunc(words[i:], tooLong) {
				return append(words[:i], command)
			}
		}
	}
	return words
}

// truncateRunes truncates a text to n characters, ending it with an ellipsis if it was longer.
func truncateRunes(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	return string([]rune(s)[:n-1]) + "…"
}

// sanitizeText replaces control and format characters, except newlines and tabs, with '?'. Names and reasons come from
// other users and hosts, and must not control the terminal.
func sanitizeText(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return r
		case unicode.IsControl(r) || unicode.Is(unicode.Cf, r):
			return '?'
		}
		return r
	}, s)
}

// oneLine is like sanitizeText, but also collapses each run of white space into one space.
func oneLine(s string) string { return sanitizeText(strings.Join(strings.Fields(s), " ")) }

// formatAge formats a duration in its short form, such as 45s or 3d.
func formatAge(ms client.Millis) string { return shortDuration(ms.Duration()) }

func shortDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < 0:
		return "-"
	case d < time.Second:
		return "<1s"
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/day)
}

// formatMemory formats a size in MiB or GiB.
func formatMemory(mib uint64) string {
	switch {
	case mib < 1024:
		return fmt.Sprintf("%d MiB", mib)
	}
	return fmt.Sprintf("%.1f GiB", float64(mib)/1024)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// labelled returns "label: text", or "" if text is empty.
func labelled(label, text string) string {
	if text == "" {
		return ""
	}
	return label + ": " + text
}
