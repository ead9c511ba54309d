package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// MaxRulesFile bounds a file of rules, in bytes.
const MaxRulesFile = 8 << 20

// Rules is the content of a file of rules. It knows VMs only by the names that the file gives them.
type Rules struct {
	Groups []GroupRules
	VMs    []VMRules
	// Comment is written at the top of the file.
	Comment string

	d *decoder // nil unless ParseRules has made it
}

// Place is a position in a file of rules.
type Place struct {
	key string
	at  pos
}

// GroupRules is an entry of the section groups.
type GroupRules struct {
	haven.Group
	Members []Member
}

// Member is the name or UUID of a group's member.
type Member struct {
	Name  string
	Place Place
}

// VMRules is an entry of the section vms.
type VMRules struct {
	Name    string // or a UUID
	Protect *bool
	Policy  haven.Policy
	// Comment is written beside the name.
	Comment string

	Place  Place
	places map[[2]string]Place // by field, and by field and the name in an entry of its list
}

// PlaceOf returns where a field names a host, group or VM. Failing that, it returns the place of the field or the VM.
func (v *VMRules) PlaceOf(field, name string) Place {
	return cmp.Or(v.places[[2]string{field, name}], v.places[[2]string{field, ""}], v.Place)
}

// ParseRules reads a file of rules. It fails only if the file is not a YAML mapping. Other mistakes are left out of the
// result and kept for Rules.Err, so that they are reported together with those that only the cluster can find.
func ParseRules(name string, data []byte) (*Rules, error) {
	if len(data) > MaxRulesFile {
		return nil, &Error{Problems: []Problem{{Message: name + " is larger than 8 MiB", Advice: "check that this is the right file"}}}
	}
	src := newSource(name, data)
	src.options.startFrom = "the output of 'haven rules export'"
	root, problem := parseYAML(src)
	if problem != nil {
		return nil, &Error{Problems: []Problem{*problem}}
	}
	r := &Rules{d: &decoder{src: src}}
	asWritten := func(name string) string { return name }
	r.keys("", root, []string{"groups", "vms"}, func(section string, n *yaml.Node) {
		switch {
		case n.Kind == yaml.SequenceNode:
			r.d.reject(n, section, "is a list", "write each name as a key, without a dash, and indent its keys below it")
		case section == "groups":
			r.d.mapping(section, n, asWritten, r.readGroup)
		default:
			r.d.mapping(section, n, asWritten, r.readVM)
		}
	})
	return r, nil
}

// Reject adds a mistake to those that Err returns.
func (r *Rules) Reject(p Place, message, advice string) {
	r.d.problems = append(r.d.problems, r.d.src.problem(p.at, p.key, message, advice))
}

// Err returns all mistakes as an *Error, or nil.
func (r *Rules) Err() error {
	if len(r.d.problems) == 0 {
		return nil
	}
	sortProblems(r.d.problems)
	return &Error{Problems: capProblems(r.d.problems, "error")}
}

func placeOf(key string, n *yaml.Node) Place { return Place{key, pos{n.Line, n.Column}} }

// keys visits the known keys of a mapping, and rejects the others.
func (r *Rules) keys(path string, n *yaml.Node, known []string, visit func(key string, v *yaml.Node)) {
	r.d.mapping(path, n, foldKey, func(k, v *yaml.Node) {
		if slices.Contains(known, k.Value) {
			visit(k.Value, v)
			return
		}
		fields := make([]field, len(known))
		for i, name := range known {
			fields[i].name = name
		}
		r.d.rejectUnknownKey(path, k, fields)
	})
}

// value passes a single value to set, and rejects it with the error of set.
func (r *Rules) value(path string, n *yaml.Node, set func(text string) error) {
	text, ok := r.d.scalar(path, n)
	if !ok {
		return
	}
	if err := set(text); err != nil {
		r.d.reject(n, path, err.Error(), "")
	}
}

// list calls value for each entry of a list, or for each part of a single value with commas.
func (r *Rules) list(path string, n *yaml.Node, add func(text string, p Place) error) {
	switch {
	case isNullNode(n):
		r.d.reject(n, path, "has no value", "give it one, write [] for an empty list, or remove the key")
		return
	case n.Kind == yaml.ScalarNode:
		parts := strings.Split(n.Value, ",")
		n = asList(n, len(parts), func(i int) string { return strings.TrimSpace(parts[i]) })
	}
	for _, entry := range oneOrList(n).Content {
		if entry.Kind == yaml.MappingNode && strings.HasSuffix(path, ".start_after") {
			r.d.reject(entry, path, "must be a list of single values", "write VM, VM/READY or VM/READY/TIMEOUT, such as [db1/tcp:5432/5m]")
			continue
		}
		r.value(path, entry, func(text string) error { return add(text, placeOf(path, entry)) })
	}
}

func (r *Rules) readGroup(name, n *yaml.Node) {
	path, before := join("groups", name.Value), len(r.d.problems)
	g := GroupRules{Name: name.Value}
	r.keys(path, n, []string{"rule", "strength", "members"}, func(key string, v *yaml.Node) {
		switch at := join(path, key); key {
		case "rule":
			r.value(at, v, func(text string) (err error) { g.Rule, err = parseGroupRule(text); return err })
		case "strength":
			r.value(at, v, func(text string) (err error) { g.Strength, err = parseGroupStrength(text); return err })
		default:
			r.list(at, v, func(text string, p Place) error { g.Members = append(g.Members, Member{text, p}); return nil })
		}
	})
	// A mistake that is reported already explains a missing key.
	if wellFormed := len(r.d.problems) == before; wellFormed && g.Rule == "" {
		r.d.reject(name, path, "has no rule", "add rule: keep-apart or rule: keep-together")
	} else if wellFormed && len(g.Members) == 0 {
		r.d.reject(name, path, "has no members", "add members: [VM, VM], or remove the group")
	}
	g.Rule = cmp.Or(g.Rule, haven.KeepApart) // So that its members are checked too.
	if errs := (haven.Policy{Groups: []haven.Group{g.Group}}).Errors(); len(errs) > 0 {
		r.d.reject(name, path, errs[0].Err.Error(), "")
		return
	}
	r.Groups = append(r.Groups, g)
}

func (r *Rules) readVM(name, n *yaml.Node) {
	path := join("vms", name.Value)
	vm := VMRules{Name: name.Value, Place: placeOf(path, name), places: map[[2]string]Place{}}
	r.keys(path, n, append(haven.PolicyFields(), "protect"), func(key string, v *yaml.Node) {
		at := join(path, key)
		vm.places[[2]string{key, ""}] = placeOf(at, v)
		switch {
		case key == "protect":
			r.value(at, v, vm.setProtect)
		case isPolicyList(key):
			clearList(&vm.Policy, key)
			r.list(at, v, func(text string, p Place) error {
				named, _, _ := strings.Cut(text, "/")
				vm.places[[2]string{key, named}] = p
				return addToList(&vm.Policy, key, text)
			})
		default:
			r.value(at, v, func(text string) error { return SetPolicyField(&vm.Policy, key, text) })
		}
	})
	for _, e := range vm.Policy.Errors() {
		r.Reject(vm.PlaceOf(e.Field(), ""), e.Err.Error(), "")
	}
	r.VMs = append(r.VMs, vm)
}

func (v *VMRules) setProtect(text string) error {
	protect, ok := parseBool(text)
	if !ok {
		return fmt.Errorf("the value must be true or false, not %q", text)
	}
	v.Protect = &protect
	return nil
}
