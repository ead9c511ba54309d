package rules

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// fieldProtect is the field that holds an override of a VM's protection.
const fieldProtect = "protect"

// maxWarnings is how many problems a plan describes.
const maxWarnings = 20

// Plan is what makes a site match a file.
type Plan struct {
	// Base and Overrides make a ledger.ReplaceOverrides. Overrides is empty if nothing differs.
	Base      string
	Overrides []ledger.NewOverride
	Changes   []client.RuleChange
	Warnings  []string
	// Had counts the fields that are set for existing and future VMs, and Removes those of them that the file lacks.
	Had, Removes int
	// Unprotects is set if the file turns a VM's protection off, or leaves it to the configuration.
	Unprotects bool
}

// ErrForceable is wrapped by the error of a file that would be accepted with force.
var ErrForceable = errors.New("all of these mistakes can be forced")

type forceableError struct{ error }

func (e forceableError) Unwrap() []error { return []error{e.error, ErrForceable} }

// planner reads a file into a copy of the site.
type planner struct {
	file *config.Rules
	now  *Site
	next *Site
	// entries and memberships say where the file sets the rules of each VM.
	entries     map[haven.VMID]*config.VMRules
	memberships map[subject]config.Place
	// forceable are the mistakes that only count without force.
	forceable []mistake
}

type mistake struct {
	place  config.Place
	text   string
	advice func() string
}

// Plan compares the site with a file. Its error has all mistakes of the file, with their lines. force accepts names that
// the site does not know, and rules that contradict each other.
func (st *Site) Plan(file *config.Rules, force bool) (Plan, error) {
	p := &planner{
		file: file, now: st, next: st.withoutOverrides(),
		entries: map[haven.VMID]*config.VMRules{}, memberships: map[subject]config.Place{},
	}
	for i := range file.VMs {
		p.readEntry(&file.VMs[i])
	}
	for _, g := range file.Groups {
		for _, m := range g.Members {
			p.readMember(g.Group, m)
		}
	}
	p.findMistakes()
	onlyForceable := file.Err() == nil
	for i, m := range p.forceable {
		switch {
		case force:
		case i < maxAdvice:
			file.Reject(m.place, m.text, m.advice())
		default:
			file.Reject(m.place, m.text, "")
		}
	}
	switch err := file.Err(); {
	case err == nil:
		return p.compare(), nil
	case onlyForceable:
		return Plan{}, forceableError{err}
	default:
		return Plan{}, err
	}
}

// withoutOverrides returns a copy in which no VM has rules. The VMs keep their indexes, and what find needs.
func (st *Site) withoutOverrides() *Site {
	next := &Site{s: st.s, vms: slices.Clone(st.vms), byID: maps.Clone(st.byID), byName: maps.Clone(st.byName)}
	for i := range next.vms {
		old := &st.vms[i].override
		next.vms[i].override = ledger.Override{At: old.At, FormerName: old.FormerName, FormerlyAwaited: old.FormerlyAwaited}
	}
	return next
}

// resolve returns the VM that the file means by a name, or nil. It adds one that the site does not know.
func (p *planner) resolve(name string, place config.Place) *vm {
	found := p.now.find(name)
	switch {
	case len(found) == 1:
		return &p.next.vms[p.now.byID[found[0].ID]]
	case len(found) > 1:
		p.file.Reject(place, fmt.Sprintf("%d VMs have the name %s", len(found), name), useUUID(found))
		return nil
	}
	if errs := (haven.Policy{StartAfter: []haven.StartAfter{{VM: name}}}).Errors(); len(errs) > 0 {
		p.file.Reject(place, errs[0].Err.Error(), "")
		return nil
	}
	advice := func() string { return didYouMean(name, p.now.names(), "define it first, or remove it from the file") }
	p.forceable = append(p.forceable, mistake{place, fmt.Sprintf("there is no VM %q", name), advice})
	if id, err := haven.ParseVMID(name); err == nil {
		return p.next.add(vm{ID: id})
	}
	return p.next.add(vm{ID: ledger.PlaceholderID(name), Name: name})
}

func (p *planner) readEntry(entry *config.VMRules) {
	v := p.resolve(entry.Name, entry.Place)
	if v == nil {
		return
	}
	if first := p.entries[v.ID]; first != nil {
		p.file.Reject(entry.Place, "is the same VM as "+first.Name, "keep one of the two")
		return
	}
	p.entries[v.ID] = entry
	v.override.Protect, v.override.Policy = entry.Protect, entry.Policy
	v.override.Policy.Groups = slices.Clone(entry.Policy.Groups)
	if v.Manager != "" && entry.Protect != nil && *entry.Protect {
		text := fmt.Sprintf("%s belongs to %s: if Haven restarted it too, it could run twice", v.title(), v.Manager.Title())
		p.file.Reject(entry.PlaceOf(fieldProtect, ""), text, "remove this line")
	}
}

func (p *planner) readMember(g haven.Group, m config.Member) {
	v := p.resolve(m.Name, m.Place)
	if v == nil {
		return
	}
	groups := &v.override.Policy.Groups
	switch {
	case slices.ContainsFunc(*groups, func(other haven.Group) bool { return other.Name == g.Name }):
		p.file.Reject(m.Place, m.Name+" is in this group twice", "keep one of the two")
	case len(*groups) >= haven.MaxPolicyGroups:
		p.file.Reject(m.Place, fmt.Sprintf("%s is in more than %d groups", m.Name, haven.MaxPolicyGroups), "remove it from some")
	default:
		*groups = append(*groups, g)
		p.memberships[subject{v.ID, "groups", g.Name}] = m.Place
	}
}

// findMistakes adds the problems that the file causes. Those in a VM's definition have no line, and stay warnings.
func (p *planner) findMistakes() {
	before := p.now.problemsOf(p.now.sorted(hasRules))
	for _, problem := range newMistakes(before, p.next.problemsOf(p.next.sorted(hasRules))) {
		place, inFile := p.memberships[problem.subject()]
		if entry := p.entries[problem.vm.ID]; !inFile && entry != nil {
			place = entry.PlaceOf(problem.Field, problem.named)
			inFile = place != entry.Place
		}
		if inFile && !problem.isRepeat {
			p.forceable = append(p.forceable, mistake{place, problem.Text, problem.Advice})
		}
	}
}

// fieldsOf returns the values of a VM's override, by field.
func (st *Site) fieldsOf(v *vm) map[string]string {
	fields := textsByField(st.essential(v))
	if protect := v.override.Protect; protect != nil {
		fields[fieldProtect] = yesNo(*protect)
	}
	return fields
}

func textsByField(p haven.Policy) map[string]string {
	fields := map[string]string{}
	for _, value := range config.PolicyValues(p) {
		fields[value.Field] = value.String()
	}
	return fields
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

func allFields() []string { return append(haven.PolicyFields(), fieldProtect) }

// isFuture reports whether v stands for a VM that a forced file has named, and that has not arrived yet.
func (st *Site) isFuture(v *vm) bool {
	return v.ID == ledger.PlaceholderID(v.Name) && st.label(v) == v.Name
}

func (p *planner) compare() Plan {
	plan, fields := Plan{Base: p.now.s.OverridesDigest(), Changes: []client.RuleChange{}}, allFields()
	for _, v := range p.next.sorted(everyVM) {
		var from map[string]string
		counts := false
		if i, known := p.now.byID[v.ID]; known {
			from = p.now.fieldsOf(&p.now.vms[i])
			counts = v.exists || p.now.isFuture(&p.now.vms[i])
		}
		to := p.next.fieldsOf(v)
		if counts {
			plan.Had += len(from)
		}
		if maps.Equal(from, to) {
			continue
		}
		v.override.FormerName, v.override.FormerlyAwaited = "", nil
		plan.Overrides = append(plan.Overrides, ledger.NewOverride{VM: v.ID, Name: v.Name, Protect: v.override.Protect, Policy: v.override.Policy})
		defined := textsByField(v.defined())
		for _, field := range fields {
			if from[field] == to[field] {
				continue
			}
			plan.Changes = append(plan.Changes, client.RuleChange{
				VM: v.ID, Name: v.title(), Field: field, From: from[field], To: to[field], Defined: defined[field],
			})
			if counts && to[field] == "" {
				plan.Removes++
			}
			if v.isProtected() && field == fieldProtect && to[field] != yesNo(true) {
				plan.Unprotects = true
			}
		}
	}
	plan.Warnings = p.next.Warnings(maxWarnings)
	return plan
}
