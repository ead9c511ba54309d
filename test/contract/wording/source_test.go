package wording_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven/test/contract/wording"
)

const root = "../../.."

// oldSentences has the text of the lower ledger levels, which cannot change.
const oldSentences = "internal/ledger/text.go"

// exempt reports whether a directory is not shipped.
func exempt(dir string) bool {
	name := filepath.Base(dir)
	return name == "testdata" || name == "node_modules" || strings.HasSuffix(name, "test") || name != "." && name[0] == '.' ||
		slices.Contains([]string{"build", "dist", "internal/testkit"}, dir)
}

// reporter matches the names of the functions that make an error, a log line or a stored sentence.
var reporter = regexp.MustCompile(`^(New|Errorf|Refused|Sprintf|entry|reject|rejectReworded|(Debug|Info|Warn|Error)(Context)?)$`)

// privateTerms returns the private terms in a file's errors and log lines, each with its position.
// src is as for parser.ParseFile.
func privateTerms(path string, src any) ([]string, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var found []string
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		fn, _ := call.Fun.(*ast.Ident)
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
			fn = selector.Sel
		}
		if fn == nil || !reporter.MatchString(fn.Name) {
			continue
		}
		for _, arg := range call.Args {
			// An argument without a space is an attribute's key, which programs read.
			if text := constantText(arg); strings.Contains(text, " ") && wording.Private(text) != "" {
				found = append(found, fmt.Sprintf("%s: %q in %q", files.Position(arg.Pos()), wording.Private(text), text))
			}
		}
	}
	return found, nil
}

// constantText returns the text of a string literal or of a concatenation, with "_" for what is not constant.
func constantText(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		return constantText(e.X) + constantText(e.Y)
	}
	return "_"
}

func TestErrorsAndLogsUsePlainTerms(t *testing.T) {
	checked := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, path)
		switch {
		case err != nil:
			return err
		case d.IsDir() && exempt(rel):
			return fs.SkipDir
		case d.IsDir() || rel == oldSentences || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		checked++
		found, err := privateTerms(path, nil)
		for _, f := range found {
			t.Errorf("%s: use the usual term", f)
		}
		return err
	})
	if err != nil || checked == 0 {
		t.Fatalf("checked %d files: %v", checked, err)
	}
}

func TestPrivateTermsAreFound(t *testing.T) {
	for call, want := range map[string]int{
		`errors.New("no beat was read")`:                       1,
		`fmt.Errorf("%d octets: %w", n, err)`:                  1,
		`log.WarnContext(ctx, "cannot vouch for "+host)`:       1,
		`errors.New("cannot reach " + host + " or its board")`: 1,
		`errors.New("no heartbeat was read")`:                  0,
		`log.Info("heartbeat written", "beat", n)`:             0,
		`strings.Contains(stored, "its beat moves")`:           0,
	} {
		found, err := privateTerms("example.go", "package p\nfunc f() { "+call+" }")
		if err != nil || len(found) != want {
			t.Errorf("%s: found %q, %v; want %d", call, found, err, want)
		}
	}
}
