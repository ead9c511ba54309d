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
