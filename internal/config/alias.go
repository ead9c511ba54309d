package config

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const (
	// maxExpansion bounds what aliases add to a file, in bytes.
	maxExpansion = 4 * maxFile
	// nodeSize is the overhead that each key or value adds to the length of its text.
	nodeSize = 8
	// maxDepth is several times the depth of the deepest key.
	maxDepth = 64
)

// expander resolves YAML aliases and merge keys. It shares nodes instead of copying them, and stops
// when the result would be too large or too deeply nested.
type expander struct {
	src     *source
	done    map[*yaml.Node]extent // the anchored nodes that are already expanded
	added   int
	problem *Problem
}

type extent struct{ size, depth int }

// expand resolves the aliases and merge keys in root. It then drops top-level keys that begin with
// "x-", which exist only to hold anchors.
func expand(src *source, root *yaml.Node) *Problem {
	e := expander{src: src, done: map[*yaml.Node]extent{}}
	e.node(root, 0)
	for i := len(root.Content) - 2; i >= 0; i -= 2 {
		if strings.HasPrefix(root.Content[i].Value, "x-") {
			root.Content[i], root.Content[i+1] = nil, nil
		}
	}
	root.Content = slices.DeleteFunc(root.Content, func(n *yaml.Node) bool { return n == nil })
	return e.problem
}

func (e *expander) fail(n *yaml.Node, message, advice string) {
	if e.problem == nil {
		p := e.src.problem(pos{n.Line, n.Column}, "", message, advice)
		e.problem = &p
	}
}

func (e *expander) node(n *yaml.Node, level int) extent {
	if n.Kind == yaml.AliasNode {
		return e.alias(n, level)
	}
	if level > maxDepth {
		e.fail(n, "is nested more than 64 levels deep", "remove the extra brackets or indentation")
	}
	total := extent{size: nodeSize + len(n.Value)}
	for _, child := range n.Content {
		if e.problem != nil {
			return total
		}
		part := e.node(child, level+1)
		total.size, total.depth = total.size+part.size, max(total.depth, part.depth+1)
	}
	if n.Kind == yaml.MappingNode && e.problem == nil {
		e.merge(n)
	}
	if n.Anchor != "" {
		e.done[n] = total
	}
	return total
}

func (e *expander) alias(n *yaml.Node, level int) extent {
	target, ok := e.done[n.Alias]
	e.added += target.size
	switch {
	case !ok:
		e.fail(n, "an alias refers to the value that contains it", "write the value out")
	case e.added > maxExpansion:
		e.fail(n, "aliases expand to more than 4 MiB", "use fewer aliases of aliases; settings that all hosts share belong in the fencing section")
	case level+target.depth > maxDepth:
		e.fail(n, "is nested more than 64 levels deep", "use fewer aliases of aliases")
	default:
		line, column := n.Line, n.Column
		*n = *n.Alias
		n.Line, n.Column = line, column
	}
	return target
}

// merge resolves "<<". A mapping's own keys win, then those of the earlier source.
func (e *expander) merge(n *yaml.Node) {
	var own, sources []*yaml.Node
	merged := false
	for pair := range slices.Chunk(n.Content, 2) {
		switch k, v := pair[0], pair[1]; {
		case k.Value != "<<" || quoted(k):
			own = append(own, k, v)
			continue
		case merged:
			e.fail(k, "a section has two merge keys", "write one, with a list: <<: [*first, *second]")
		case v.Kind == yaml.SequenceNode:
			sources = v.Content
		default:
			sources = []*yaml.Node{v}
		}
		merged = true
	}
	if !merged {
		return
	}
	has := map[string]bool{}
	for pair := range slices.Chunk(own, 2) {
		has[pair[0].Value] = true
	}
	for _, from := range sources {
		if from.Kind != yaml.MappingNode {
			e.fail(from, "only a section can be merged", "write <<: *name, where &name marks a section")
			return
		}
		first := len(own) // A key that one source repeats stays, and is reported later.
		for pair := range slices.Chunk(from.Content, 2) {
			if !has[pair[0].Value] {
				own = append(own, pair...)
			}
		}
		for pair := range slices.Chunk(own[first:], 2) {
			has[pair[0].Value] = true
		}
	}
	n.Content = own
}
