package wording_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// plainTests lists the directories whose tests use none of the private terms, with all below them.
var plainTests = []string{"detector", "internal/agent", "internal/recovery", "vmrestart/libvirt"}

// privateInTests lists the terms of the source's former vocabulary that have no ordinary use in a test.
var privateInTests = regexp.MustCompile(`(?i)\b(` +
	`beats?|told|deeds?|wish(?:es)?|judg(?:e|es|ed|ement)|treat(?:s|ed|ments?)?|ladder|rungs?|climbs?|reign|slaves?|` +
	`boards?|dogs?|octets?|brakes?|strangers?|vouch\w*|passengers?|pulse|anew|mend(?:s|ed)?|for good|VM manager|` +
	`shows? (?:no )?life|(?:its|no|own|last|operator's|target's|owner's) word` +
	`)\b`)

var (
	// wordStart matches the start of each capitalised word in a name.
	wordStart = regexp.MustCompile(`[A-Z][a-z]`)
	// testMessage matches the methods that report a test's failure or progress.
	testMessage = regexp.MustCompile(`^(Error|Fatal|Log|Skip)f?$`)
)

// privateTermsInTest returns the private terms in a test file's comments and messages, and in the names
// of its functions, types and fields. src is as for parser.ParseFile.
func privateTermsInTest(path string, src any) ([]string, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, src, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}
	var found []string
	check := func(at ast.Node, text string) {
		if term := privateInTests.FindString(text); term != "" {
			found = append(found, fmt.Sprintf("%s: %q in %q", files.Position(at.Pos()), term, text))
		}
	}
	checkNames := func(names ...*ast.Ident) {
		for _, name := range names {
			check(name, wordStart.ReplaceAllString(name.Name, " $0"))
		}
	}
	for _, comment := range file.Comments {
		check(comment, strings.Join(strings.Fields(comment.Text()), " "))
	}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.FuncDecl:
			checkNames(n.Name)
		case *ast.TypeSpec:
			checkNames(n.Name)
		case *ast.Field:
			checkNames(n.Names...)
		case *ast.CallExpr:
			if fn, ok := n.Fun.(*ast.SelectorExpr); ok && testMessage.MatchString(fn.Sel.Name) && len(n.Args) > 0 {
				check(n, constantText(n.Args[0]))
			}
		}
	}
	return found, nil
}

func TestTestsUsePlainTerms(t *testing.T) {
	for _, dir := range plainTests {
		checked := 0
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			checked++
			found, err := privateTermsInTest(path, nil)
			for _, f := range found {
				t.Errorf("%s: use the usual term", f)
			}
			return err
		})
		if err != nil || checked == 0 {
			t.Errorf("checked %d files in %s: %v", checked, dir, err)
		}
	}
}

func TestPrivateTermsInTestsAreFound(t *testing.T) {
	for source, want := range map[string]int{
		"// The host boots\n// anew.\nfunc f() {}":            1,
		"func TestFailureIsTold() {}":                         1,
		"type benchDog struct{ brakes int }":                  2,
		`func f() { t.Errorf("no beat of %s", host) }`:        1,
		"// Its heartbeat stops.\nfunc TestWatchdogRuns() {}": 0,
		"func f() { h.Beats = nil }":                          0,
	} {
		found, err := privateTermsInTest("example_test.go", "package p\n"+source)
		if err != nil || len(found) != want {
			t.Errorf("%s: found %q, %v; want %d", source, found, err, want)
		}
	}
}
