package cli

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/test/contract/wording"
)

// shippedStrings calls visit for each string of the Go programs, and each line of the page, the
// units and the alert rules. What is filled in at run time reads "1".
func shippedStrings(t *testing.T, visit func(path, text string)) {
	t.Helper()
	variable := regexp.MustCompile(`%(\[\d])?[sdqv]|\{\{.*?}}|\$?\{[\w.]+}|\$\d`)
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch name := filepath.Base(path); {
		case err != nil:
			return err
		case d.IsDir() && (strings.Contains(name, "test") || slices.Contains([]string{".git", "tools", "build", "dist", "ansible", "manual"}, name)):
			return fs.SkipDir
		case strings.HasSuffix(name, "_test.go"), strings.HasSuffix(path, "ledger/text.go"): // That has the texts of older ledger levels.
		case filepath.Ext(name) == ".go":
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err == nil {
				goStrings(file, func(text string) { visit(path, variable.ReplaceAllString(text, "1")) })
			}
			return err
		case slices.Contains([]string{".js", ".yml", ".yaml", ".service"}, filepath.Ext(name)):
			data, err := os.ReadFile(path)
			visit(path, variable.ReplaceAllString(strings.ReplaceAll(string(data), "`", `"`), "1"))
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func goStrings(root ast.Node, visit func(string)) {
	var join func(ast.Expr) string
	join = func(e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BinaryExpr:
			return join(e.X) + join(e.Y)
		case *ast.BasicLit:
			text, _ := strconv.Unquote(e.Value) // A number has no text.
			return text
		}
		goStrings(e, visit)
		return "1"
	}
	ast.Inspect(root, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.BinaryExpr, *ast.BasicLit:
			visit(join(n.(ast.Expr)))
			return false
		}
		return true
	})
}

// checkAdvised returns what is wrong with a command in a message.
func checkAdvised(c wording.Command) error {
	words := strings.Fields(c.Line)[1:]
	if err := exists(words); err != nil {
		return err
	}
	_, rest, _ := testTree().Find(words)
	if c.Quoted && !slices.ContainsFunc(rest, func(w string) bool { return w[0] != '-' }) {
		return nil
	}
	var errs []error
	for _, m := range regexp.MustCompile(`--(reason|by) ("[^"]*"|\S+)`).FindAllStringSubmatch(c.Line, -1) {
		errs = append(errs, refusePlaceholder(m[1], strings.Trim(m[2], `"`)))
	}
	return errors.Join(append(errs, parses(c.Line))...)
}

func TestShippedCommandsParse(t *testing.T) {
	race.Skip(t)
	noCommand := regexp.MustCompile(`\x00|^haven (poison pill|kdump 1|host signer|signer of|inspects)`)
	n, seen := 0, map[wording.Command]bool{}
	shippedStrings(t, func(path, text string) {
		for _, c := range wording.Commands(text) {
			if !strings.HasPrefix(c.Line, "haven ") || noCommand.MatchString(c.Line) {
				continue
			}
			if n++; seen[c] {
				continue
			}
			seen[c] = true
			if err := checkAdvised(c); err != nil {
				t.Errorf("%s: %q: %v", path, c.Line, err)
			}
		}
	})
	if n < 400 {
		t.Errorf("only %d commands were found", n)
	}
}

func TestWrongAdviceIsFound(t *testing.T) {
	for _, text := range []string{
		"'haven readiness' shows why", "run 'haven fence confirm' now", "gone: haven host remove", "run: haven fence on h1 --reason WHY",
		"see 'haven status --all'", "Run: haven token create ci. Then log in", "run: haven arm && haven fence up",
	} {
		if !slices.ContainsFunc(wording.Commands(text), func(c wording.Command) bool { return checkAdvised(c) != nil }) {
			t.Errorf("%q passes", text)
		}
	}
}

func TestOneNameForOneThing(t *testing.T) {
	race.Skip(t)
	other := regexp.MustCompile(`(?i)\b(proved (dead|off)|(confirmed|declared) (dead|down)|power-down (cap|limit)|limit on power-|cloud platform)`)
	shippedStrings(t, func(path, text string) {
		if name := other.FindString(text); name != "" {
			t.Errorf(`%s says %q; use "confirmed off", "power-off limit" or "cloud manager"`, path, name)
		}
	})
}
