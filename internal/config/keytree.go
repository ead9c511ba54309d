package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// shape is the structure of a key's value.
type shape int

const (
	shapeValue   shape = iota // a scalar, or a list of scalars
	shapeSection              // fixed keys
	shapeTable                // sections with names that the operator chooses
	shapeList                 // numbered sections
	shapeTexts                // texts with names that the operator chooses
)

// maxListIndex bounds a list index in a key. It is above the length limit of every list.
const maxListIndex = 99

// keyNode is a field of the schema together with everything below it.
type keyNode struct {
	field
	shape    shape
	fields   []field    // of a section
	children []*keyNode // of a section, in the order of fields
	entry    *keyNode   // the schema of each entry, for shapeTable, shapeList and shapeTexts
}

// keyTree returns the schema as a tree. Its fields decode into a throwaway Config.
func keyTree() *keyNode { return newKeyNode(section("", "", Default(ProfileNormal).keys())) }

func newKeyNode(f field) *keyNode {
	n := &keyNode{field: f}
	switch {
	case f.kind == "section":
		n.shape, n.fields = shapeSection, f.inner()
		for _, inner := range n.fields {
			n.children = append(n.children, newKeyNode(inner))
		}
	case f.kind == "section of texts":
		n.shape, n.entry = shapeTexts, newKeyNode(line("", new(string), ""))
	case f.inner != nil && strings.HasPrefix(f.kind, "list of"):
		n.shape, n.entry = shapeList, newKeyNode(section("", "", f.inner()))
	case f.inner != nil:
		n.shape, n.entry = shapeTable, newKeyNode(section("", "", f.inner()))
	}
	return n
}

func (n *keyNode) child(name string) *keyNode {
	if i := slices.IndexFunc(n.children, func(c *keyNode) bool { return c.name == name }); i >= 0 {
		return n.children[i]
	}
	return nil
}

func (n *keyNode) isList() bool { return n.shape == shapeValue && strings.HasPrefix(n.kind, "list of") }

// descend returns the node below n for one part of a canonical key, or nil.
func (n *keyNode) descend(part string) *keyNode {
	switch n.shape {
	case shapeSection:
		return n.child(part)
	case shapeTable:
		if part != strings.ToLower(part) || n.checkName(part) != nil {
			return nil
		}
	case shapeList:
		if i, err := strconv.Atoi(part); err != nil || i < 0 || i > maxListIndex || strconv.Itoa(i) != part {
			return nil
		}
	case shapeValue, shapeTexts:
	}
	return n.entry
}

// find returns the node of a canonical key and the key's parts. The node is nil for any other text.
func (n *keyNode) find(key string) (*keyNode, []string) {
	parts, canonical := splitKey(key), ""
	for _, part := range parts {
		if n = n.descend(part); n == nil {
			return nil, nil
		}
		canonical = subKey(canonical, part)
	}
	if canonical != key || key == "" {
		return nil, nil
	}
	return n, parts
}

// subKey appends one part to a canonical key.
func subKey(key, part string) string {
	if part == "" || strings.ContainsAny(part, `."`) {
		part = strconv.Quote(part)
	}
	return join(key, part)
}

// splitKey cuts a key at the dots that are not in double quotes.
func splitKey(key string) []string {
	var parts []string
	for {
		part, rest, more := strings.Cut(key, ".")
		if q, err := strconv.QuotedPrefix(key); err == nil && key[0] == '"' && (q == key || key[len(q)] == '.') {
			part, _ = strconv.Unquote(q) // QuotedPrefix checked it.
			rest, more = strings.CutPrefix(key[len(q):], ".")
		}
		if parts = append(parts, part); !more {
			return parts
		}
		key = rest
	}
}

// Within reports whether a canonical key is the section or lies below it. Every key is within "".
func Within(key, section string) bool {
	rest, ok := strings.CutPrefix(key, section)
	return ok && (rest == "" || section == "" || rest[0] == '.')
}

// resolvedKey is the canonical key and the schema node for a key that an operator typed.
type resolvedKey struct {
	key  string
	node *keyNode
	// If the key refers to a new list entry, entryKey is that entry's "name" key and entryName its value.
	entryKey, entryName string
}

// resolve looks up a key in any spelling that the file accepts. It reports problems to d.
func (s Settings) resolve(d *decoder, root *keyNode, written string) (r resolvedKey, ok bool) {
	r.node = root
	for parts := splitKey(strings.TrimSpace(written)); len(parts) > 0; {
		n, part, used := r.node, parts[0], 1
		switch n.shape {
		case shapeValue:
			d.reject(syntheticNode(""), r.key, fmt.Sprintf("is one value, and has no key %q", part), "use "+r.key+" itself")
			return r, false
		case shapeSection:
			if part = foldKey(part); n.child(part) == nil {
				d.rejectUnknownKey(r.key, syntheticNode(part), n.fields)
				return r, false
			}
		case shapeTexts:
			part, used = strings.Join(parts, "."), len(parts)
		case shapeTable:
			part, used = n.cutName(parts, func(name string) bool { return s.has(subKey(r.key, name)) })
			if err := n.checkName(part); err != nil {
				d.reject(syntheticNode(part), r.key, err.Error(), "choose another name")
				return r, false
			}
		case shapeList:
			if part, used, ok = s.listEntry(d, &r, parts); !ok {
				return r, false
			}
		}
		r.key, r.node, parts = subKey(r.key, part), n.descend(part), parts[used:]
	}
	return r, true
}

// cutName returns the entry name at the start of parts, and the number of parts that it spans, since a
// name may contain dots. It prefers an existing name. A new name ends before the first part that looks
// like a key of the entry.
func (n *keyNode) cutName(parts []string, exists func(name string) bool) (name string, used int) {
	first := func(i int) string { return strings.ToLower(strings.Join(parts[:i], ".")) }
	isKey := func(i int) bool { return i < len(parts) && n.entry.child(foldKey(parts[i])) != nil }
	if strings.Contains(parts[0], ".") || (isKey(1) && exists(first(1))) {
		return first(1), 1
	}
	for i := len(parts); i > 0; i-- {
		if exists(first(i)) {
			return first(i), i
		}
	}
	var keys []string
	for _, f := range n.entry.fields {
		keys = append(keys, f.name)
	}
	for i := 1; i < len(parts); i++ {
		if isKey(i) || closestSpelling(parts[i], keys) != "" {
			return first(i), i
		}
	}
	return first(len(parts)), len(parts)
}

// listEntry returns the number of the entry that the parts begin with, by its number or its name.
// A new name means a new entry at the end.
func (s Settings) listEntry(d *decoder, r *resolvedKey, parts []string) (index string, used int, ok bool) {
	names := s.entryNames(r.key)
	i, err := strconv.Atoi(parts[0])
	if used = 1; err != nil {
		var name string
		name, used = r.node.cutName(parts, func(name string) bool { return slices.Contains(names, name) })
		if i = slices.Index(names, name); i < 0 {
			i = len(names)
			r.entryKey, r.entryName = fmt.Sprintf("%s.%d.name", r.key, i), name
		}
	}
	if i < 0 || i > min(len(names), maxListIndex) {
		d.reject(syntheticNode(""), r.key, fmt.Sprintf("has no entry %d", i), fmt.Sprintf("entries count from 0, and the next new one is %d; an entry's name works too", len(names)))
		return "", 0, false
	}
	return strconv.Itoa(i), used, true
}

// entryNames returns the names of a list's entries, in order.
func (s Settings) entryNames(list string) (names []string) {
	for i := 0; s.has(subKey(list, strconv.Itoa(i))); i++ {
		names = append(names, s[fmt.Sprintf("%s.%d.name", list, i)])
	}
	return names
}

// has reports whether the key, or any key below it, is set.
func (s Settings) has(section string) bool {
	for key := range s {
		if Within(key, section) {
			return true
		}
	}
	return false
}

// syntheticNode returns a YAML string node that has no position in a file.
func syntheticNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Line: settingsLine}
	if text == "" {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
