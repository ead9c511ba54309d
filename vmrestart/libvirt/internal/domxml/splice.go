package domxml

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

// Node is an element and its place in the text it was read from. The methods that only
// read accept a nil node, so that lookups can be chained.
type Node struct {
	Name     string // with its prefix, if it has one
	attrs    []xml.Attr
	Children []*Node
	// The start tag is text[start:inner], and the end tag text[innerEnd:end]. An element
	// written as <a/> has inner == end.
	start, inner, innerEnd, end int
}

// Child returns the first child of that name, or nil.
func (n *Node) Child(name string) *Node {
	if all := n.All(name); len(all) > 0 {
		return all[0]
	}
	return nil
}

// All returns the children that have one of the names, in document order.
func (n *Node) All(names ...string) []*Node {
	var found []*Node
	for _, c := range n.Elements() {
		if slices.Contains(names, c.Name) {
			found = append(found, c)
		}
	}
	return found
}

// Elements returns all children.
func (n *Node) Elements() []*Node {
	if n == nil {
		return nil
	}
	return n.Children
}

// Attr returns the value of an attribute, or "".
func (n *Node) Attr(name string) string {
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

// Signature is equal for elements with the same name and the same attributes, in any
// order. The attributes named in except do not count.
func (n *Node) Signature(except ...string) string {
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
	return "<" + n.Name + " " + strings.Join(parts, " ") + ">"
}

func qualified(n xml.Name) string {
	if n.Space == "" {
		return n.Local
	}
	return n.Space + ":" + n.Local
}

// Splicer edits XML by replacing parts of its text. Every byte that no edit covers stays
// as it is, including elements that Haven does not know.
type Splicer struct {
	text  string
	Root  *Node
	edits []textEdit
}

type textEdit struct {
	from, to int
	text     string
}

// maxNesting bounds the depth of elements. libvirt's parser has the same limit.
const maxNesting = 256

// NewSplicer parses a document with one root element.
func NewSplicer(text string) (*Splicer, error) {
	dec := xml.NewDecoder(strings.NewReader(text))
	top := &Node{}
	open := []*Node{top}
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
			n := &Node{Name: qualified(t.Name), attrs: t.Attr, start: from, inner: to}
			parent.Children = append(parent.Children, n)
			if open = append(open, n); len(open) > maxNesting {
				return nil, errors.New("parse XML: elements are nested too deeply")
			}
		case xml.EndElement:
			if parent == top || parent.Name != qualified(t.Name) {
				return nil, fmt.Errorf("parse XML: unexpected </%s>", qualified(t.Name))
			}
			parent.innerEnd, parent.end, open = from, to, open[:len(open)-1]
		}
	}
	if len(open) != 1 || len(top.Children) != 1 {
		return nil, errors.New("parse XML: want exactly one complete root element")
	}
	return &Splicer{text: text, Root: top.Children[0]}, nil
}

// Result returns the text with all edits.
func (s *Splicer) Result() string { return s.render(0, len(s.text)) }

// Element returns the text of one element with the edits made inside it.
func (s *Splicer) Element(n *Node) string { return s.render(n.start, n.end) }

// Content returns the original text between an element's tags, trimmed.
func (s *Splicer) Content(n *Node) string {
	if n == nil {
		return ""
	}
	return strings.TrimSpace(s.text[n.inner:n.innerEnd])
}

// render applies the edits within a range. Of two edits that overlap, only the one that starts first
// applies, or the shorter one if they start at the same place.
func (s *Splicer) render(from, to int) string {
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
func (s *Splicer) indent(n *Node) string {
	before := s.text[:n.start]
	return before[len(strings.TrimRight(before, " \t\r\n")):]
}

// Remove deletes elements with their lines. It skips nil nodes.
func (s *Splicer) Remove(nodes ...*Node) {
	for _, n := range nodes {
		if n != nil {
			s.edits = append(s.edits, textEdit{n.start - len(s.indent(n)), n.end, ""})
		}
	}
}

// Replace puts text in the place of an element.
func (s *Splicer) Replace(n *Node, text string) {
	s.edits = append(s.edits, textEdit{n.start, n.end, text})
}

// InsertBefore adds an element in front of another one, with the same indentation.
func (s *Splicer) InsertBefore(n *Node, text string) {
	at := n.start - len(s.indent(n))
	s.edits = append(s.edits, textEdit{at, at, s.indent(n) + text})
}

// InsertAfter adds an element behind another one, with the same indentation.
func (s *Splicer) InsertAfter(n *Node, text string) {
	s.edits = append(s.edits, textEdit{n.end, n.end, s.indent(n) + text})
}

// AppendTo adds elements as the last children of n. Call it once for each element.
func (s *Splicer) AppendTo(n *Node, texts ...string) {
	switch {
	case len(texts) == 0:
	case len(n.Children) > 0:
		for _, text := range texts {
			s.InsertAfter(n.Children[len(n.Children)-1], text)
		}
	default:
		s.SetContent(n, s.Content(n)+strings.Join(texts, ""))
	}
}

// SetContent replaces what is between an element's tags.
func (s *Splicer) SetContent(n *Node, text string) {
	if n.inner == n.end {
		s.edits = append(s.edits, textEdit{n.end - len("/>"), n.end, ">" + text + "</" + n.Name + ">"})
		return
	}
	s.edits = append(s.edits, textEdit{n.inner, n.innerEnd, text})
}

var attrPattern = regexp.MustCompile(`\s*([^\s='"]+)\s*=\s*('[^']*'|"[^"]*")`)

// attrRange finds an attribute with the space before it. For a missing attribute it
// returns the empty range at which one can be added.
func (s *Splicer) attrRange(n *Node, name string) (from, to int) {
	base := n.start + len("<") + len(n.Name)
	end := base
	for _, m := range attrPattern.FindAllStringSubmatchIndex(s.text[base:n.inner], -1) {
		if s.text[base+m[2]:base+m[3]] == name {
			return base + m[0], base + m[1]
		}
		end = base + m[1]
	}
	return end, end
}

// SetAttr sets or adds an attribute. Call it once for each attribute.
func (s *Splicer) SetAttr(n *Node, name, value string) {
	if n == nil || n.Attr(name) == value {
		return
	}
	from, to := s.attrRange(n, name)
	s.edits = append(s.edits, textEdit{from, to, " " + name + "='" + Escape(value) + "'"})
}

// RemoveAttr deletes an attribute, if the element has it.
func (s *Splicer) RemoveAttr(n *Node, name string) {
	if n == nil {
		return
	}
	if from, to := s.attrRange(n, name); from != to {
		s.edits = append(s.edits, textEdit{from, to, ""})
	}
}

// Escape returns a text as it is written in XML.
func Escape(s string) string {
	var out strings.Builder
	_ = xml.EscapeText(&out, []byte(s)) // A Builder does not fail.
	return out.String()
}
