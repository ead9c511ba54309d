package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"
	"pgregory.net/rapid"
)

func asYAML(writes ...string) string {
	var b strings.Builder
	w := &yamlWriter{to: &b}
	for _, text := range writes {
		fmt.Fprint(w, text)
	}
	return b.String()
}

func TestYAML(t *testing.T) {
	for _, tt := range []struct {
		writes []string
		want   string
	}{
		{[]string{`{"z":"kvm-01","a":[1,{"b":null}],"c":[],"d":{},"e":true}`}, "z: kvm-01\na:\n  - 1\n  - b: null\nc: []\nd: {}\ne: true\n"},
		{[]string{`{"on":"off","n":"007","t":"1:20","d":"2026-11-22","e":"","x":"NULL"}`}, "\"on\": \"off\"\n\"n\": \"007\"\nt: \"1:20\"\nd: \"2026-11-22\"\ne: \"\"\nx: \"NULL\"\n"},
		{[]string{`[18446744073709551615,0.5,1e-7]`}, "- 18446744073709551615\n- 0.5\n- 1.0e-7\n"},
		{[]string{"{\"a\":1}\n", "{\"a\":2}\n{\"a\":3}\n"}, "a: 1\n---\na: 2\n---\na: 3\n"},
		{[]string{`{"reason":"a\u001b[2J"}`}, "reason: \"a\\e[2J\"\n"},
		{[]string{"3 hosts are up\n"}, "3 hosts are up\n"},
	} {
		if got := asYAML(tt.writes...); got != tt.want {
			t.Errorf("%q: got\n%s\nwant\n%s", tt.writes, got, tt.want)
		}
	}
}

// Every command that talks to an agent prints the same document as JSON and as YAML.
func TestEveryCommandPrintsYAML(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"power":"off","serial":"007"}`)
	}))
	agent.Listener.Close()
	agent.Listener = l
	agent.Start()
	defer agent.Close()
	compared := 0
	walk(testTree(), func(c *cobra.Command) {
		if c.Flag("socket") == nil || strings.Contains(c.Use, "FILE") || c.Name() == "report" || c.CommandPath() == "haven rules export" { // These read or write a file.
			return
		}
		args := append(pathOf(c), "--socket", socket)
		for _, word := range strings.Fields(c.Use)[1:] {
			if strings.HasPrefix(word, "--") && c.Flag(word[2:]) != nil {
				args = append(args, word)
			} else if word[0] >= 'A' && word[0] <= 'Z' {
				args = append(args, "admin") // valid as a name, a reason and a role
			}
		}
		code, asJSON, _ := runLine(t, append(args, "-o", "json")...)
		if asJSON == "" {
			return
		}
		compared++
		yamlCode, asYAML, _ := runLine(t, append(args, "-o", "yaml")...)
		var want, got any
		if err := errors.Join(yaml.Unmarshal([]byte(asJSON), &want), yaml.Unmarshal([]byte(asYAML), &got)); err != nil || !json.Valid([]byte(asJSON)) {
			t.Errorf("%s: %v in %q or %q", c.CommandPath(), err, asJSON, asYAML)
		} else if yamlCode != code || !reflect.DeepEqual(got, want) || strings.Contains(asYAML, `"power":`) {
			t.Errorf("%s: %q as JSON, but %q as YAML", c.CommandPath(), asJSON, asYAML)
		}
	})
	if compared < 35 {
		t.Errorf("only %d commands printed a document", compared)
	}
}

func TestYAMLKeepsEveryString(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.OneOf(rapid.String(), rapid.StringMatching(`[a-c :#'"<=~.0-9-]{0,6}`))
		want := rapid.MapOf(text, text).Draw(t, "document")
		data, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]any{}
		if err := yaml.Unmarshal([]byte(asYAML(string(data))), &got); err != nil || len(got) != len(want) {
			t.Fatalf("%s: %v, %v", data, got, err)
		}
		for key, value := range want {
			if !reflect.DeepEqual(got[key], value) {
				t.Errorf("%q: %q became %#v", key, value, got[key])
			}
		}
	})
}
