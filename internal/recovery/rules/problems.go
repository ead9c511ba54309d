package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/suggest"
	"github.com/haven-ha/haven/vmrestart"
)

// The fields of problems that concern a whole VM.
const (
	fieldDefinition = "definition" // the policy in its definition is invalid
	fieldName       = "name"       // its rules may be meant for another VM
)

// maxAdvice is how many problems of one answer get advice. A suggestion compares a word with all names.
const maxAdvice = 100

// Problem is a reason why a rule of an existing VM cannot do what it says.
type Problem struct {
	vm    *vm
	Field string
	// named is the host, group or VM that the field names.
	named string
	Text  string
	// isMistake is set if a change that causes the problem is refused, unless it is forced.
	isMistake bool
	// isRepeat is set if another VM has a problem that says the same.
	isRepeat bool
	advice   func() string // may be nil
}

// Advice returns what to do about the problem, or "".
func (p Problem) Advice() string {
	if p.advice == nil {
		return ""
	}
	return p.advice()
}

// String returns the field, the problem and the advice.
func (p Problem) String() string {
	if p.Field == fieldName || p.Field == fieldDefinition {
		return withAdvice(p.Text, p.Advice())
	}
	return p.Field + ": " + withAdvice(p.Text, p.Advice())
}

func withAdvice(text, advice string) string {
	if advice == "" {
		return text
	}
	return text + "; " + advice
}

// subject identifies the part of a VM's policy that a problem is about.
type subject struct {
	vm           haven.VMID
	field, named string
}

func (p Problem) subject() subject { return subject{p.vm.ID, p.Field, p.named} }

// didYouMean returns a question with the candidates that are close to a word, or else the fallback.
func didYouMean[S ~string](word string, candidates []S, fallback string) string {
	if hint := suggest.Hint(word, candidates); hint != "" {
		return strings.TrimPrefix(hint, "; ")
	}
	return fallback
}

// checker finds problems. It looks at other VMs only once a policy refers to them.
type checker struct {
	*Site
	groups     map[string][]member
	prevailing map[string]member
	dissenting map[string]member // of the groups that have one: the first member with another rule
	cycles     map[haven.VMID]Problem
	found      []Problem
}

// problemsOf returns the problems of these VMs, in their order.
func (st *Site) problemsOf(vms []*vm) []Problem {
	c := &checker{Site: st}
	for _, v := range vms {
		if !v.exists {
			continue
		}
		if v.isProtected() && v.record.Facts.PolicyError != "" {
			c.add(Problem{vm: v, Field: fieldDefinition, Text: "the policy in its definition is ignored: " + v.record.Facts.PolicyError})
		}
		policy := v.declared()
		c.checkHosts(v, "allowed_hosts", policy.AllowedHosts)
		c.checkHosts(v, "preferred_hosts", policy.PreferredHosts)
		for _, g := range policy.Groups {
			c.checkGroup(v, g)
		}
		for _, after := range policy.StartAfter {
			c.checkAwaited(v, after.VM)
		}
		if len(policy.StartAfter) > 0 {
			c.checkCycle(v)
		}
		c.checkFormerlyAwaited(v)
		c.checkNamesakes(v)
	}
	return c.found
}

func (c *checker) add(p Problem) { c.found = append(c.found, p) }

func (c *checker) checkHosts(v *vm, field string, hosts []haven.HostID) {
	for _, host := range hosts {
		switch h := c.s.Hosts[host]; {
		case h == nil:
			c.add(Problem{
				vm: v, Field: field, named: string(host), Text: fmt.Sprintf("there is no host %q", host), isMistake: true,
				advice: func() string {
					known := c.s.HostIDs()
					return didYouMean(string(host), known, "the hosts are "+plain.JoinAtMost(known, 5))
				},
			})
		case h.Role == haven.RoleWitness:
			c.add(Problem{vm: v, Field: field, named: string(host), Text: string(host) + " is a witness, and runs no VMs", isMistake: true})
		}
	}
}

// readGroups looks at each group once, so that the check of a member does not depend on the size of its group.
func (c *checker) readGroups() {
	c.groups = c.groupsOf(existingGroups)
	c.prevailing, c.dissenting = map[string]member{}, map[string]member{}
	for name, members := range c.groups {
		common := prevailing(members)
		c.prevailing[name] = common
		if i := slices.IndexFunc(members, func(m member) bool { return m.group != common.group }); i >= 0 {
			c.dissenting[name] = members[i]
		}
	}
}

func (c *checker) checkGroup(v *vm, g haven.Group) {
	if c.groups == nil {
		c.readGroups()
	}
	name := g.Name
	members, p := c.groups[name], Problem{vm: v, Field: "groups", named: name}
	if len(members) == 1 {
		p.Text = fmt.Sprintf("the group %s has one member", name)
		p.advice = func() string {
			others := slices.DeleteFunc(slices.Sorted(maps.Keys(c.groups)), func(other string) bool { return other == name })
			return didYouMean(name, others, "")
		}
		c.add(p)
		return
	}
	own := newMember(v, g)
	other := c.prevailing[name]
	if own.group == other.group {
		dissenting, hasOne := c.dissenting[name]
		if !hasOne {
			return
		}
		other, p.isRepeat = dissenting, true
	}
	p.Text = fmt.Sprintf("the group %s is %s for %s but %s for %s, so its rule is ignored between them",
		name, config.GroupRuleText(own.group), v.title(), config.GroupRuleText(other.group), other.title())
	p.advice = func() string { return fmt.Sprintf("did you mean %q?", config.GroupText(other.group)) }
	p.isMistake = true
	c.add(p)
}

// existingGroups returns the groups of a VM that exists.
func existingGroups(v *vm) []haven.Group {
	if !v.exists {
		return nil
	}
	return v.groups()
}

func (c *checker) checkAwaited(v *vm, name string) {
	p := Problem{vm: v, Field: "start_after", named: name, isMistake: true}
	switch found := c.awaited(name); {
	case len(found) == 0:
		p.Text = fmt.Sprintf("there is no VM %q", name)
		p.advice = func() string {
			return didYouMean(name, slices.DeleteFunc(c.names(), func(other string) bool { return other == v.Name }), "")
		}
	case len(found) > 1:
		p.Text = fmt.Sprintf("%d VMs have the name %s", len(found), name)
		p.advice = func() string { return useUUID(found) }
	case v.isProtected() && !found[0].isProtected():
		p.Text, p.isMistake = found[0].title()+" is not protected, so Haven does not wait for it", false
	default:
		return
	}
	c.add(p)
}

// checkFormerlyAwaited finds a start_after that has followed a renamed VM, although a new one has taken its name.
func (c *checker) checkFormerlyAwaited(v *vm) {
	for _, name := range v.override.FormerlyAwaited {
		found := c.awaited(name)
		if len(found) == 0 || found[0].ID == v.ID {
			continue
		}
		isNew := func(after haven.StartAfter) bool { return slices.Contains(c.awaited(after.VM), found[0]) }
		if !slices.ContainsFunc(v.startAfter(), isNew) {
			c.add(Problem{
				vm: v, Field: "start_after",
				Text:   fmt.Sprintf("it waits for the VM that was called %s, and not for the new %[1]s", name),
				advice: func() string { return "set start_after again, with the VM that you mean" },
			})
		}
	}
}

func useUUID(namesakes []*vm) string {
	var choices []string
	for _, v := range namesakes {
		choices = append(choices, fmt.Sprintf("%s on %s", v.ID, v.Host))
	}
	return "use one of their UUIDs: " + plain.ListAtMost(choices, 5)
}

func (c *checker) checkCycle(v *vm) {
	if c.cycles == nil {
		c.cycles = c.findCycles()
	}
	if p, inCycle := c.cycles[v.ID]; inCycle {
		c.add(p)
	}
}

// findCycles returns a problem for each VM of a cycle. Only VMs that wait can be in one.
func (st *Site) findCycles() map[haven.VMID]Problem {
	var waiting []vmrestart.WaveVM
	for i := range st.vms {
		v := &st.vms[i]
		w := vmrestart.WaveVM{ID: v.ID, Name: string(v.ID)}
		for _, after := range v.startAfter() {
			if found := st.awaited(after.VM); len(found) == 1 && len(found[0].startAfter()) > 0 {
				w.After = append(w.After, haven.StartAfter{VM: string(found[0].ID)})
			}
		}
		if len(w.After) > 0 {
			waiting = append(waiting, w)
		}
	}
	all := map[haven.VMID]Problem{}
	for _, found := range vmrestart.CheckStartAfter(waiting) {
		var cycle []*vm
		for _, id := range found.Circle {
			cycle = append(cycle, &st.vms[st.byID[haven.VMID(id)]])
		}
		text := "each waits for the next: " + plain.JoinAtMost(titles(cycle), 10)
		for i := 0; i+1 < len(cycle); i++ {
			all[cycle[i].ID] = Problem{vm: cycle[i], Field: "start_after", Text: text, isMistake: true, isRepeat: i > 0}
		}
	}
	return all
}

// checkNamesakes finds a VM without rules that may have been meant to replace v, as after a restore beside the original.
func (c *checker) checkNamesakes(v *vm) {
	if !v.hasOverride() {
		return
	}
	lacksRules := func(other *vm) bool { return other.exists && !other.hasOverride() }
	switch former := v.override.FormerName; {
	case slices.ContainsFunc(c.find(v.Name), lacksRules):
		c.add(Problem{vm: v, Field: fieldName, Text: "another VM has the same name and no rules; it gets these once this one is deleted"})
	case slices.ContainsFunc(c.find(former), lacksRules):
		c.add(Problem{vm: v, Field: fieldName, Text: fmt.Sprintf("it has the rules from when it was called %s, and the new %[1]s has none", former)})
	}
}

// ProblemsOf describes the problems of one VM.
func (st *Site) ProblemsOf(id haven.VMID) (all []string) {
	i, known := st.byID[id]
	if !known {
		return nil
	}
	for _, p := range st.problemsOf([]*vm{&st.vms[i]}) {
		all = append(all, p.String())
	}
	return all
}

// Warnings describes at most limit problems of the site, the mistakes first, and counts the rest. A last line names the
// VMs that have rules and do not exist.
func (st *Site) Warnings(limit int) (all []string) {
	var mistakes, others []Problem
	for _, p := range st.problemsOf(st.sorted(hasRules)) {
		switch {
		case p.isRepeat:
		case p.isMistake:
			mistakes = append(mistakes, p)
		default:
			others = append(others, p)
		}
	}
	problems := slices.Concat(mistakes, others)
	for _, p := range problems[:min(limit, len(problems))] {
		all = append(all, p.vm.title()+": "+p.String())
	}
	if more := len(problems) - limit; more > 0 {
		all = append(all, plain.Count(more, "more problem")+"; 'haven rules' lists all")
	}
	if absent := titles(st.sorted(func(v *vm) bool { return !v.exists && v.hasOverride() })); len(absent) > 0 {
		all = append(all, fmt.Sprintf("there are rules for %s that no host reports: %s", plain.Count(len(absent), "VM"), plain.ListAtMost(absent, 5)))
	}
	return all
}

// hasRules reports whether anything but defaults may apply to a VM.
func hasRules(v *vm) bool {
	isInvalid := v.record != nil && v.record.Facts.PolicyError != ""
	return v.hasOverride() || v.hasOwnPolicy() || isInvalid
}

// Mistakes returns the problems that setting some fields of a VM's policy would add.
func (st *Site) Mistakes(id haven.VMID, set haven.Policy) []Problem {
	i, known := st.byID[id]
	namesOthers := len(set.AllowedHosts)+len(set.PreferredHosts)+len(set.Groups)+len(set.StartAfter) > 0
	if !known || !namesOthers {
		return nil
	}
	next := *st
	next.vms = slices.Clone(st.vms)
	changed := &next.vms[i]
	changed.override.Policy = changed.override.Policy.With(set)
	return newMistakes(st.problemsOf([]*vm{&st.vms[i]}), next.problemsOf([]*vm{changed}))
}

// newMistakes leaves out the mistakes that were there before. They were forced, or came with time, and must not stand
// in the way of other changes.
func newMistakes(before, after []Problem) []Problem {
	known := map[subject]bool{}
	for _, p := range before {
		known[p.subject()] = known[p.subject()] || p.isMistake
	}
	return slices.DeleteFunc(after, func(p Problem) bool { return !p.isMistake || known[p.subject()] })
}
