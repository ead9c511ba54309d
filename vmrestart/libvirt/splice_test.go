package libvirt

import (
	"strings"
	"testing"
)

func TestSplicerChangesOnlyTheEditedText(t *testing.T) {
	const text = "<?xml version='1.0'?>\n<a x = \"1\" y='x=\"2\"/>'>\n  <!-- <b/> -->\n  <b/>\n  <q:c><![CDATA[<b/>]]></q:c>\n</a>\n"
	for _, tt := range []struct {
		edit     func(s *splicer)
		old, new string
	}{
		{func(s *splicer) { s.setAttr(s.root, "x", "1") }, "", ""},
		{func(s *splicer) { s.setAttr(s.root, "x", "<'&") }, `x = "1"`, "x='&lt;&#39;&amp;'"},
		{func(s *splicer) { s.setAttr(s.root.child("b"), "x", "3") }, "\n  <b/>", "\n  <b x='3'/>"},
		{func(s *splicer) { s.removeAttr(s.root, "y") }, ` y='x="2"/>'`, ""},
		{func(s *splicer) { s.removeAttr(s.root, "z") }, "", ""},
		{func(s *splicer) { s.remove(s.root.child("b"), nil) }, "\n  <b/>", ""},
		{func(s *splicer) { b := s.root.child("b"); s.setAttr(b, "x", "3"); s.remove(b, b) }, "\n  <b/>", ""},
		{func(s *splicer) { b := s.root.child("b"); s.remove(b); s.insertBefore(b, "<n/>") }, "\n  <b/>", "\n  <n/>"},
		{func(s *splicer) { s.appendTo(s.root, "<n/>", "<o/>") }, "</q:c>", "</q:c>\n  <n/>\n  <o/>"},
		{func(s *splicer) { s.appendTo(s.root.child("b"), "<n/>") }, "\n  <b/>", "\n  <b><n/></b>"},
		{func(s *splicer) { s.setContent(s.root.child("q:c"), "7") }, "<![CDATA[<b/>]]>", "7"},
	} {
		s, err := newSplicer(text)
		if err != nil {
			t.Fatal(err)
		}
		tt.edit(s)
		if got, want := s.result(), strings.Replace(text, tt.old, tt.new, 1); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
	for _, bad := range []string{"", "<a>", "<a></b>", "</a>", "<a/><a/>", strings.Repeat("<a>", 300) + strings.Repeat("</a>", 300)} {
		if _, err := newSplicer(bad); err == nil {
			t.Errorf("%.20q was accepted", bad)
		}
	}
}

// FuzzSplice: whatever is merged or adapted, the result is well-formed, everything outside
// the edited elements is still there, and without a note nothing has changed.
func FuzzSplice(f *testing.F) {
	for _, c := range liveCases() {
		f.Add(domainXML(c.stored), domainXML(c.live))
	}
	for _, c := range adaptCases() {
		f.Add(domainXML(c.xml), domainXML(""))
	}
	f.Fuzz(func(t *testing.T, stored, live string) {
		before, err := newSplicer(stored)
		if err != nil {
			return
		}
		check := func(what, result string) {
			if _, err := newSplicer(result); err != nil && !strings.Contains(err.Error(), "too deeply") {
				t.Fatalf("%s: %v\n%s", what, err, result)
			}
			for _, n := range before.root.children {
				edited := strings.Contains(" devices memory currentMemory metadata vcpu cputune numatune ", " "+n.name+" ")
				if !edited && !strings.Contains(result, before.element(n)) {
					t.Fatalf("%s lost <%s>:\n%s", what, n.name, result)
				}
			}
		}
		if merged, err := mergeLiveDevices(stored, live); err == nil {
			check("followLive", merged)
		}
		if merged, err := mergeLiveDevices(stored, stored+"\n"); err != nil || merged != stored {
			t.Fatalf("without a difference: %v\n%s", err, merged)
		}
		adapted, notes, err := adapt(stored, Adaptation{EmptyDrives: missingImages()}, crowdedHost{})
		if err != nil || (len(notes) == 0) != (adapted == stored) {
			t.Fatalf("adapt: %v, %q\n%s", err, notes, adapted)
		}
		check("adapt", adapted)
	})
}
