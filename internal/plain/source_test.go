package plain

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/holds"
	"github.com/haven-ha/haven/test/wording"
)

var verb = regexp.MustCompile(`%(\[\d\])?[.\d#]*[a-zA-Z*]`)

// literals returns the string literals of the files that match the patterns, without tests.
func literals(t *testing.T, patterns ...string) (all []string) {
	t.Helper()
	for _, pattern := range patterns {
		files, err := filepath.Glob(filepath.Join("../..", pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("no file matches %s (%v)", pattern, err)
		}
		for _, name := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(file, func(n ast.Node) bool {
				if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
					s, _ := strconv.Unquote(lit.Value)
					all = append(all, s)
				}
				return true
			})
		}
	}
	return all
}

// writers are the files whose text is stored or recorded.
func writers() []string {
	return []string{
		"detector/brakes.go", "detector/explain.go", "detector/observer.go", "detector/power.go", "detector/verdict.go",
		"internal/ledger/*.go", "internal/recovery/*.go", "internal/recovery/takeover/*.go", "fencing/bytime.go", "fencing/limit.go",
	}
}

func tiedRules() []rule {
	return slices.Concat(detectorRules(), fenceRules(), incidentRules(), vmRules(), eventRules(), refusalRules(), failures())
}

// If this fails, stored text was reworded. Restore it, or move its rule to foreignRules: ledgers
// and recordings still have the old form.
func TestRulesQuoteTheSource(t *testing.T) {
	source := strings.Join(literals(t, append(writers(),
		"*.go", "fencing/*.go", "vmrestart/*.go", "storagebeat/*.go", "internal/agent/detect/*.go", "internal/agent/detect/*/*.go", "internal/agent/master/*.go")...), "\n")
	seam := regexp.MustCompile(`%.|\||; `)
	for _, r := range append(tiedRules(), rule{stored: rejected}) {
		for _, piece := range seam.Split(strings.Trim(r.stored, "@^$"), -1) {
			if piece = strings.Trim(piece, " :[]()"); !strings.Contains(source, piece) {
				t.Errorf("no string in the source has %q, of the rule %q", piece, r.stored)
			}
		}
	}
}

// If this fails, new stored text is not plain. Reword it before it is released.
func TestStoredTextHasARuleOrIsPlain(t *testing.T) {
	var quoted []string
	for _, r := range slices.Concat(tiedRules(), foreignRules()) {
		quoted = append(quoted, verb.ReplaceAllString(strings.NewReplacer("|", "", "[", "", "]", "", "%H", "%s: %s").Replace(r.stored), "%"))
	}
	known := strings.Join(quoted, "\n")
	for _, s := range literals(t, writers()...) {
		if !strings.Contains(s, " ") || strings.Contains(s, `json:"`) || strings.Contains(s, "%w") || s+": " == rejected {
			continue
		}
		if strings.Contains(known, strings.Trim(strings.ReplaceAll(verb.ReplaceAllString(s, "%"), "%%", "%"), "%;: ")) {
			continue
		}
		got := Clause(verb.ReplaceAllStringFunc(s, func(v string) string {
			if strings.HasSuffix(v, "d") {
				return "2"
			}
			return "2s"
		}), nil)
		if word := wording.Private(got); word != "" {
			t.Errorf("%q has %q when rendered: %s", s, word, got)
		}
	}
}

// Each rule can be reached, and its plain form is plain.
func TestEveryRuleApplies(t *testing.T) {
	samples := map[string]string{
		"%s": "h2", "%d": "1", "%t": "1m30.25s", "%b": "b", "%*": "x", "%r": "x", "%l": "h1 h2", "%D": "bmc",
		"%V": "failed", "%h": "capacity", "%H": "capacity: x", "%f": "time is up",
	}
	for _, r := range slices.Concat(detectorRules(), fenceRules(), incidentRules(), vmRules(), eventRules(), refusalRules(), foreignRules()) {
		p := compile(r)
		stored := verb.ReplaceAllStringFunc(strings.ReplaceAll(strings.Trim(r.stored, "@^$"), "|", ""), func(v string) string { return samples[v] })
		args, n := p.match(stored)
		if n != len(stored) {
			t.Errorf("the rule %q does not match %q", r.stored, stored)
			continue
		}
		got, _ := renderer{action: true}.phrase(stored, true)
		if want := (renderer{}).expand(p, &args); got != want {
			t.Errorf("another rule hides %q: got %q, want %q", r.stored, got, want)
		}
		if word := wording.Private(got); word != "" {
			t.Errorf("the plain form %q has %q", got, word)
		}
	}
}

func TestEveryHoldHasWords(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../incident.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "Hold") {
			found++
			reason, _ := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
			h := holds.Of(reason)
			if word := wording.Private(h.Title + " " + h.Advice); h.Title == "" || h.Advice == "" || word != "" {
				t.Errorf("hold %s: %+v has no title, no advice or the term %q", reason, h, word)
			}
		}
		return true
	})
	if found != len(holds.Reasons()) {
		t.Errorf("%d reasons are declared, and %d have words", found, len(holds.Reasons()))
	}
}
