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

// API v1 is stable: what a program reads or sends today keeps working. testdata/api.txt lists every route and
// field. -update adds new ones, and never removes any.
func TestAPIStaysCompatible(t *testing.T) {
	const path = "testdata/api.txt"
	current := describeAPI(t, apiRoutes())
	data, err := os.ReadFile(path)
	if err != nil && !*update {
		t.Fatal(err)
	}
	recorded := strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' })
	for _, line := range recorded {
		if !slices.Contains(current, line) {
			t.Errorf("%q was removed or changed", line)
		}
	}
	if *update && !t.Failed() {
		if err := os.WriteFile(path, []byte(strings.Join(current, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, line := range current {
		if !slices.Contains(recorded, line) {
			t.Errorf("%q is new: -update adds it to %s", line, path)
		}
	}
}

// describeAPI lists the routes and fields of the API as lines.
func describeAPI(t *testing.T, routes []api.Route) (lines []string) {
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
				lines = append(lines, fmt.Sprintf("%s takes %s, %s", route, kind, describeSchema(c.Schema)))
			}
			for kind, c := range op.Responses["200"].Content {
				lines = append(lines, fmt.Sprintf("%s gives %s, %s", route, kind, describeSchema(c.Schema)))
			}
		}
	}
	for name, s := range doc.Components.Schemas {
		for field, is := range s.Properties {
			always := ""
			if slices.Contains(s.Required, field) {
				always = ", always there"
			}
			lines = append(lines, fmt.Sprintf("%s.%s: %s%s", name, field, describeSchema(is), always))
		}
	}
	slices.Sort(lines)
	return lines
}

// describeSchema summarizes a schema in a few words.
func describeSchema(s map[string]any) string {
	if ref, ok := s["$ref"].(string); ok {
		return strings.TrimPrefix(ref, "#/components/schemas/")
	}
	for _, inner := range []string{"items", "additionalProperties"} {
		if of, ok := s[inner].(map[string]any); ok {
			return fmt.Sprintf("%s of %s", s["type"], describeSchema(of))
		}
	}
	var words []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		words = append(words, fmt.Sprint(s[key]))
	}
	return strings.Join(words, " ")
}
