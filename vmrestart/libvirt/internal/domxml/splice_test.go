package domxml

import (
	"strings"
	"testing"
)

func TestSplicerChangesOnlyTheEditedText(t *testing.T) {
	const text = "<?xml version='1.0'?>\n<a x = \"1\" y='x=\"2\"/>'>\n  <!-- <b/> -->\n  <b/>\n  <q:c><![CDATA[<b/>]]></q:c>\n</a>\n"
	for _, tt := range []struct {
		edit     func(s *Splicer)
		old, new string
	}{
		{func(s *Splicer) { s.SetAttr(s.Root, "x", "1") }, "", ""},
		{func(s *Splicer) { s.SetAttr(s.Root, "x", "<'&") }, `x = "1"`, "x='&lt;&#39;&amp;'"},
		{func(s *Splicer) { s.SetAttr(s.Root.Child("b"), "x", "3") }, "\n  <b/>", "\n  <b x='3'/>"},
		{func(s *Splicer) { s.RemoveAttr(s.Root, "y") }, ` y='x="2"/>'`, ""},
		{func(s *Splicer) { s.RemoveAttr(s.Root, "z") }, "", ""},
		{func(s *Splicer) { s.Remove(s.Root.Child("b"), nil) }, "\n  <b/>", ""},
		{func(s *Splicer) { b := s.Root.Child("b"); s.SetAttr(b, "x", "3"); s.Remove(b, b) }, "\n  <b/>", ""},
		{func(s *Splicer) { b := s.Root.Child("b"); s.Remove(b); s.InsertBefore(b, "<n/>") }, "\n  <b/>", "\n  <n/>"},
		{func(s *Splicer) { s.AppendTo(s.Root, "<n/>", "<o/>") }, "</q:c>", "</q:c>\n  <n/>\n  <o/>"},
		{func(s *Splicer) { s.AppendTo(s.Root.Child("b"), "<n/>") }, "\n  <b/>", "\n  <b><n/></b>"},
		{func(s *Splicer) { s.SetContent(s.Root.Child("q:c"), "7") }, "<![CDATA[<b/>]]>", "7"},
	} {
		s, err := NewSplicer(text)
		if err != nil {
			t.Fatal(err)
		}
		tt.edit(s)
		if got, want := s.Result(), strings.Replace(text, tt.old, tt.new, 1); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
	for _, bad := range []string{"", "<a>", "<a></b>", "</a>", "<a/><a/>", strings.Repeat("<a>", 300) + strings.Repeat("</a>", 300)} {
		if _, err := NewSplicer(bad); err == nil {
			t.Errorf("%.20q was accepted", bad)
		}
	}
}
