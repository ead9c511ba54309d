package agent

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api"
)

// TestAPIStaysAsItIs guards the promise of v1: what a program reads or sends today is
// there tomorrow. testdata/api.txt has every route and every field; -update adds what is
// new to it, and never takes anything away.
func TestAPIStaysAsItIs(t *testing.T) {
	const path = "testdata/api.txt"
	now := surface(t, apiRoutes())
	data, err := os.ReadFile(path)
	if err != nil && !*update {
		t.Fatal(err)
	}
	was := strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' })
	for _, line := range was {
		if !slices.Contains(now, line) {
			t.Errorf("%q was promised, and is so no more", line)
		}
	}
	if *update && !t.Failed() {
		if err := os.WriteFile(path, []byte(strings.Join(now, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, line := range now {
		if !slices.Contains(was, line) {
			t.Errorf("%q is new: -update adds it to %s", line, path)
		}
	}
}

// surface lists the routes and fields of the API as lines.
func surface(t *testing.T, routes []api.Route) (lines []string) {
	t.Helper()
	i := slices.IndexFunc(routes, func(r api.Route) bool { return r.Pattern == "GET "+api.PathDocument })
	answer, err := routes[i].Serve(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	type schema map[string]any
	var doc struct {
		Paths map[string]map[string]struct {
			Role       string `json:"x-haven-role"`
			Parameters []struct{ Name, In string }
			Body       struct {
				Content map[string]struct{ Schema schema }
			} `json:"requestBody"`
			Responses map[string]struct {
				Content map[string]struct{ Schema schema }
			}
		}
		Components struct {
			Schemas map[string]struct {
				Properties map[string]schema
				Required   []string
			}
		}
	}
	if err := json.Unmarshal(answer.(json.RawMessage), &doc); err != nil {
		t.Fatal(err)
	}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			route := strings.ToUpper(method) + " " + path
			lines = append(lines, fmt.Sprintf("%s for %s", route, op.Role))
			for _, p := range op.Parameters {
				lines = append(lines, fmt.Sprintf("%s takes %s in %s", route, p.Name, p.In))
			}
			for kind, c := range op.Body.Content {
				lines = append(lines, fmt.Sprintf("%s takes %s, %s", route, kind, shape(c.Schema)))
			}
			for kind, c := range op.Responses["200"].Content {
				lines = append(lines, fmt.Sprintf("%s gives %s, %s", route, kind, shape(c.Schema)))
			}
		}
	}
	for name, s := range doc.Components.Schemas {
		for field, is := range s.Properties {
			always := ""
			if slices.Contains(s.Required, field) {
				always = ", always there"
			}
			lines = append(lines, fmt.Sprintf("%s.%s: %s%s", name, field, shape(is), always))
		}
	}
	slices.Sort(lines)
	return lines
}

// shape puts a schema into a few words.
func shape(s map[string]any) string {
	if ref, ok := s["$ref"].(string); ok {
		return strings.TrimPrefix(ref, "#/components/schemas/")
	}
	for _, inner := range []string{"items", "additionalProperties"} {
		if of, ok := s[inner].(map[string]any); ok {
			return fmt.Sprintf("%s of %s", s["type"], shape(of))
		}
	}
	var words []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		words = append(words, fmt.Sprint(s[key]))
	}
	return strings.Join(words, " ")
}
