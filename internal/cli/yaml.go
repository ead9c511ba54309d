package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// yamlWriter implements -o yaml: commands write JSON, and it converts each document.
// A write must hold whole documents; any other text passes unchanged.
type yamlWriter struct {
	to      io.Writer
	started bool // a document was written, so the next needs a separator
}

func (w *yamlWriter) Write(p []byte) (int, error) {
	docs, err := yamlDocuments(p)
	if err != nil || len(docs) == 0 {
		return w.to.Write(p)
	}
	var b bytes.Buffer
	for _, doc := range docs {
		if w.started {
			b.WriteString("---\n")
		}
		w.started = true
		e := yaml.NewEncoder(&b)
		e.SetIndent(2)
		if err := errors.Join(e.Encode(doc), e.Close()); err != nil {
			return 0, fmt.Errorf("cannot format the output as YAML: %w", err)
		}
	}
	if _, err := w.to.Write(b.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// yamlDocuments parses a sequence of JSON values, keeping the order of fields and every digit of numbers.
func yamlDocuments(data []byte) ([]*yaml.Node, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var docs []*yaml.Node
	for d.More() {
		doc, err := yamlNode(d)
		if err != nil {
			return nil, err
		}
		docs = append(docs, doc)
	}
	return docs, nil
}

func yamlNode(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v := token.(type) {
	case nil:
		n.Value = "null"
	case string:
		if n.Tag, n.Value = "!!str", v; !plainScalar.MatchString(v) || yamlKeyword.MatchString(v) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case json.Number:
		if n.Value = v.String(); !strings.Contains(n.Value, ".") {
			n.Value = strings.Replace(n.Value, "e", ".0e", 1) // YAML 1.1 reads 1e-07 as a string.
		}
	case bool:
		n.Value = fmt.Sprint(v)
	case json.Delim:
		if n.Kind = yaml.SequenceNode; v == '{' {
			n.Kind = yaml.MappingNode
		}
		for d.More() {
			child, err := yamlNode(d)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err = d.Token()
	}
	return n, err
}

// A string is left unquoted only if both YAML 1.1 and 1.2 read it as one.
var (
	plainScalar = regexp.MustCompile(`^[A-Za-z/][ -~]*$`)
	yamlKeyword = regexp.MustCompile(`(?i)^(y|n|yes|no|on|off|true|false|null)$`)
)
