package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

const (
	docsPath  = "../../docs/reference/configuration.md"
	docsBegin = "<!-- begin generated: go test ./internal/config -update -->\n"
	docsEnd   = "<!-- end generated -->\n"
)

// The generated part of the reference matches the schema.
func TestDocumentation(t *testing.T) {
	data, err := os.ReadFile(docsPath)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, ok := strings.Cut(string(data), docsBegin)
	_, tail, ok2 := strings.Cut(rest, docsEnd)
	if !ok || !ok2 {
		t.Fatalf("%s has no generated part", docsPath)
	}
	golden(t, docsPath, head+docsBegin+reference()+docsEnd+tail)
}

// Every key has a description and a type, and every value has a documented range.
func TestEveryKeyIsExplained(t *testing.T) {
	walk(Default(ProfileNormal).keys(), "", func(path string, f field) {
		if f.doc == "" || !strings.HasSuffix(f.doc, ".") || f.kind == "" {
			t.Errorf("%s: %q is not an explanation", path, f.doc)
		}
		if f.inner == nil && f.limits == "" {
			t.Errorf("%s has no stated range", path)
		}
	})
}

func walk(fields []field, path string, visit func(path string, f field)) {
	for _, f := range fields {
		at := join(path, f.name)
		visit(at, f)
		if f.inner != nil {
			if f.kind != "section" {
				at += ".NAME"
			}
			walk(f.inner(), at, visit)
		}
	}
}

func reference() string {
	var b strings.Builder
	all := Default(ProfileNormal).keys()
	b.WriteString("### Top level\n\n")
	keyTable(&b, all)
	sections(&b, "", all, map[string]string{})
	b.WriteString("### Times set by `detection.profile`\n\n")
	profileTable(&b)
	return b.String()
}

// sections writes the sections among fields, and those inside them. A section whose
// table is in written, by its text, only refers to the first one.
func sections(b *strings.Builder, path string, fields []field, written map[string]string) {
	for _, f := range fields {
		if f.inner == nil {
			continue
		}
		at := join(path, f.name)
		switch {
		case f.kind == "section":
		case strings.HasPrefix(f.kind, "list of"):
			at += "[]"
		default:
			at += ".NAME"
		}
		fmt.Fprintf(b, "### `%s`\n\n%s\n\n", at, f.doc)
		var keys strings.Builder
		keyTable(&keys, f.inner())
		if first, ok := written[keys.String()]; ok && strings.HasSuffix(at, first) {
			fmt.Fprintf(b, "It takes the same keys as `%s`.\n\n", first)
			continue
		}
		written[keys.String()] = at
		b.WriteString(keys.String())
		sections(b, at, f.inner(), written)
	}
}

func keyTable(b *strings.Builder, fields []field) {
	b.WriteString("| key | type | default | range | meaning |\n|---|---|---|---|---|\n")
	for _, f := range fields {
		preset := "–"
		switch {
		case f.required:
			preset = "**required**"
		case f.defaultText != "":
			preset = "`" + f.defaultText + "`"
		}
		limits := f.limits
		if limits == "" {
			limits = "–"
		}
		doc := f.doc
		if f.inner != nil {
			doc = "See its section below."
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s | %s |\n", f.name, f.kind, preset, limits, doc)
	}
	b.WriteString("\n")
}

// profileTable lists every duration and count in which the profiles differ.
func profileTable(b *strings.Builder) {
	presets := map[string][]string{}
	var order []string
	for _, p := range []Profile{ProfileFast, ProfileNormal, ProfileCalm} {
		walk(Default(p).keys(), "", func(path string, f field) {
			if f.inner == nil && path != "detection.profile" {
				if presets[path] == nil {
					order = append(order, path)
				}
				presets[path] = append(presets[path], f.defaultText)
			}
		})
	}
	b.WriteString("| key | fast | normal | calm |\n|---|---|---|---|\n")
	for _, path := range order {
		v := presets[path]
		if v[0] != v[1] || v[1] != v[2] {
			fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", path, v[0], v[1], v[2])
		}
	}
	b.WriteString("\n")
}

func TestFormatDurationOmitsZeroUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", time.Hour: "1h", 90 * time.Minute: "1h30m", time.Minute: "1m", 10 * time.Second: "10s",
		90 * time.Second: "1m30s", 300 * time.Millisecond: "300ms", 168 * time.Hour: "168h", time.Hour + time.Second: "1h0m1s",
	} {
		if got := formatDuration(d); got != want {
			t.Errorf("%d: %q, want %q", d, got, want)
		}
		if back, err := time.ParseDuration(formatDuration(d)); err != nil || back != d {
			t.Errorf("%s does not read back", formatDuration(d))
		}
	}
}
