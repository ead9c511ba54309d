// Package rules reads the policies of all VMs together. It lists them, finds their problems, writes them as a file,
// and plans the change that makes them match a file. It is pure, and changes nothing.
package rules

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// Listed is a VM that a host reports.
type Listed struct {
	ID      haven.VMID
	Name    string
	Host    haven.HostID
	Manager haven.Manager
}

// vm is a VM that exists, or one of which only an override is left.
type vm struct {
	Listed
	exists bool
	record *ledger.VM // nil if the ledger has none
	// override is what operators have set. It shares its lists with the ledger.
	override ledger.Override
	// namesake is the index of the next VM with this name, or -1.
	namesake int
}

// hasOverride reports whether operators have set anything.
func (v *vm) hasOverride() bool { return v.override.Protect != nil || !isUnset(&v.override.Policy) }

// hasOwnPolicy reports whether the VM's definition sets anything.
func (v *vm) hasOwnPolicy() bool { return v.record != nil && !isUnset(&v.record.Facts.Policy) }

func isUnset(p *haven.Policy) bool { return reflect.ValueOf(p).Elem().IsZero() }

func (v *vm) isProtected() bool { return v.record != nil && !v.record.Unprotected }

// defined returns the policy in the VM's definition, as far as it is known.
func (v *vm) defined() haven.Policy {
	if v.record == nil {
		return haven.Policy{}
	}
	return v.record.Facts.Policy
}

// declared returns the policy that the override and the definition give together, without defaults.
func (v *vm) declared() haven.Policy { return v.defined().With(v.override.Policy) }

// groups and startAfter are cheaper than declared, for a scan of all VMs.
func (v *vm) groups() []haven.Group {
	if own := v.override.Policy.Groups; own != nil {
		return own
	}
	return v.defined().Groups
}

func (v *vm) startAfter() []haven.StartAfter {
	if own := v.override.Policy.StartAfter; own != nil {
		return own
	}
	return v.defined().StartAfter
}

// title is the VM's name for people. An override of an older version may have none.
func (v *vm) title() string { return cmp.Or(v.Name, string(v.ID)) }

func compareVMs(a, b *vm) int {
	return cmp.Or(natural.Compare(a.title(), b.title()), cmp.Compare(a.ID, b.ID))
}

// Site is the VMs and hosts of a cluster at one moment. It is valid only while the ledger is locked.
type Site struct {
	s      *ledger.State
	vms    []vm
	byID   map[haven.VMID]int
	byName map[string]int // one VM of each name; vm.namesake leads to the others
}

// NewSite combines the ledger with the VMs that hosts report. eachListed may repeat a VM.
func NewSite(s *ledger.State, eachListed func(add func(Listed))) *Site {
	n := len(s.VMs) + len(s.Recorded)
	st := &Site{s: s, vms: make([]vm, 0, n), byID: make(map[haven.VMID]int, n), byName: make(map[string]int, n)}
	for _, records := range []map[haven.VMID]*ledger.VM{s.VMs, s.Recorded} {
		for id, record := range records {
			st.add(vm{ID: id, Name: record.Name, Host: record.Owner, exists: true, record: record})
		}
	}
	eachListed(func(l Listed) { st.add(vm{Listed: l, exists: true}) })
	for id, w := range s.Overrides {
		st.add(vm{ID: id, Name: w.Name}).override = *w
	}
	return st
}

// add adds a VM unless the site has it, and returns the site's. Earlier pointers to VMs become invalid.
func (st *Site) add(v vm) *vm {
	if i, known := st.byID[v.ID]; known {
		return &st.vms[i]
	}
	i := len(st.vms)
	v.namesake = -1
	if other, taken := st.byName[v.Name]; taken {
		v.namesake = other
	}
	st.byID[v.ID], st.byName[v.Name] = i, i
	st.vms = append(st.vms, v)
	return &st.vms[i]
}

// sorted returns the VMs that keep selects, by name.
func (st *Site) sorted(keep func(*vm) bool) (all []*vm) {
	for i := range st.vms {
		if keep(&st.vms[i]) {
			all = append(all, &st.vms[i])
		}
	}
	slices.SortFunc(all, compareVMs)
	return all
}

func everyVM(*vm) bool { return true }

// find returns the VMs that a name or UUID means, sorted. A name means a VM that does not exist only if it means no
// other, and then the one whose override was set last.
func (st *Site) find(name string) (found []*vm) {
	if len(name) == len("00000000-0000-0000-0000-000000000000") { // An error would cost more than the search.
		id, _ := haven.ParseVMID(name)
		if i, known := st.byID[id]; known {
			return []*vm{&st.vms[i]}
		}
	}
	i, known := st.byName[name]
	if !known || name == "" {
		return nil
	}
	var absent []*vm
	for ; i >= 0; i = st.vms[i].namesake {
		if v := &st.vms[i]; v.exists {
			found = append(found, v)
		} else {
			absent = append(absent, v)
		}
	}
	if len(found) == 0 {
		return []*vm{slices.MaxFunc(absent, func(a, b *vm) int { return cmp.Or(a.override.At.Compare(b.override.At), cmp.Compare(a.ID, b.ID)) })}
	}
	slices.SortFunc(found, compareVMs)
	return found
}

// awaited is like find, for the name in a start_after. As in a restart, protected VMs hide others of their name.
func (st *Site) awaited(name string) []*vm {
	found := slices.DeleteFunc(st.find(name), func(v *vm) bool { return !v.exists })
	if slices.ContainsFunc(found, (*vm).isProtected) {
		return slices.DeleteFunc(found, func(v *vm) bool { return !v.isProtected() })
	}
	return found
}

// label returns what a file calls a VM: its name or, if that does not single it out, its UUID.
func (st *Site) label(v *vm) string {
	if found := st.find(v.Name); len(found) == 1 && found[0] == v {
		return v.Name
	}
	return string(v.ID)
}

// names returns the names of the VMs that exist, sorted.
func (st *Site) names() (all []string) {
	for i := range st.vms {
		if st.vms[i].exists {
			all = append(all, st.vms[i].Name)
		}
	}
	slices.Sort(all)
	return all
}

// member is a VM with its own version of a group's rule.
type member struct {
	*vm
	group haven.Group
}

func newMember(v *vm, g haven.Group) member {
	g.Strength = cmp.Or(g.Strength, haven.DefaultGroupStrength)
	return member{v, g}
}

// groupsOf returns the members of each group, sorted. declared returns the groups of a VM.
func (st *Site) groupsOf(declared func(*vm) []haven.Group) map[string][]member {
	all := map[string][]member{}
	for _, v := range st.sorted(func(v *vm) bool { return len(declared(v)) > 0 }) {
		for _, g := range declared(v) {
			all[g.Name] = append(all[g.Name], newMember(v, g))
		}
	}
	return all
}

// prevailing returns the first member that has the most common version of a group's rule.
func prevailing(members []member) member {
	count := map[haven.Group]int{}
	for _, m := range members {
		count[m.group]++
	}
	return slices.MaxFunc(members, func(a, b member) int { return cmp.Compare(count[a.group], count[b.group]) })
}

func titles(vms []*vm) []string {
	all := make([]string, len(vms))
	for i, v := range vms {
		all[i] = v.title()
	}
	return all
}
