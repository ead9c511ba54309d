package wording_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// privateInNames lists the terms for which names have the field's usual one.
var privateInNames = regexp.MustCompile(`(?i)\b(beats?|judge?ments?|rungs?|offers|standings?|device word|errands?|wish(es)?|remed(y|ies)|vouch\w*|proved dead)\b`)

// privateNames returns the names in a file that have a private term. src is as for parser.ParseFile.
func privateNames(path string, src any) (found []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for node := range ast.Preorder(file) {
		if name, ok := node.(*ast.Ident); ok && privateInNames.MatchString(wordStart.ReplaceAllString(name.Name, " $0")) {
			found = append(found, name.Name)
		}
	}
	return found, nil
}

func TestNamesUsePlainTerms(t *testing.T) {
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && exempt(strings.TrimPrefix(path, root+"/")):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		found, err := privateNames(path, nil)
		if len(found) > 0 {
			t.Errorf("%s has the names %q: use the usual terms", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPrivateNamesAreFound(t *testing.T) {
	found, err := privateNames("example.go", "package p\nvar lastBeat, heartbeat, DeviceWord, outstanding int")
	if err != nil || strings.Join(found, " ") != "lastBeat DeviceWord" {
		t.Errorf("found %q, %v", found, err)
	}
}
