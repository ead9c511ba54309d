package config

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// branch is a node in the tree form of Settings: one key and the keys below it.
type branch struct {
	node     *keyNode
	key      string
	value    string
	children map[string]*branch
}

// branches arranges the settings as a tree. Keys that do not belong there are reported and left out.
func (s Settings) branches(d *decoder, root *keyNode) *branch {
	top := &branch{node: root}
	for key, value := range s {
		n, parts := d.storedKey(root, key, value)
		if n == nil {
			continue
		}
		b := top
		for _, part := range parts {
			b = b.ensureChild(part)
		}
		b.value = value
	}
	return top
}

func (b *branch) ensureChild(part string) *branch {
	if b.children == nil {
		b.children = map[string]*branch{}
	}
	if b.children[part] == nil {
		b.children[part] = &branch{node: b.node.descend(part), key: subKey(b.key, part)}
	}
	return b.children[part]
}

// childNames returns the names below b in the order of the file. A gap in a list becomes an empty entry.
func (b *branch) childNames() (parts []string) {
	switch b.node.shape {
	case shapeSection:
		for _, n := range b.node.children {
			if b.children[n.name] != nil {
				parts = append(parts, n.name)
			}
		}
	case shapeList:
		for i := 0; i < len(b.children); i++ { //nolint:intrange // Filling a gap makes it longer.
			parts = append(parts, strconv.Itoa(i))
			b.ensureChild(parts[i])
		}
	case shapeValue, shapeTable, shapeTexts:
		return sortedKeys(b.children)
	}
	return parts
}

// storedKey returns the node and the parts of a key that Settings may hold with this value. It
// reports any other key, and returns nil.
func (d *decoder) storedKey(root *keyNode, key, value string) (*keyNode, []string) {
	n, parts := root.find(key)
	switch {
	case n == nil:
		if r, ok := (Settings{}).resolve(d, root, key); ok {
			d.reject(syntheticNode(""), key, "is not the canonical spelling of a key", "write "+r.key)
		}
	case d.refuseLocal(key):
	case n.shape != shapeValue && value != emptySection:
		d.reject(syntheticNode(""), key, "is a section", "set the keys in it")
	default:
		return n, parts
	}
	return nil, nil
}

// valueNode converts a value to YAML nodes that all have the given line number. Only lists and
// sections are parsed.
func (d *decoder) valueNode(n *keyNode, key, value string, line int) (*yaml.Node, bool) {
	v := syntheticNode(value)
	switch {
	case !utf8.ValidString(strings.Join(append(splitKey(key), value), " ")): // Quoting hides invalid bytes in a key.
		d.reject(syntheticNode(""), strings.ToValidUTF8(key, "?"), "has a character that is not UTF-8", "use UTF-8 text")
		return nil, false
	case n.shape == shapeValue && !n.isList():
		if value == emptyText {
			v = syntheticNode("")
		}
	case strings.TrimSpace(value) == "":
		v.Tag, v.Style = "!!null", 0
	case strings.ContainsAny(strings.TrimSpace(value)[:1], "[{"):
		root, problem := parseYAML(newSource("", []byte("value: "+value)))
		if problem != nil || len(root.Content) != 2 {
			d.reject(v, key, "is not a well-formed list or section", `write a list as [one, "two, with a comma"] and a section as {key: value}`)
			return nil, false
		}
		v = root.Content[1]
	}
	setLine(v, line)
	return v, true
}

func setLine(n *yaml.Node, line int) {
	n.Line = line
	for _, inner := range n.Content {
		setLine(inner, line)
	}
}

// yamlNode returns the branch as the YAML parser would return it. Each key gets its own line number
// after settingsLine, because the checks deduplicate problems by position.
func (b *branch) yamlNode(d *decoder, line *int) *yaml.Node {
	*line++
	if b.node.shape == shapeValue {
		v, _ := d.valueNode(b.node, b.key, b.value, *line)
		return v
	}
	n := &yaml.Node{Kind: yaml.MappingNode, Line: *line}
	if b.node.shape == shapeList {
		n.Kind = yaml.SequenceNode
	}
	for _, part := range b.childNames() {
		k := syntheticNode(part)
		k.Line = *line + 1
		switch v := b.children[part].yamlNode(d, line); {
		case v == nil: // It was reported.
		case n.Kind == yaml.SequenceNode:
			n.Content = append(n.Content, v)
		default:
			n.Content = append(n.Content, k, v)
		}
	}
	return n
}

// YAML returns the settings in the syntax of haven.yaml. Keys that only a newer version knows are
// written with their whole path, so that ParseSettings refuses them and none is dropped unnoticed.
func (s Settings) YAML() []byte {
	d, root := settingsDecoder(newSource("", nil))
	var out strings.Builder
	s.branches(d, root).write(&out, "", "")
	if len(d.problems) > 0 {
		for _, key := range sortedKeys(s) {
			if n, _ := root.find(key); n == nil {
				fmt.Fprintf(&out, "%s: %s\n", yamlScalar(key), yamlScalar(s[key]))
			}
		}
	}
	return []byte(out.String())
}

// YAML returns the document as ParseDocument reads it.
func (d Document) YAML() []byte {
	if d.Base == 0 {
		return d.Settings.YAML()
	}
	return append(fmt.Appendf(nil, "%s: %d\n", baseVersionKey, d.Base), d.Settings.YAML()...)
}

// write writes the keys below b. The first line begins with first, and the others with indent.
func (b *branch) write(out *strings.Builder, first, indent string) {
	for _, part := range b.childNames() {
		switch inner := b.children[part]; {
		case b.node.shape == shapeList && len(inner.children) == 0:
			fmt.Fprintf(out, "%s- %s\n", indent, emptySection)
		case b.node.shape == shapeList:
			inner.write(out, indent+"- ", indent+"  ")
		case len(inner.children) == 0:
			fmt.Fprintf(out, "%s%s: %s\n", first, yamlScalar(part), inner.text())
		default:
			fmt.Fprintf(out, "%s%s:\n", first, yamlScalar(part))
			inner.write(out, indent+"  ", indent+"  ")
		}
		first = indent
	}
}

func (b *branch) text() string {
	if b.node.shape != shapeValue || b.node.isList() || b.node.kind == "boolean" || b.value == emptyText {
		return b.value
	}
	return yamlScalar(b.value)
}
