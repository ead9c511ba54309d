package compat

import (
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// addSource adds what the Go source defines: the API of the lab, stored values, JSON fields, routes and flags.
// Only the lab's lines have Go names, because all others may change.
func addSource(t *testing.T, s surface, dir string) {
	t.Helper()
	constants := map[string]storedValue{}
	for _, p := range slices.Concat(load(t, dir), load(t, dir, "lab", "ceph")) {
		internal, test := strings.HasPrefix(p.dir, "internal/"), strings.HasPrefix(p.dir, "test/")
		program := p.types.Name() == "main"
		if p.dir == "test/lab" {
			addExported(s, p.types)
			for name, value := range stringConstants(p.types) {
				s.add("go const %s = %s", name, value.text)
			}
		}
		if !internal && !program && !test {
			maps.Copy(constants, stringConstants(p.types))
		}
		if strings.HasPrefix(p.dir, "cmd/") || p.dir == "test/lab/cmd/lab" {
			addFlags(s, p)
		}
		if !test {
			addJSON(s, p)
			addRoutes(s, p)
		}
	}
	addValues(s, constants)
}

func addExported(s surface, p *types.Package) {
	for _, name := range p.Scope().Names() {
		object := p.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		name = qualifier(p) + "." + name
		switch o := object.(type) {
		case *types.Const:
			s.add("go const %s %s", name, typeText(o.Type()))
		case *types.Var:
			s.add("go var %s %s", name, typeText(o.Type()))
		case *types.Func:
			s.add("go func %s %s", name, typeText(o.Type()))
		case *types.TypeName:
			addType(s, name, o.Type())
		}
	}
}

// storedValue is the quoted text of a string constant, and the area that declares it.
type storedValue struct{ area, text string }

// stringConstants returns the exported string constants of a package, by their qualified names.
func stringConstants(p *types.Package) map[string]storedValue {
	constants := map[string]storedValue{}
	for _, name := range p.Scope().Names() {
		c, isConstant := p.Scope().Lookup(name).(*types.Const)
		if isConstant && c.Exported() && c.Val().Kind() == constant.String {
			constants[qualifier(p)+"."+name] = storedValue{areaOf(p), c.Val().ExactString()}
		}
	}
	return constants
}

// addValues adds the values of constants, because they are stored, or sent to other hosts. Equal values are
// numbered, so that none of them can be lost unnoticed.
func addValues(s surface, constants map[string]storedValue) {
	count := map[storedValue]int{}
	for _, value := range constants {
		count[value]++
		s.add("value %s %s %d", value.area, value.text, count[value])
	}
}

func addType(s surface, name string, t types.Type) {
	if types.Comparable(t) {
		s.add("go type %s is comparable", name)
	}
	switch u := t.Underlying().(type) {
	case *types.Interface:
		// One line for all methods: a new one breaks every other implementation.
		var methods []string
		for m := range u.Methods() {
			methods = append(methods, m.Name()+" "+typeText(m.Type()))
		}
		s.add("go type %s interface{%s}", name, strings.Join(methods, "; "))
		return
	case *types.Struct:
		s.add("go type %s struct", name)
		for f := range u.Fields() {
			if f.Exported() {
				s.add("go field %s.%s %s", name, f.Name(), typeText(f.Type()))
			}
		}
	default:
		s.add("go type %s %s", name, typeText(u))
	}
	for receiver, t := range map[string]types.Type{name: t, "*" + name: types.NewPointer(t)} {
		for m := range types.NewMethodSet(t).Methods() {
			if m.Obj().Exported() {
				s.add("go method %s.%s %s", receiver, m.Obj().Name(), typeText(m.Type()))
			}
		}
	}
}

func qualifier(p *types.Package) string {
	if p.Path() == module {
		return "haven"
	}
	return strings.TrimPrefix(p.Path(), module+"/")
}

// areaOf returns the top-level folder of a package, or its folder in internal. Code may move freely within it.
func areaOf(p *types.Package) string {
	rest, internal := strings.CutPrefix(qualifier(p), "internal/")
	folder, _, _ := strings.Cut(rest, "/")
	if internal {
		return "internal/" + folder
	}
	return folder
}

// typeText prints a type. A function is printed without its parameters' names, which may change.
func typeText(t types.Type) string {
	f, ok := t.(*types.Signature)
	if !ok {
		return types.TypeString(t, qualifier)
	}
	list := func(tuple *types.Tuple) string {
		var all []string
		for v := range tuple.Variables() {
			all = append(all, typeText(v.Type()))
		}
		return strings.Join(all, ", ")
	}
	text := "func"
	for p := range f.TypeParams().TypeParams() {
		text += "[" + typeText(p.Constraint()) + "]"
	}
	text += "(" + list(f.Params())
	if f.Variadic() {
		text += "..."
	}
	text += ")"
	if f.Results().Len() > 0 {
		text += " (" + list(f.Results()) + ")"
	}
	return text
}

// addJSON adds the JSON fields of exported structs, and of all that the haven command prints.
// They include the messages between agents, which the API description leaves out.
func addJSON(s surface, p *source) {
	for _, name := range p.types.Scope().Names() {
		o, isType := p.types.Scope().Lookup(name).(*types.TypeName)
		if !isType || (!o.Exported() && p.dir != "internal/cli") {
			continue
		}
		if fields := jsonFields(o.Type()); len(fields) > 0 {
			slices.Sort(fields)
			s.add("%s%s: %s", jsonPrefix, areaOf(p.types), strings.Join(slices.Compact(fields), " "))
		}
	}
}

func jsonFields(t types.Type) (names []string) {
	fields, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	for i := range fields.NumFields() {
		name, _, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get("json"), ",")
		switch f := fields.Field(i); {
		case name == "" && f.Embedded():
			names = append(names, jsonFields(f.Type())...)
		case name != "" && name != "-":
			names = append(names, name)
		}
	}
	return names
}

var routePattern = regexp.MustCompile(`^(GET|POST|PUT|DELETE) /\S*$`)

// addRoutes adds the constant route patterns. They include the routes between agents.
func addRoutes(s surface, p *source) {
	for _, v := range p.info.Types {
		if text, ok := stringOf(v); ok && routePattern.MatchString(text) && !strings.HasSuffix(text, "/v1/") {
			s.add("route %s", text)
		}
	}
}

var flagMethod = regexp.MustCompile(`^(?:\(\*flag\.FlagSet\)|flag)\.(String|Bool|Int|Int64|Uint|Uint64|Float64|Duration)(?:Var)?$`)

// addFlags adds the flags that a program defines with package flag.
func addFlags(s surface, p *source) {
	for expr := range p.info.Types {
		call, ok := expr.(*ast.CallExpr)
		if !ok {
			continue
		}
		selector, ok := call.Fun.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		f, ok := p.info.Uses[selector.Sel].(*types.Func)
		if !ok {
			continue
		}
		m := flagMethod.FindStringSubmatch(f.FullName())
		for _, arg := range call.Args {
			if name, ok := stringOf(p.info.Types[arg]); ok && m != nil {
				s.add("flag %s --%s %s", p.dir, name, strings.ToLower(m[1]))
				break
			}
		}
	}
}

func stringOf(v types.TypeAndValue) (string, bool) {
	if v.Value == nil || v.Value.Kind() != constant.String {
		return "", false
	}
	return constant.StringVal(v.Value), true
}
