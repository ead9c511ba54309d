package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// outcome says whether a rule holds.
type outcome struct {
	state client.RuleState
	why   string
}

func holds() outcome            { return outcome{state: client.RuleHolds} }
func idle(why string) outcome   { return outcome{client.RuleIdle, why} }
func broken(why string) outcome { return outcome{client.RuleBroken, why} }

// lister builds the list of rules.
type lister struct {
	*Site
	// problems has the text of a problem for each subject that has one.
	problems map[subject]string
	failing  []recovery.FailingWait
	rules    []client.Rule
}

// List returns every rule with its source and state, sorted by field and name. failing are the start_after conditions
// that have failed their trials.
func (st *Site) List(failing []recovery.FailingWait) []client.Rule {
	l := &lister{Site: st, problems: map[subject]string{}, failing: failing, rules: []client.Rule{}}
	vms := st.sorted(hasRules)
	for i, p := range st.problemsOf(vms) {
		l.problems[p.subject()] = p.Text
		if i < maxAdvice {
			l.problems[p.subject()] = withAdvice(p.Text, p.Advice())
		}
	}
	for _, v := range vms {
		l.addVM(v)
	}
	groups := st.groupsOf((*vm).groups)
	for _, name := range slices.SortedFunc(maps.Keys(groups), natural.Compare) {
		l.addGroup(name, groups[name])
	}
	order := allFields()
	slices.SortStableFunc(l.rules, func(a, b client.Rule) int {
		return cmp.Compare(slices.Index(order, a.Field), slices.Index(order, b.Field))
	})
	return l.rules
}

func nameOf(v *vm) client.VMName { return client.VMName{VM: v.ID, Name: v.title(), Owner: v.Host} }

func (l *lister) add(v *vm, field, value string, source haven.PolicySource, o outcome) {
	l.rules = append(l.rules, client.Rule{
		Field: field, VMs: []client.VMName{nameOf(v)}, Value: value, Sources: []haven.PolicySource{source}, State: o.state, Why: o.why,
	})
}

// addVM adds the rules of a VM, apart from its groups.
func (l *lister) addVM(v *vm) {
	if text := l.problems[subject{v.ID, fieldDefinition, ""}]; text != "" {
		l.add(v, fieldDefinition, "", haven.PolicyMetadata, broken(text))
	}
	if text := l.problems[subject{v.ID, fieldName, ""}]; text != "" {
		l.add(v, fieldName, "", haven.PolicyLedger, broken(text))
	}
	own := l.essential(v)
	overridden, policy := textsByField(own), l.normalized(v.defined()).With(own)
	for _, value := range config.PolicyValues(policy) {
		source := haven.PolicyMetadata
		if overridden[value.Field] != "" {
			source = haven.PolicyLedger
		}
		switch {
		case value.Field == "groups" && len(policy.Groups) > 0:
		case value.Field == "start_after" && len(policy.StartAfter) > 0:
			for _, after := range v.startAfter() {
				text := config.StartAfterText(l.normalized(haven.Policy{StartAfter: []haven.StartAfter{after}}).StartAfter[0])
				l.add(v, value.Field, text, source, l.waitOutcome(v, after))
			}
		case value.Field == "allowed_hosts", value.Field == "preferred_hosts":
			l.add(v, value.Field, value.String(), source, l.hostsOutcome(v, value))
		default:
			l.add(v, value.Field, value.String(), source, l.vmOutcome(v))
		}
	}
	if protect := v.override.Protect; protect != nil {
		o := l.vmOutcome(v)
		if v.exists && !*protect {
			o = holds()
		}
		l.add(v, fieldProtect, yesNo(*protect), haven.PolicyLedger, o)
	}
}

// vmOutcome is the outcome of a rule that has nothing wrong with it.
func (l *lister) vmOutcome(v *vm) outcome {
	switch {
	case !v.exists:
		return broken("no host reports " + v.title())
	case !v.isProtected():
		return idle("it is not protected")
	}
	return holds()
}

func (l *lister) runs(v *vm) bool {
	h := l.s.Hosts[v.Host]
	return v.record != nil && v.record.Runs() && h != nil && !h.ConfirmedOff()
}

func (l *lister) hostsOutcome(v *vm, hosts config.PolicyValue) outcome {
	for _, host := range hosts.Items {
		if text := l.problems[subject{v.ID, hosts.Field, host}]; text != "" {
			return broken(text)
		}
	}
	switch {
	case l.runs(v) && len(hosts.Items) > 0 && !slices.Contains(hosts.Items, string(v.Host)):
		return broken("it runs on " + string(v.Host))
	case v.isProtected() && !l.runs(v):
		return idle("it does not run")
	}
	return l.vmOutcome(v)
}

func (l *lister) waitOutcome(v *vm, after haven.StartAfter) outcome {
	if text := cmp.Or(l.problems[subject{v.ID, "start_after", after.VM}], l.problems[subject{v.ID, "start_after", ""}]); text != "" {
		return broken(text)
	}
	if !v.isProtected() {
		return l.vmOutcome(v)
	}
	awaited := l.awaited(after.VM)[0] // Without a problem, it is one VM, and protected.
	if i := slices.IndexFunc(l.failing, func(w recovery.FailingWait) bool { return w.VM == v.ID && w.On == awaited.ID }); i >= 0 {
		return broken("it " + l.failing[i].Consequence())
	}
	if awaited.record.IsStopped() {
		return idle(awaited.title() + " is stopped, so nothing waits for it")
	}
	return holds()
}

func (l *lister) addGroup(name string, members []member) {
	group, o := prevailing(members).group, holds()
	rule := client.Rule{Field: "groups", Group: name, Value: config.GroupRuleText(group)}
	var running, absent []*vm
	problem, protected := "", 0
	for _, m := range members {
		rule.VMs = append(rule.VMs, nameOf(m.vm))
		source := haven.PolicyMetadata
		if m.override.Policy.Groups != nil {
			source = haven.PolicyLedger
		}
		if !slices.Contains(rule.Sources, source) {
			rule.Sources = append(rule.Sources, source)
		}
		if problem == "" || m.group != group { // The advice for a member that differs leads to the common rule.
			problem = l.problems[subject{m.ID, "groups", name}]
		}
		if !m.exists {
			absent = append(absent, m.vm)
		}
		if l.runs(m.vm) {
			running = append(running, m.vm)
		}
		if l.runs(m.vm) && m.isProtected() {
			protected++
		}
	}
	switch violation := violationOf(group.Rule, running); {
	case len(absent) > 0:
		o = broken("no host reports " + plain.JoinAtMost(titles(absent), 5))
	case problem != "" || violation != "":
		o = broken(cmp.Or(problem, violation))
	case protected < 2:
		o = idle("fewer than two of its members run and are protected")
	}
	slices.Sort(rule.Sources)
	rule.State, rule.Why = o.state, o.why
	l.rules = append(l.rules, rule)
}

// violationOf describes how the running members of a group break its rule, or returns "".
func violationOf(rule haven.GroupRule, running []*vm) string {
	byHost := map[haven.HostID][]*vm{}
	for _, v := range running {
		byHost[v.Host] = append(byHost[v.Host], v)
	}
	hosts := slices.Sorted(maps.Keys(byHost))
	if rule == haven.KeepTogether {
		if len(hosts) > 1 {
			return "its members run on " + plain.JoinAtMost(hosts, 5)
		}
		return ""
	}
	for _, host := range hosts {
		if len(byHost[host]) > 1 {
			return fmt.Sprintf("%s run on %s", plain.JoinAtMost(titles(byHost[host]), 5), host)
		}
	}
	return ""
}
