package flight

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
)

// plan describes how values of one type are flattened into numbers and lists. It is derived from the type,
// so new evidence fields are recorded without a change here. It is written to a recording's header, so
// that another version can match the fields by name.
type plan struct {
	Leaves []leaf `json:"leaves,omitempty"`
	Lists  []list `json:"lists,omitempty"`
}

// leaf describes a scalar field. A string is stored as its index in a table.
type leaf struct {
	Name  string `json:"name"` // fields of inner structs as Outer.Inner
	Kind  string `json:"kind"` // bool, int, uint, float or string
	index []int  // nil: this version does not know it
}

// list describes a slice field.
type list struct {
	Name  string `json:"name"`
	Elem  *plan  `json:"of"`
	index []int
}

// node is a value in flattened form.
type node struct {
	vals  []int64
	lists [][]node
}

// layoutOf derives the plan of a type. It fails if values of the type could not be restored.
func layoutOf(t reflect.Type) (*plan, error) {
	p := &plan{}
	if t.Kind() != reflect.Struct {
		return p, p.add("", t, []int{})
	}
	return p, p.fields("", t, nil)
}

func (p *plan) fields(prefix string, t reflect.Type, at []int) error {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() {
			return fmt.Errorf("field %s%s of %s is not exported and cannot be recorded", prefix, f.Name, t)
		}
		index := append(append([]int{}, at...), i)
		if f.Type.Kind() == reflect.Struct {
			if err := p.fields(prefix+recordedName(f)+".", f.Type, index); err != nil {
				return err
			}
			continue
		}
		if err := p.add(prefix+recordedName(f), f.Type, index); err != nil {
			return err
		}
	}
	return nil
}

// recordedName returns the name by which recordings know a field. A field that is renamed keeps its former name in
// the tag "recorded", so that stored recordings still replay.
func recordedName(f reflect.StructField) string { return cmp.Or(f.Tag.Get("recorded"), f.Name) }

func (p *plan) add(name string, t reflect.Type, index []int) error {
	kind := ""
	switch t.Kind() {
	case reflect.Bool:
		kind = "bool"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		kind = "int"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		kind = "uint"
	case reflect.Float32, reflect.Float64:
		kind = "float"
	case reflect.String:
		kind = "string"
	case reflect.Slice:
		elem, err := layoutOf(t.Elem())
		if err != nil {
			return err
		}
		p.Lists = append(p.Lists, list{name, elem, index})
		return nil
	default:
		return fmt.Errorf("%s is a %s, which cannot be recorded", name, t)
	}
	p.Leaves = append(p.Leaves, leaf{name, kind, index})
	return nil
}

// bind matches the fields of a recording's plan to those of this version, by name. It returns the
// fields that this version does not have.
func (p *plan) bind(own *plan, path string) (unknown []string) {
	for i := range p.Leaves {
		l := &p.Leaves[i]
		l.index = nil
		for _, o := range own.Leaves {
			if o.Name == l.Name && o.Kind == l.Kind {
				l.index = o.index
			}
		}
		if l.index == nil {
			unknown = append(unknown, path+l.Name)
		}
	}
	for i := range p.Lists {
		l := &p.Lists[i]
		l.index = nil
		for _, o := range own.Lists {
			if o.Name == l.Name {
				l.index = o.index
				unknown = append(unknown, l.Elem.bind(o.Elem, path+l.Name+".")...)
			}
		}
		if l.index == nil {
			unknown = append(unknown, path+l.Name)
		}
	}
	return unknown
}

// check validates a plan that was read from a file, and limits its size.
func (p *plan) check(depth int) error {
	if depth > 8 || len(p.Leaves) > 1000 || len(p.Lists) > 100 {
		return errors.New("the description of the evidence is larger than any")
	}
	for i := range p.Lists {
		if p.Lists[i].Elem == nil {
			return fmt.Errorf("list %q has no description", p.Lists[i].Name)
		}
		if err := p.Lists[i].Elem.check(depth + 1); err != nil {
			return err
		}
	}
	return nil
}

// flatten flattens v into n, reusing the memory of n.
func (p *plan) flatten(v reflect.Value, n *node, intern func(string) int64) {
	n.vals = resize(n.vals, len(p.Leaves))
	for i := range p.Leaves {
		f := field(v, p.Leaves[i].index)
		switch p.Leaves[i].Kind {
		case "bool":
			n.vals[i] = 0
			if f.Bool() {
				n.vals[i] = 1
			}
		case "int":
			n.vals[i] = f.Int()
		case "uint":
			n.vals[i] = int64(f.Uint())
		case "float":
			n.vals[i] = int64(math.Float64bits(f.Float()))
		case "string":
			n.vals[i] = intern(f.String())
		}
	}
	n.lists = resize(n.lists, len(p.Lists))
	for i := range p.Lists {
		f := field(v, p.Lists[i].index)
		n.lists[i] = resize(n.lists[i], f.Len())
		for k := range n.lists[i] {
			p.Lists[i].Elem.flatten(f.Index(k), &n.lists[i][k], intern)
		}
	}
}

// field is v.FieldByIndex, and v itself for an empty index.
func field(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		v = v.Field(i)
	}
	return v
}

func resize[T any](s []T, n int) []T {
	if n <= cap(s) {
		return s[:n]
	}
	return append(s[:cap(s)], make([]T, n-cap(s))...)
}

// unflatten is the reverse of fill.
func (p *plan) unflatten(n *node, v reflect.Value, table []string) error {
	for i := range p.Leaves {
		l := &p.Leaves[i]
		if l.index == nil {
			continue
		}
		f, x := field(v, l.index), n.vals[i]
		switch {
		case l.Kind == "bool":
			f.SetBool(x != 0)
		case l.Kind == "int" && !f.OverflowInt(x):
			f.SetInt(x)
		case l.Kind == "uint" && !f.OverflowUint(uint64(x)):
			f.SetUint(uint64(x))
		case l.Kind == "float":
			f.SetFloat(math.Float64frombits(uint64(x)))
		case l.Kind == "string" && x >= 0 && x < int64(len(table)):
			f.SetString(table[x])
		default:
			return fmt.Errorf("%s has an impossible value", l.Name)
		}
	}
	for i := range p.Lists {
		l := &p.Lists[i]
		if l.index == nil || len(n.lists[i]) == 0 {
			continue
		}
		f := field(v, l.index)
		f.Set(reflect.MakeSlice(f.Type(), len(n.lists[i]), len(n.lists[i])))
		for k := range n.lists[i] {
			if err := l.Elem.unflatten(&n.lists[i][k], f.Index(k), table); err != nil {
				return err
			}
		}
	}
	return nil
}

// same reports whether two values are equal; a nil one is all zero and empty.
func same(a, b *node) bool {
	if a == nil {
		a, b = b, a
	}
	if a == nil {
		return true
	}
	for i, x := range a.vals {
		if x != b.val(i) {
			return false
		}
	}
	for i, l := range a.lists {
		other := b.list(i)
		if len(l) != len(other) {
			return false
		}
		for k := range l {
			if !same(&l[k], &other[k]) {
				return false
			}
		}
	}
	return true
}

func (n *node) val(i int) int64 {
	if n == nil || i >= len(n.vals) {
		return 0
	}
	return n.vals[i]
}

func (n *node) list(i int) []node {
	if n == nil || i >= len(n.lists) {
		return nil
	}
	return n.lists[i]
}

// diff appends the difference from old to cur. First comes the number of changed leaves and, for each,
// its offset from the previous one and the change in value. Then, for each list: the number of entries
// dropped from its front, its new length, the number of changed entries and, for each, its offset and
// its own diff.
//
// This is compact because evidence is mostly appended at one end and dropped at the other, and mostly
// changes by a small time.
func (p *plan) diff(old, cur *node, out []byte) []byte {
	changed := int64(0)
	for i, x := range cur.vals {
		if x != old.val(i) {
			changed++
		}
	}
	out = appendNumber(out, changed)
	last := 0
	for i, x := range cur.vals {
		if x != old.val(i) {
			out = appendNumber(appendNumber(out, int64(i-last)), x-old.val(i))
			last = i
		}
	}
	for i := range cur.lists {
		out = p.Lists[i].Elem.diffList(old.list(i), cur.lists[i], out)
	}
	return out
}

func (p *plan) diffList(old, cur []node, out []byte) []byte {
	drop := 0
	for k := range old {
		if len(cur) > 0 && same(&old[k], &cur[0]) {
			drop = k
			break
		}
	}
	old = old[drop:]
	changed := int64(0)
	for k := range cur {
		if !same(at(old, k), &cur[k]) {
			changed++
		}
	}
	out = appendNumber(appendNumber(appendNumber(out, int64(drop)), int64(len(cur))), changed)
	last := 0
	for k := range cur {
		if base := at(old, k); !same(base, &cur[k]) {
			out = p.diff(base, &cur[k], appendNumber(out, int64(k-last)))
			last = k
		}
	}
	return out
}

func at(list []node, k int) *node {
	if k < len(list) {
		return &list[k]
	}
	return nil
}

func appendNumber(out []byte, x int64) []byte {
	if len(out) > 0 && out[len(out)-1] != '[' {
		out = append(out, ',')
	}
	return strconv.AppendInt(out, x, 10)
}

// Limits on one decoded input, in case the file is damaged. 1000 hosts with all their evidence need
// half of that.
const (
	maxList  = 1 << 14
	maxNodes = 1 << 18
	maxCells = 1 << 22 // numbers and lists in all nodes
)

// diffReader reads the numbers of a diff, and tracks the size of the decoded value.
type diffReader struct {
	rest  []int64
	nodes int
	cells int
}

// count accounts for n more nodes of a plan, and fails if the limits are exceeded.
func (r *diffReader) count(n int, p *plan) error {
	r.nodes += n
	r.cells += n * (len(p.Leaves) + len(p.Lists))
	if r.nodes > maxNodes || r.cells > maxCells {
		return errHuge
	}
	return nil
}

var (
	errShort = errors.New("the evidence ends too soon")
	errHuge  = errors.New("the evidence is larger than any")
	errOrder = errors.New("the evidence does not fit what came before it")
)

func (r *diffReader) next() (int64, error) {
	if len(r.rest) == 0 {
		return 0, errShort
	}
	x := r.rest[0]
	r.rest = r.rest[1:]
	return x, nil
}

// upTo reads a number from 0 to most.
func (r *diffReader) upTo(most int) (int, error) {
	x, err := r.next()
	if err == nil && (x < 0 || x > int64(most)) {
		err = errOrder
	}
	return int(x), err
}

// apply is the reverse of diff.
func (p *plan) apply(old *node, r *diffReader) (cur node, err error) {
	if err := r.count(1, p); err != nil {
		return cur, err
	}
	cur = node{vals: make([]int64, len(p.Leaves)), lists: make([][]node, len(p.Lists))}
	if old != nil {
		copy(cur.vals, old.vals)
	}
	changed, err := r.upTo(len(p.Leaves))
	if err != nil {
		return cur, err
	}
	for i := 0; changed > 0; changed-- {
		gap, err := r.upTo(len(p.Leaves))
		if err != nil {
			return cur, err
		}
		i += gap
		if i >= len(cur.vals) {
			return cur, errOrder
		}
		d, err := r.next()
		if err != nil {
			return cur, err
		}
		cur.vals[i] += d
	}
	for i := range p.Lists {
		cur.lists[i], err = p.Lists[i].Elem.applyList(old.list(i), r)
		if err != nil {
			return cur, err
		}
	}
	return cur, nil
}

func (p *plan) applyList(old []node, r *diffReader) ([]node, error) {
	drop, err := r.upTo(len(old))
	if err != nil {
		return nil, err
	}
	old = old[drop:]
	n, err := r.upTo(maxList)
	if err != nil {
		return nil, err
	}
	if err := r.count(n, p); err != nil {
		return nil, err
	}
	cur := make([]node, n)
	for k := range cur {
		if k < len(old) {
			cur[k] = old[k]
		} else {
			cur[k] = node{vals: make([]int64, len(p.Leaves)), lists: make([][]node, len(p.Lists))}
		}
	}
	changed, err := r.upTo(n)
	if err != nil {
		return nil, err
	}
	for k := 0; changed > 0; changed-- {
		gap, err := r.upTo(n)
		if err != nil {
			return nil, err
		}
		k += gap
		if k >= n {
			return nil, errOrder
		}
		cur[k], err = p.apply(at(old, k), r)
		if err != nil {
			return nil, err
		}
	}
	return cur, nil
}
