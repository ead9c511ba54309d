package main

import (
	"fmt"
	"strings"
)

// page builds a man page in roff, using the man macros.
type page struct{ strings.Builder }

// newPage begins a page. The date is that of the sources, such as 2026-01-02.
func newPage(name, section, date, version, short string) *page {
	p := &page{}
	fmt.Fprintf(p, ".TH %s %s %s %s Haven\n.SH NAME\n%s \\- %s\n", strings.ToUpper(escape(name)), section, date, quote("Haven "+version), escape(name), escape(short))
	return p
}

func (p *page) heading(text string) { fmt.Fprintf(p, ".SH %s\n", quote(strings.ToUpper(text))) }

// text writes paragraphs. Blocks whose lines are indented stay as they are.
func (p *page) text(text string) {
	for i, block := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		if i > 0 {
			p.WriteString(".PP\n")
		}
		if strings.HasPrefix(block, " ") {
			p.verbatim(block)
			continue
		}
		p.lines(block)
	}
}

// verbatim writes lines that are not filled, such as commands.
func (p *page) verbatim(text string) {
	p.WriteString(".RS 4\n.nf\n")
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		p.lines(strings.TrimPrefix(strings.TrimPrefix(line, "  "), "  "))
	}
	p.WriteString(".fi\n.RE\n")
}

// item writes a tagged paragraph. The tag must already be in roff.
func (p *page) item(tag, text string) {
	fmt.Fprintf(p, ".TP\n%s\n", tag)
	p.lines(text)
}

func (p *page) lines(text string) {
	for line := range strings.SplitSeq(text, "\n") {
		line = escape(line)
		if strings.HasPrefix(line, ".") {
			line = `\&` + line // A leading dot would start a roff request.
		}
		p.WriteString(line + "\n")
	}
}

func bold(text string) string   { return `\fB` + escape(text) + `\fR` }
func italic(text string) string { return `\fI` + escape(text) + `\fR` }

func quote(text string) string { return `"` + strings.ReplaceAll(escape(text), `"`, `\(dq`) + `"` }

// escape makes roff print a text as it is, so that commands can be copied from it.
func escape(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '\\':
			b.WriteString(`\e`)
		case r == '-':
			b.WriteString(`\-`)
		case r == '\'':
			b.WriteString(`\(aq`)
		case r == '`':
			b.WriteString(`\(ga`)
		case r == '^':
			b.WriteString(`\(ha`)
		case r == '~':
			b.WriteString(`\(ti`)
		case r > '~':
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}
