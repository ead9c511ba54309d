package plain

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/test/contract/wording"
)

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
			if word := wording.Private(h.Title + " " + h.Advice.String()); h.Title == "" || h.Advice.String() == "" || word != "" {
				t.Errorf("hold %s: %+v has no title, no advice or the term %q", reason, h, word)
			}
		}
		return true
	})
	if found != len(holds.Reasons()) {
		t.Errorf("%d reasons are declared, and %d have words", found, len(holds.Reasons()))
	}
}
