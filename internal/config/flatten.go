package config

import (
	"fmt"
	"net/mail"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// baseVersionKey is the key by which a settings document names the version that it was made from.
const baseVersionKey = "base_version"

// Document is the form in which an operator edits Settings in a file.
type Document struct {
	Settings Settings
	// Base is the version that the document was made from; 0 if it names none.
	Base uint64
}

// ParseSettings reads the settings from a haven.yaml or from the output of Settings.YAML, and drops
// local keys. It validates each value, but not the relations between them. The error is an *Error.
func ParseSettings(name string, data []byte) (Settings, error) {
	doc, err := ParseDocument(name, data)
	return doc.Settings, err
}

// ParseDocument is ParseSettings for a file that may name its base version.
func ParseDocument(name string, data []byte) (Document, error) {
	return parseDocument(name, data, nil)
}

// parseDocument reads complete settings or, if into is not nil, a fragment to be merged into it.
func parseDocument(name string, data []byte, into Settings) (Document, error) {
	src, root, err := readYAML(name, data)
	if err != nil {
		return Document{}, err
	}
	d, tree := settingsDecoder(src)
	doc := Document{Settings: Settings{}}
	for i := 0; i+1 < len(root.Content); i += 2 {
		if foldKey(root.Content[i].Value) == baseVersionKey {
			var base int
			integer(baseVersionKey, &base, 0, 1<<31-1, "").set(d, baseVersionKey, root.Content[i+1])
			doc.Base, root.Content = uint64(base), append(root.Content[:i], root.Content[i+2:]...) //nolint:gosec // not negative
			break
		}
	}
	flattener{decoder: d, out: doc.Settings, mergeTarget: into, rejectLocalKeys: into != nil}.flatten(tree, "", root)
	if err := d.err(); err != nil {
		return Document{}, err
	}
	return doc, nil
}

// settingsDecoder returns a decoder for values of settings, and the schema.
func settingsDecoder(src *source) (*decoder, *keyNode) {
	root := keyTree()
	return &decoder{src: src, root: root.fields, ports: map[string]*yaml.Node{}, namedSecrets: true}, root
}

// err returns the problems found so far as an *Error, or nil.
func (d *decoder) err() error {
	if len(d.problems) == 0 {
		return nil
	}
	sortProblems(d.problems)
	return &Error{Problems: capProblems(d.problems, "error")}
}

// flattener turns YAML into Settings. It leaves out values that are wrong, and reports them.
type flattener struct {
	*decoder
	out             Settings
	inline          map[string]Secret // if not nil, receives the clear-text secrets in fence agent options
	rejectLocalKeys bool              // report local keys as errors instead of dropping them
	mergeTarget     Settings          // if not nil, the settings that out will be merged into
}

func (f flattener) flatten(n *keyNode, key string, v *yaml.Node) {
	if IsLocal(key) {
		if f.rejectLocalKeys {
			f.refuseLocal(key)
		}
		return
	}
	before := len(f.out)
	switch n.shape {
	case shapeValue:
		f.value(n, key, v)
	case shapeSection:
		f.mapping(key, v, foldKey, func(k, v *yaml.Node) {
			if inner := n.child(k.Value); inner != nil {
				f.flatten(inner, subKey(key, k.Value), v)
			} else {
				f.rejectUnknownKey(key, k, n.fields)
			}
		})
	case shapeTexts:
		f.mapping(key, v, strings.Clone, func(k, v *yaml.Node) { f.value(n.entry, subKey(key, k.Value), v) })
	case shapeTable:
		f.mapping(key, v, strings.ToLower, func(k, v *yaml.Node) {
			if err := n.checkName(k.Value); err != nil {
				f.reject(k, key, err.Error(), "choose another name")
				return
			}
			f.flatten(n.entry, subKey(key, k.Value), v)
		})
	case shapeList:
		if f.mergeTarget != nil {
			f.mergeEntries(n, key, v)
			break
		}
		for i, item := range oneOrList(v).Content {
			f.flatten(n.entry, subKey(key, strconv.Itoa(i)), item)
		}
	}
	// An entry exists even without keys, and a host's empty options replace the cluster's.
	if isEntry := n.shape == shapeSection && n.name == "" && key != ""; len(f.out) == before && (isEntry || n.shape == shapeTexts) {
		f.out[key] = emptySection
	}
}

func (f flattener) value(n *keyNode, key string, v *yaml.Node) {
	before := len(f.problems)
	if isNullNode(v) && !n.mayBeEmpty {
		f.reject(v, key, "has no value", "give it one, or remove the key to get the default")
		return
	}
	if n.set(f.decoder, key, v); len(f.problems) > before || f.hideOption(key, v) {
		return
	}
	switch {
	case n.isList():
		f.out[key] = normalList(n.kind, v)
	case v.Value == "":
		f.out[key] = emptyText
	default:
		f.out[key] = normalScalar(n.kind, n.limits, strings.TrimRight(v.Value, "\n"))
	}
}

// normalScalar returns the canonical spelling of a validated value.
func normalScalar(kind, limits, text string) string {
	switch kind {
	case "duration":
		if v, ok := parseDuration(text); ok {
			return formatDuration(v)
		}
	case "integer":
		if v, ok := parseInt(text); ok {
			return strconv.Itoa(v)
		}
	case kindBandwidth:
		if v, ok := parseBandwidth(text); ok {
			return formatBandwidth(v)
		}
	case "number":
		if v, ok := parseFraction(text); ok {
			return fmt.Sprint(v)
		}
	case "boolean":
		if v, ok := parseBool(text); ok {
			return strconv.FormatBool(v)
		}
	case "word":
		if v, ok := matchWord(text, strings.Split(limits, ", ")); ok {
			return v
		}
	case "name", "list of names":
		return strings.ToLower(text)
	case "SHA-256":
		return strings.ToLower(strings.ReplaceAll(text, ":", ""))
	case "path", kindSecretFile, "list of paths":
		if filepath.IsAbs(text) {
			return filepath.Clean(text)
		}
	case "IP address", "list of IP addresses":
		if v, err := ParseAddress(text); err == nil {
			return v.Unmap().String()
		}
	}
	return text
}

// normalList formats a validated list in YAML's flow style.
func normalList(kind string, v *yaml.Node) string {
	var items []string
	for _, item := range listItems(kind, v) {
		if kind == "list of lists of names" {
			items = append(items, normalList("list of texts", item))
		} else {
			items = append(items, yamlScalar(normalScalar(kind, "", strings.TrimRight(item.Value, "\n"))))
		}
	}
	return "[" + strings.Join(items, ", ") + "]"
}

// listItems returns the items of a list. It splits address lists that are written as one string.
func listItems(kind string, v *yaml.Node) []*yaml.Node {
	if all := strings.Fields(strings.ReplaceAll(v.Value, ",", " ")); kind == "list of IP addresses" && len(all) > 1 {
		v = asList(v, len(all), func(i int) string { return all[i] })
	}
	if kind == "list of mail addresses" {
		if all, err := mail.ParseAddressList(strings.ReplaceAll(v.Value, ";", ",")); err == nil {
			v = asList(v, len(all), func(i int) string { return all[i].Address })
		}
	}
	return oneOrList(v).Content
}

var plainScalar = regexp.MustCompile(`^[A-Za-z0-9/_]([A-Za-z0-9/_.@=+:-]*[A-Za-z0-9/_])?$`)

// yamlScalar quotes text unless both YAML 1.1 and 1.2 would read it back unchanged.
func yamlScalar(text string) string {
	_, isBool := parseBool(text)
	if !plainScalar.MatchString(text) || strings.EqualFold(text, "null") || (isBool && text != "0" && text != "1") {
		return strconv.Quote(text)
	}
	return text
}
