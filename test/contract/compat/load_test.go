package compat

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// cephBinding needs a C compiler and librados. It is left unresolved; no exported name uses it.
const cephBinding = "github.com/ceph/go-ceph"

// source is one package of the module, without its tests.
type source struct {
	dir   string // relative to the module, "." for the root
	files []*ast.File
	ceph  bool // it imports cephBinding
	info  *types.Info
	types *types.Package
}

// loader type-checks the module from source. Other modules come from the build cache.
type loader struct {
	t       *testing.T
	fset    *token.FileSet
	sources map[string]*source // by import path
	others  types.Importer
}

// load type-checks every package of the module in dir, with the given build tags.
func load(t *testing.T, dir string, tags ...string) []*source {
	t.Helper()
	l := &loader{t: t, fset: token.NewFileSet(), sources: map[string]*source{}}
	ctx := build.Default
	ctx.BuildTags, ctx.CgoEnabled = tags, false
	external := map[string]bool{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(rel string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if rel != "." && ignored(dir, rel) {
			return fs.SkipDir
		}
		if p, err := ctx.ImportDir(filepath.Join(dir, rel), 0); len(p.GoFiles) > 0 {
			if err != nil {
				return err
			}
			return l.parse(rel, p, external)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	l.others = l.compiled(dir, slices.Sorted(maps.Keys(external)))
	for name := range l.sources {
		_, _ = l.Import(name) // It reports errors to the test.
	}
	return slices.Collect(maps.Values(l.sources))
}

// ignored reports whether the go command would leave a directory out of ./... .
func ignored(dir, rel string) bool {
	name := path.Base(rel)
	_, err := os.Stat(filepath.Join(dir, rel, "go.mod"))
	return err == nil || name == "testdata" || name[0] == '.' || name[0] == '_' || rel == "build"
}

func (l *loader) parse(rel string, p *build.Package, external map[string]bool) error {
	s := &source{dir: rel}
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(l.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		s.files = append(s.files, f)
	}
	for _, name := range p.Imports {
		switch {
		case strings.HasPrefix(name, cephBinding):
			s.ceph = true
		case !strings.HasPrefix(name, module):
			external[name] = true
		}
	}
	l.sources[path.Join(module, rel)] = s
	return nil
}

// compiled returns an importer for packages of other modules and of the standard library.
func (l *loader) compiled(dir string, packages []string) types.Importer {
	files := map[string]string{}
	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, packages...)
	for line := range strings.Lines(run(l.t, dir, "go", args...)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[name] = file
	}
	return importer.ForCompiler(l.fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(files[name]) })
}

// Import implements types.Importer.
func (l *loader) Import(name string) (*types.Package, error) {
	s, ours := l.sources[name]
	if !ours {
		return l.others.Import(name)
	}
	if s.types == nil {
		conf := types.Config{Importer: l, Error: func(err error) {
			if !s.ceph {
				l.t.Errorf("type-check %s: %v", name, err)
			}
		}}
		s.info = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
		s.types, _ = conf.Check(name, l.fset, s.files, s.info) // conf.Error has the errors.
	}
	return s.types, nil
}
