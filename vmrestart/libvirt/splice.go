package libvirt

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// xmlNode is an element and its place in the text it was read from. The methods that only
// read accept a nil node, so that lookups can be chained.
type xmlNode struct {
	name     string // with its prefix, if it has one
	attrs    []xml.Attr
	children []*xmlNode
	// The start tag is text[start:inner], and the end tag text[innerEnd:end]. An element
	// written as <a/> has inner == end.
	start, inner, innerEnd, end int
}

// child returns the first child of that name, or nil.
func (n *xmlNode) child(name string) *xmlNode {
	if all := n.all(name); len(all) > 0 {
		return all[0]
	}
	return nil
}

// all returns the children that have one of the names, in document order.
func (n *xmlNode) all(names ...string) []*xmlNode {
	var found []*xmlNode
	for _, c := range n.elements() {
		if slices.Contains(names, c.name) {
			found = append(found, c)
		}
	}
	return found
}

func (n *xmlNode) elements() []*xmlNode {
	if n == nil {
		return nil
	}
	return n.children
}

// attr returns the value of an attribute, or "".
func (n *xmlNode) attr(name string) string {
	if n == nil {
		return ""
	}
	for _, a := range n.attrs {
		if qualified(a.Name) == name {
			return a.Value
		}
	}
	return ""
}

// signature is equal for elements with the same name and the same attributes, in any
// order. The attributes named in except do not count.
func (n *xmlNode) signature(except ...string) string {
	if n == nil {
		return ""
	}
	var parts []string
	for _, a := range n.attrs {
		if name := qualified(a.Name); !slices.Contains(except, name) {
			parts = append(parts, fmt.Sprintf("%s=%q", name, a.Value))
		}
	}
	slices.Sort(parts)
	return "<" + n.name + " " + strings.Join(parts, " ") + ">"
}

func qualified(n xml.Name) string {
	if n.Space == "" {
		return n.Local
	}
	return n.Space + ":" + n.Local
}

// splicer edits XML by replacing parts of its text. Every byte that no edit covers stays
// as it is, including elements that Haven does not know.
type splicer struct {
	text  string
	root  *xmlNode
	edits []textEdit
}

type textEdit struct {
	from, to int
	text     string
}

// maxNesting bounds the depth of elements. libvirt's parser has the same limit.
const maxNesting = 256

func newSplicer(text string) (*splicer, error) {
	dec := xml.NewDecoder(strings.NewReader(text))
	top := &xmlNode{}
	open := []*xmlNode{top}
	for {
		from := int(dec.InputOffset())
		token, err := dec.RawToken()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("parse XML: %w", err)
		}
		parent, to := open[len(open)-1], int(dec.InputOffset())
		switch t := token.(type) {
		case xml.StartElement:
			n := &xmlNode{name: qualified(t.Name), attrs: t.Attr, start: from, inner: to}
			parent.children = append(parent.children, n)
			if open = append(open, n); len(open) > maxNesting {
				return nil, errors.New("parse XML: elements are nested too deeply")
			}
		case xml.EndElement:
			if parent == top || parent.name != qualified(t.Name) {
				return nil, fmt.Errorf("parse XML: unexpected </%s>", qualified(t.Name))
			}
			parent.innerEnd, parent.end, open = from, to, open[:len(open)-1]
		}
	}
	if len(open) != 1 || len(top.children) != 1 {
		return nil, errors.New("parse XML: want exactly one complete root element")
	}
	return &splicer{text: text, root: top.children[0]}, nil
}

// result returns the text with all edits.
func (s *splicer) result() string { return s.render(0, len(s.text)) }

// element returns the text of one element with the edits made inside it.
func (s *splicer) element(n *xmlNode) string { return s.render(n.start, n.end) }

// content returns the original text between an element's tags, trimmed.
func (s *splicer) content(n *xmlNode) string {
	if n == nil {
		return ""
	}
	return strings.TrimSpace(s.text[n.inner:n.innerEnd])
}

// render applies the edits within a range. Of two edits that overlap, only the one that starts first
// applies, or the shorter one if they start at the same place.
func (s *splicer) render(from, to int) string {
	slices.SortStableFunc(s.edits, func(a, b textEdit) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to))
	})
	var out strings.Builder
	for _, e := range s.edits {
		if e.from < from || e.to > to {
			continue
		}
		out.WriteString(s.text[from:e.from])
		out.WriteString(e.text)
		from = e.to
	}
	out.WriteString(s.text[from:to])
	return out.String()
}

// indent returns the white space in front of an element.
func (s *splicer) indent(n *xmlNode) string {
	before := s.text[:n.start]
	return before[len(strings.TrimRight(before, " \t\r\n")):]
}

// remove deletes elements with their lines. It skips nil nodes.
func (s *splicer) remove(nodes ...*xmlNode) {
	for _, n := range nodes {
		if n != nil {
			s.edits = append(s.edits, textEdit{n.start - len(s.indent(n)), n.end, ""})
		}
	}
}

// insertBefore adds an element in front of another one, with the same indentation.
func (s *splicer) insertBefore(n *xmlNode, text string) {
	at := n.start - len(s.indent(n))
	s.edits = append(s.edits, textEdit{at, at, s.indent(n) + text})
}

// insertAfter adds an element behind another one, with the same indentation.
func (s *splicer) insertAfter(n *xmlNode, text string) {
	s.edits = append(s.edits, textEdit{n.end, n.end, s.indent(n) + text})
}

// appendTo adds elements as the last children of n. Call it once for each element.
func (s *splicer) appendTo(n *xmlNode, texts ...string) {
	switch {
	case len(texts) == 0:
	case len(n.children) > 0:
		for _, text := range texts {
			s.insertAfter(n.children[len(n.children)-1], text)
		}
	default:
		s.setContent(n, s.content(n)+strings.Join(texts, ""))
	}
}

// setContent replaces what is between an element's tags.
func (s *splicer) setContent(n *xmlNode, text string) {
	if n.inner == n.end {
		s.edits = append(s.edits, textEdit{n.end - len("/>"), n.end, ">" + text + "</" + n.name + ">"})
		return
	}
	s.edits = append(s.edits, textEdit{n.inner, n.innerEnd, text})
}

var attrPattern = regexp.MustCompile(`\s*([^\s='"]+)\s*=\s*('[^']*'|"[^"]*")`)

// attrRange finds an attribute with the space before it. For a missing attribute it
// returns the empty range at which one can be added.
func (s *splicer) attrRange(n *xmlNode, name string) (from, to int) {
	base := n.start + len("<") + len(n.name)
	end := base
	for _, m := range attrPattern.FindAllStringSubmatchIndex(s.text[base:n.inner], -1) {
		if s.text[base+m[2]:base+m[3]] == name {
			return base + m[0], base + m[1]
		}
		end = base + m[1]
	}
	return end, end
}

// setAttr sets or adds an attribute. Call it once for each attribute.
func (s *splicer) setAttr(n *xmlNode, name, value string) {
	if n == nil || n.attr(name) == value {
		return
	}
	from, to := s.attrRange(n, name)
	s.edits = append(s.edits, textEdit{from, to, " " + name + "='" + escapeXML(value) + "'"})
}

func (s *splicer) removeAttr(n *xmlNode, name string) {
	if n == nil {
		return
	}
	if from, to := s.attrRange(n, name); from != to {
		s.edits = append(s.edits, textEdit{from, to, ""})
	}
}

func escapeXML(s string) string {
	var out strings.Builder
	_ = xml.EscapeText(&out, []byte(s)) // A Builder does not fail.
	return out.String()
}
