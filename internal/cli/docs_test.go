package cli

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/race"
)

var update = flag.Bool("update", false, "rewrite docs/reference/cli.md")

// TestPagesParse checks the commands in the manual. A line of an example, and a command
// in a sentence that names a host, must be complete. Any other command in a sentence
// may lack its arguments, but it and its flags must exist.
func TestPagesParse(t *testing.T) {
	race.Skip(t)
	pages := []string{"../../README.md"}
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		found, err := filepath.Glob("../../docs/" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, found...)
	}
	complete := regexp.MustCompile("(?m)^ *(haven [a-z][^\n]*)$|`(haven [^`\n]*kvm-[^`\n]*)`")
	mentioned := regexp.MustCompile("`haven ([a-z][^`\n]*)`")
	trailer := regexp.MustCompile(`  .*| #.*| [|>] .*| && .*`)
	n := 0
	for _, page := range pages {
		data, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		written, _, _ := strings.Cut(string(data), referenceBegin)
		for _, m := range complete.FindAllStringSubmatch(written, -1) {
			line := trailer.ReplaceAllString(m[1]+m[2], "")
			n++
			if err := parses(line); err != nil {
				t.Errorf("%s: %q: %v", page, line, err)
			}
		}
		for _, m := range mentioned.FindAllStringSubmatch(written, -1) {
			if err := exists(strings.Fields(m[1])); err != nil {
				t.Errorf("%s: %s: %v", page, m[0], err)
			}
		}
	}
	if n < 50 {
		t.Errorf("only %d command lines were found", n)
	}
}

// exists returns an error if the words name a command or flag that haven does not have.
func exists(words []string) error {
	found, rest, err := testTree().Find(words)
	if err != nil {
		return err
	}
	if found.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		return fmt.Errorf("%s has no command %s", found.CommandPath(), rest[0])
	}
	for _, word := range rest {
		word, _, _ = strings.Cut(word, "=")
		if name, ok := strings.CutPrefix(word, "--"); ok && name != "help" && found.Flag(name) == nil {
			return fmt.Errorf("%s has no flag %s", found.CommandPath(), word)
		}
	}
	return nil
}

const (
	referenceBegin = "<!-- begin generated: go test ./internal/cli -run TestReference -update -->\n"
	referenceEnd   = "<!-- end generated -->\n"
)

// TestReference checks that docs/reference/cli.md lists the commands and flags as they are.
func TestReference(t *testing.T) {
	const path = "../../docs/reference/cli.md"
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, _, ok := strings.Cut(string(data), referenceBegin)
	if !ok {
		t.Fatalf("%s has no generated part", path)
	}
	want := head + referenceBegin + reference(t) + referenceEnd
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(data) != want {
		t.Errorf("%s is out of date; run go test ./internal/cli -run TestReference -update", path)
	}
}

// reference lists every command. The flags that most commands share are listed once.
func reference(t *testing.T) string {
	t.Helper()
	root := Manual()
	i := slices.IndexFunc(root.Verbs, func(v Verb) bool { return v.Path == "haven arm" })
	if i < 0 {
		t.Fatal("haven arm, which has only the shared flags, is missing")
	}
	shared := root.Verbs[i].Flags
	var b strings.Builder
	b.WriteString("## Common options\n\nEvery command takes these:\n\n")
	listFlags(&b, root.Common)
	b.WriteString("Commands that talk to an agent take these; `--by` and `--reason` are for those that change something:\n\n")
	listFlags(&b, shared)
	b.WriteString("## Commands\n\n")
	var list func(v Verb)
	list = func(v Verb) {
		own := slices.DeleteFunc(slices.Clone(v.Flags), func(f Flag) bool { return slices.Contains(shared, f) })
		if len(v.Verbs) == 0 || len(own) > 0 && v.Path != root.Path {
			fmt.Fprintf(&b, "### `%s`\n\n%s.\n\n", strings.TrimSuffix(v.Use, " [flags]"), v.Short)
			listFlags(&b, own)
		}
		for _, below := range v.Verbs {
			list(below)
		}
	}
	list(root)
	return b.String()
}

func listFlags(b *strings.Builder, flags []Flag) {
	for _, f := range flags {
		name := strings.TrimSpace("--" + f.Name + " " + f.Value)
		if f.Short != "" {
			name = "-" + f.Short + ", " + name
		}
		fmt.Fprintf(b, "- `%s`: %s", name, f.Usage)
		if f.Default != "" {
			fmt.Fprintf(b, " (default `%s`)", f.Default)
		}
		b.WriteString("\n")
	}
	if len(flags) > 0 {
		b.WriteString("\n")
	}
}
