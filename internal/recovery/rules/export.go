package rules

import (
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// essential returns a VM's override in the one form in which it is exported and compared: its lists are sorted, it calls
// VMs by their labels, and it has no value that would apply anyway. The result shares no lists.
func (st *Site) essential(v *vm) haven.Policy {
	p := v.override.Policy
	if v.record != nil { // Otherwise a default may override a definition that is not known yet.
		p = withoutDefaults(p, v.defined())
	}
	return st.normalized(p)
}

func (st *Site) normalized(p haven.Policy) haven.Policy {
	byName := func(a, b haven.HostID) int { return natural.Compare(string(a), string(b)) }
	p.AllowedHosts = sortedCopy(p.AllowedHosts, byName)
	p.PreferredHosts = sortedCopy(p.PreferredHosts, byName)
	p.Groups = sortedCopy(p.Groups, func(a, b haven.Group) int { return natural.Compare(a.Name, b.Name) })
	p.StartAfter = slices.Clone(p.StartAfter)
	for i, after := range p.StartAfter {
		found := st.find(after.VM)
		if len(found) != 1 {
			continue
		}
		label := st.label(found[0])
		if !slices.ContainsFunc(p.StartAfter, func(other haven.StartAfter) bool { return other.VM == label }) {
			p.StartAfter[i].VM = label
		}
	}
	slices.SortFunc(p.StartAfter, func(a, b haven.StartAfter) int { return natural.Compare(a.VM, b.VM) })
	return p
}

// sortedCopy keeps the difference between an empty list and none.
func sortedCopy[T any](list []T, compare func(a, b T) int) []T {
	list = slices.Clone(list)
	slices.SortFunc(list, compare)
	return list
}

// withoutDefaults unsets the fields of p that have their default, unless they override one of defined.
func withoutDefaults(p, defined haven.Policy) haven.Policy {
	unsetDefault(&p.Priority, defined.Priority, haven.DefaultPriority)
	unsetDefault(&p.IOError, defined.IOError, haven.DefaultIOError)
	unsetDefault(&p.Heartbeat, defined.Heartbeat, haven.DefaultHeartbeat)
	if n := p.RestartsInPlace; n != nil && *n == haven.DefaultRestartsInPlace && defined.RestartsInPlace == nil {
		p.RestartsInPlace = nil
	}
	unsetEmpty(&p.AllowedHosts, defined.AllowedHosts)
	unsetEmpty(&p.PreferredHosts, defined.PreferredHosts)
	unsetEmpty(&p.Groups, defined.Groups)
	unsetEmpty(&p.StartAfter, defined.StartAfter)
	return p
}

func unsetDefault[T ~string](value *T, defined, byDefault T) {
	if *value == byDefault && defined == "" {
		*value = ""
	}
}

func unsetEmpty[T any](list *[]T, defined []T) {
	if len(*list)+len(defined) == 0 {
		*list = nil
	}
}

// Export returns the overrides as a file. Applying it changes nothing.
func (st *Site) Export() *config.Rules {
	file := &config.Rules{Comment: "The rules of this cluster's VMs. To apply them: haven rules apply FILE"}
	if own := titles(st.sorted((*vm).hasOwnPolicy)); len(own) > 0 {
		file.Comment += "\nNot in this file: the rules in the libvirt definitions of " + plain.ListAtMost(own, 5)
	}
	groups := st.groupsOf(func(v *vm) []haven.Group { return v.override.Policy.Groups })
	common := map[string]haven.Group{}
	for _, name := range slices.SortedFunc(maps.Keys(groups), natural.Compare) {
		g := config.GroupRules{Group: prevailing(groups[name]).group}
		for _, m := range groups[name] {
			if m.group == g.Group {
				g.Members = append(g.Members, config.Member{Name: st.label(m.vm)})
			}
		}
		common[name] = g.Group
		file.Groups = append(file.Groups, g)
	}
	for _, v := range st.sorted((*vm).hasOverride) {
		entry := config.VMRules{Name: st.label(v), Protect: v.override.Protect, Policy: st.essential(v), Comment: st.commentOn(v)}
		entry.Policy.Groups = exceptCommon(entry.Policy.Groups, common)
		if entry.Protect != nil || entry.Comment != "" || !isUnset(&entry.Policy) {
			file.VMs = append(file.VMs, entry)
		}
	}
	return file
}

// exceptCommon returns what the section groups cannot say about a VM: that it is in none, or that it has its own
// version of a group's rule.
func exceptCommon(own []haven.Group, common map[string]haven.Group) []haven.Group {
	if len(own) == 0 {
		return own
	}
	var rest []haven.Group
	for _, g := range own {
		if config.GroupText(g) != config.GroupText(common[g.Name]) {
			rest = append(rest, g)
		}
	}
	return rest
}

func (st *Site) commentOn(v *vm) string {
	switch {
	case !v.exists && st.label(v) != v.title():
		return fmt.Sprintf("an earlier VM %q, which no host reports", v.Name)
	case !v.exists:
		return "no host reports this VM"
	case st.label(v) != v.Name:
		return fmt.Sprintf("%q; another VM has the same name", v.Name)
	}
	return ""
}
