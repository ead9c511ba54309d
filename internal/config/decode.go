package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven/internal/plain/suggest"
)

// decoder reads parsed YAML into the fields of the schema, and collects the problems that it finds.
type decoder struct {
	src      *source
	root     []field // the whole schema, to recognise keys in the wrong section
	problems []Problem
	// credentials is systemd's credentials directory, or empty if that is unknown.
	credentials string
	// ports are the values of the keys named "port", by path.
	ports map[string]*yaml.Node
	// skip, if set, selects the keys and sections to ignore.
	skip func(key string) bool
	// namedSecrets allows secret:NAME in place of a file.
	namedSecrets bool
}

// reject records an error at the position of node n.
func (d *decoder) reject(n *yaml.Node, key, message, advice string) {
	if c := pastedCharacter(n.Value); c != "" {
		advice = "it contains " + c + ": type it again in plain ASCII"
	}
	d.problems = append(d.problems, d.src.problem(pos{n.Line, n.Column}, key, message, advice))
}

// section decodes a mapping into the given fields. It follows the order of the fields, not of the
// file, so that defaults are complete before other fields inherit them.
func (d *decoder) section(path string, n *yaml.Node, fields []field) {
	values := map[string]*yaml.Node{}
	ok := d.mapping(path, n, foldKey, func(k, v *yaml.Node) {
		if !slices.ContainsFunc(fields, func(f field) bool { return f.name == k.Value }) {
			if isNullNode(v) {
				k = withValue(k, d.src.safeKey(k.Value, pos{k.Line, k.Column}))
			}
			d.rejectUnknownKey(path, k, fields)
			return
		}
		values[k.Value] = v
		if k.Value == "port" {
			d.ports[join(path, k.Value)] = v
		}
	})
	if !ok {
		return
	}
	for _, f := range fields {
		key := join(path, f.name)
		v, there := values[f.name]
		switch {
		case d.skip != nil && d.skip(key):
		case there && isNullNode(v) && f.inner == nil && !f.mayBeEmpty:
			d.reject(v, key, "has no value", "give it one, or remove the key to get the default")
		case there:
			f.set(d, key, v)
		case f.kind == "section": // An absent section keeps its defaults, but may have required keys.
			d.section(key, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}, f.inner())
		case f.required:
			d.problems = append(d.problems, d.src.problem(d.src.positionOf(key), key, "is missing", "add it. "+firstSentence(f.doc)))
		}
	}
}

// mapping calls visit for each entry of a mapping, with the key normalised by fold. It reports
// duplicate and non-scalar keys instead of visiting them. It returns false if n is not a mapping.
func (d *decoder) mapping(path string, n *yaml.Node, fold func(string) string, visit func(k, v *yaml.Node)) bool {
	if isNullNode(n) {
		return true
	}
	advice := "write keys and values, such as {key: value} or indented lines"
	if parts := splitKey(path); len(parts) == 2 && parts[0] == "response" && parts[1] != "guest_hung" {
		advice = "to choose the response, set " + path + ".action"
	}
	if !d.isKind(path, n, yaml.MappingNode, "a section", advice) {
		return false
	}
	first := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := withValue(n.Content[i], fold(n.Content[i].Value)), n.Content[i+1]
		switch line, twice := first[k.Value]; {
		case k.Kind != yaml.ScalarNode || isNullNode(k):
			d.reject(k, path, "a key must be a word", "write key: value")
		case twice:
			d.reject(k, join(path, k.Value), fmt.Sprintf("is already set in line %d", line), "keep one of the two")
		default:
			first[k.Value] = k.Line
			// Problems with a missing value or a whole section are shown at the key.
			at := v
			if (isNullNode(v) && v.Value == "") || v.Kind == yaml.MappingNode {
				at = k
			}
			d.src.positions[join(path, k.Value)] = pos{at.Line, at.Column}
			visit(k, v)
		}
	}
	return true
}

func (d *decoder) isKind(path string, n *yaml.Node, kind yaml.Kind, want, advice string) bool {
	if n.Kind == yaml.MappingNode && kind == yaml.ScalarNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode {
		d.reject(n, path, "is a template expression that was not filled in", "render the file first, for example with Ansible's template module instead of copy")
		return false
	}
	if n.Kind != kind {
		d.reject(n, path, "must be "+want, advice)
		return false
	}
	return true
}

// scalar returns the text of a plain or quoted value on one line.
func (d *decoder) scalar(path string, n *yaml.Node) (string, bool) {
	if n.Kind != yaml.ScalarNode {
		d.isKind(path, n, yaml.ScalarNode, "a single value", "write one value, without braces, brackets or dashes")
		return "", false
	}
	text := n.Value
	if n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		text = strings.TrimRight(text, "\n")
	}
	switch tagged := n.Style&yaml.TaggedStyle != 0; {
	case tagged && n.Tag == "!vault":
		d.reject(n, path, "is encrypted with Ansible Vault", "let Ansible decrypt it when it writes this file")
	case tagged && !slices.Contains([]string{"!!str", "!!int", "!!bool", "!!float", "!!python/unicode", "!unsafe"}, n.ShortTag()):
		d.reject(n, path, "has a tag that is not supported", "remove the word that starts with an exclamation mark")
	case strings.ContainsAny(text, "\n\r"):
		d.reject(n, path, "must be a value on one line", "write the value after the key")
	case isNullNode(n) || text == "":
		d.reject(n, path, "has no value", "give it one, or remove the key to get the default")
	default:
		return text, true
	}
	return "", false
}

// oneOrList reads a single value as a list of one, and no value as an empty list.
func oneOrList(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return n
	}
	list := &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Column: n.Column}
	if !isNullNode(n) {
		list.Content = []*yaml.Node{n}
	}
	return list
}

// asList makes a list of the parts of a scalar.
func asList(n *yaml.Node, count int, part func(i int) string) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Column: n.Column}
	for i := range count {
		list.Content = append(list.Content, withValue(n, part(i)))
	}
	return list
}

func isNullNode(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

func quoted(n *yaml.Node) bool { return n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 }

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

func firstSentence(doc string) string {
	if s, _, more := strings.Cut(doc, ". "); more {
		return s + "."
	}
	return doc
}

// rejectUnknownKey reports a key that does not exist, with the best guess at what was meant.
func (d *decoder) rejectUnknownKey(path string, k *yaml.Node, fields []field) {
	if len(d.problems) >= maxProblems { // A suggestion is expensive, and this problem is unlikely to be shown.
		d.reject(k, join(path, k.Value), "is not a known key", "remove it, or correct its spelling")
		return
	}
	var siblings []string
	for _, f := range fields {
		siblings = append(siblings, f.name)
	}
	here := "at the top level"
	if path != "" {
		here = "in " + path
	}
	advice := fmt.Sprintf("remove it; valid %s are %s", here, strings.Join(siblings, ", "))
	near := closestSpelling(k.Value, siblings)
	elsewhere := findKey(d.root, "", k.Value)
	lower := strings.ToLower(k.Value)
	parts := splitKey(lower)
	switch {
	case slices.Contains(siblings, rewrittenWord(k.Value)):
		advice = fmt.Sprintf("a YAML 1.1 tool, such as Ansible, turns a bare %[1]s into %[2]s: write %[1]q in quotes", rewrittenWord(k.Value), k.Value)
	case len(parts) > 1 && slices.Contains(siblings, parts[0]):
		advice = fmt.Sprintf("keys are nested in a file: write %s: VALUE%s", strings.Join(parts, ": {"), strings.Repeat("}", len(parts)-1))
	case near != "":
		advice = fmt.Sprintf("did you mean %s?", near)
	case slices.ContainsFunc([]string{"pas", "secret", "token"}, func(w string) bool { return strings.Contains(lower, w) }):
		advice = "secrets do not belong here: put it into a file that only root can read, and name the file in a key that ends in _file"
	case len(elsewhere) > 0:
		advice = fmt.Sprintf("did you mean %s?", strings.Join(elsewhere, " or "))
	}
	d.reject(k, join(path, k.Value), "is not a known key", advice)
}

// findKey lists the paths of all keys of that name below the fields.
func findKey(fields []field, path, key string) []string {
	var found []string
	for _, f := range fields {
		at := join(path, f.name)
		if f.name == key {
			found = append(found, at)
		}
		if f.inner != nil {
			if f.kind != "section" {
				at += ".NAME"
			}
			found = append(found, findKey(f.inner(), at, key)...)
		}
	}
	return found
}

// closestSpelling returns the candidate with the smallest edit distance from written, or "" if every candidate
// differs in more than a third of its letters.
func closestSpelling(written string, candidates []string) string {
	if len(written) > 64 { // No key is that long; the work stays bounded.
		return ""
	}
	best, least := "", 0
	for _, c := range candidates {
		far := suggest.Distance(strings.ToLower(strings.ReplaceAll(written, "-", "_")), c)
		if far <= len(c)/3 && (best == "" || far < least) {
			best, least = c, far
		}
	}
	return best
}

// parseYAML returns the file's top-level mapping with aliases expanded, or a syntax problem. It
// ignores empty documents, such as the one after a trailing "---".
func parseYAML(src *source) (*yaml.Node, *Problem) {
	fail := func(p Problem) (*yaml.Node, *Problem) { return nil, &p }
	if src.notText {
		return fail(src.problem(pos{}, "", "is not text, because it has NUL bytes", "save the file as UTF-8, or as UTF-16 with a byte order mark"))
	}
	text := strings.Join(src.lines, "\n")
	// A comment may be in another encoding; a value may not.
	documents := yaml.NewDecoder(strings.NewReader(strings.ToValidUTF8(text, "\ufffd")))
	var root *yaml.Node
	for {
		var doc yaml.Node
		err := documents.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		switch {
		case err != nil:
			return fail(syntaxProblem(src, err))
		case len(doc.Content) != 1 || isNullNode(doc.Content[0]):
		case root != nil:
			return fail(src.problem(pos{doc.Line, 1}, "", "holds more than one document", "remove the line --- and what does not belong here"))
		default:
			root = doc.Content[0]
		}
	}
	if root == nil {
		return fail(noContent(src))
	}
	if !utf8.ValidString(text) {
		if n := firstInvalidUTF8(root); n != nil {
			return fail(src.problem(pos{n.Line, n.Column}, "", "has a character that is not UTF-8", "save the file as UTF-8 text"))
		}
	}
	if root.Kind != yaml.MappingNode {
		return fail(src.problem(pos{root.Line, root.Column}, "", "does not begin with a key", "write keys and values; "+src.startAdvice()))
	}
	if problem := expand(src, root); problem != nil {
		return nil, problem
	}
	return root, nil
}

// firstInvalidUTF8 returns the first key or value with a replacement character, or nil.
func firstInvalidUTF8(n *yaml.Node) *yaml.Node {
	if strings.Contains(n.Value, "\ufffd") {
		return n
	}
	for _, child := range n.Content {
		if found := firstInvalidUTF8(child); found != nil {
			return found
		}
	}
	return nil
}

func noContent(src *source) Problem {
	return src.problem(pos{}, "", "has no content", src.startAdvice())
}

func (s *source) startAdvice() string {
	return "start from " + cmp.Or(s.options.startFrom, "the commented sample, haven.yaml")
}

func syntaxProblem(src *source, err error) Problem {
	var e *yaml.LoadError
	if !errors.As(err, &e) {
		return src.problem(pos{}, "", "cannot be read as YAML", "check indentation, quotes and brackets")
	}
	message, advice := strings.TrimPrefix(e.Message, "yaml: "), "check indentation, quotes and brackets here and in the line before"
	at := pos{e.Mark.Line, e.Mark.Column}
	line := src.lines[min(max(at.line, 1), len(src.lines))-1]
	above := src.lines[min(max(at.line-1, 1), len(src.lines))-1]
	if strings.Contains(message, "unknown anchor") { // The message quotes the name, which may be a password.
		return src.problem(at, "", "is not YAML: a value begins with *, but no anchor has that name", "put such a value in quotes, or define its anchor above")
	}
	switch indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]; {
	case at.line > 0 && strings.Contains(indent, "\t"):
		return src.problem(at, "", "is indented with a tab, which YAML does not allow", "indent with spaces, not tabs")
	case strings.HasPrefix(line, "```"):
		advice = "remove the Markdown code fence"
	case at.line > 0 && pastedCharacter(above+line) != "":
		advice = "this line or the one above contains " + pastedCharacter(above+line) + ": type it again in plain ASCII"
	case strings.Contains(message, "cannot start any token"):
		advice = "put values that start with @, ` or % in quotes"
	case strings.Contains(message, "mapping values are not allowed"):
		advice = "put a value that contains a colon in quotes, and check the indentation"
	case e.Mark.Line == 0:
		at, advice = src.firstInvalid(), "save the file as UTF-8 text"
	}
	if began := e.ContextMark; began.Line > 0 && began.Line < at.line {
		if at.line > len(src.lines) || strings.TrimSpace(src.lines[at.line-1]) == "" {
			message += " before the end of the file"
			at = pos{began.Line, began.Column}
		} else {
			message += fmt.Sprintf(" (it began in line %d)", began.Line)
		}
	}
	return src.problem(at, "", "is not YAML: "+message, advice)
}
