package main

import (
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/cli"
)

// Each verb has a page, and each page says what the help says.
func TestVerbs(t *testing.T) {
	pages := manual{"2026-01-02", "1.0"}.verbs(cli.Manual())
	var look func(v cli.Verb)
	look = func(v cli.Verb) {
		page := pages[fileName(v.Path)+".1"]
		for _, f := range v.Flags {
			if !strings.Contains(page, bold("--"+f.Name)) {
				t.Errorf("%s: nothing of --%s", v.Path, f.Name)
			}
		}
		if !strings.Contains(page, escape(v.Short)) || !strings.Contains(page, ".SH \"SYNOPSIS\"\n"+bold(v.Path)) {
			t.Errorf("%s: %s", v.Path, page)
		}
		for _, below := range v.Verbs {
			look(below)
		}
	}
	look(cli.Manual())
	if len(pages) < 40 || !strings.Contains(pages["haven.1"], refer("haven-status", "1")) {
		t.Errorf("%d pages; haven.1: %s", len(pages), pages["haven.1"])
	}
}

// haven.yaml(5) has every key of the documentation, which has every key of the code.
func TestConfiguration(t *testing.T) {
	doc, err := os.ReadFile("../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	page, err := manual{}.configuration(string(doc))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		".SH \"HEARTBEAT.STORES[]\"", bold("stale_after") + "\n(duration, default 4s; 1s to 2m)\n.br\nHow long a heartbeat", bold("cluster") + "\n(name, required;",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is missing", want)
		}
	}
	if strings.Contains(page, "|") {
		t.Error("a row of a table was not understood")
	}
	if _, err := (manual{}).configuration("other"); err == nil {
		t.Error("another file passes")
	}
}

// What flag prints becomes a list.
func TestDaemon(t *testing.T) {
	page := manual{}.daemon("havend", "Usage of havend:\n  -check\n    \tlook, and exit\n  -config file\n    \tconfiguration file\n    \tof the cluster (default \"/x\")\n")
	for _, want := range []string{".TP\n" + bold("--check") + "\nlook, and exit\n", ".TP\n" + bold("--config") + " " + italic("file") + "\nconfiguration file\nof the cluster (default \"/x\")\n"} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is missing in %s", want, page)
		}
	}
}

// Nothing in a text is a request to roff.
func TestText(t *testing.T) {
	p := &page{}
	p.text("one\n.two \\x\n\n  $ haven 'a'\n  .b\n\nthree…")
	want := "one\n\\&.two \\ex\n.PP\n.RS 4\n.nf\n$ haven \\(aqa\\(aq\n\\&.b\n.fi\n.RE\n.PP\nthree\\[u2026]\n"
	if p.String() != want {
		t.Errorf("got  %q\nwant %q", p.String(), want)
	}
}
