package haven

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Policy holds the high-availability settings of one VM. A zero field is unset, and inherits its value
// as MergePolicies describes. An empty but non-nil list is set, and so overrides a list from a source
// of lower precedence.
type Policy struct {
	Priority Priority `json:"priority,omitempty"`
	// AllowedHosts are the only hosts on which the VM may run. An empty list allows all.
	AllowedHosts []HostID `json:"allowed_hosts,omitzero"`
	// PreferredHosts are tried before other hosts. Their order does not matter.
	PreferredHosts []HostID     `json:"preferred_hosts,omitzero"`
	Groups         []Group      `json:"groups,omitzero"`
	StartAfter     []StartAfter `json:"start_after,omitzero"`
	// RestartsInPlace is how many times per hour a failed VM is restarted on the same host before another
	// host is tried, from 0 to 100.
	RestartsInPlace *int              `json:"restarts_in_place,omitzero"`
	StorageLost     StorageLostPolicy `json:"storage_lost,omitempty"`
	Isolation       IsolationPolicy   `json:"isolation,omitempty"`
	IOError         IOErrorPolicy     `json:"io_error,omitempty"`
	Heartbeat       HeartbeatPolicy   `json:"heartbeat,omitempty"`
	Failback        FailbackPolicy    `json:"failback,omitempty" level:"3"`
	NetworkLost     NetworkLostPolicy `json:"network_lost,omitempty" level:"4"`
}

// Priority orders VMs that wait for a start.
type Priority string

// The priorities.
const (
	PriorityHighest Priority = "highest"
	PriorityHigh    Priority = "high"
	PriorityMedium  Priority = "medium"
	PriorityLow     Priority = "low"
	PriorityLowest  Priority = "lowest"
	PriorityOff     Priority = "off" // Haven does not start it
)

// Priorities returns all priorities in start order.
func Priorities() []Priority {
	return []Priority{PriorityHighest, PriorityHigh, PriorityMedium, PriorityLow, PriorityLowest, PriorityOff}
}

// Rank returns the index of p in Priorities. An empty priority ranks as the default, and an unknown one last.
func (p Priority) Rank() int {
	if i := slices.Index(Priorities(), cmp.Or(p, DefaultPriority)); i >= 0 {
		return i
	}
	return len(Priorities())
}

// GroupRule is the placement rule for the VMs of a group.
type GroupRule string

// The rules of groups.
const (
	KeepTogether GroupRule = "keep-together" // all on one host
	KeepApart    GroupRule = "keep-apart"    // no two on one host
)

// GroupStrength selects whether a group's rule may be broken to start a VM.
type GroupStrength string

// The strengths of rules.
const (
	GroupStrict    GroupStrength = "strict"    // the VM stays down if the rule cannot be met
	GroupPreferred GroupStrength = "preferred" // the VM starts even if the rule cannot be met
)

// Group is a VM's membership in a placement group. All members must give the same rule and strength.
type Group struct {
	Name     string        `json:"name"` // 1 to 63 of A-Z a-z 0-9 . _ -
	Rule     GroupRule     `json:"rule"`
	Strength GroupStrength `json:"strength,omitempty"` // empty: preferred
}

// StartAfter makes a VM's start wait for another VM.
type StartAfter struct {
	VM    string    `json:"vm"`              // name or UUID
	Ready Readiness `json:"ready,omitempty"` // empty: running
	// TimeoutS is the maximum wait in seconds, from 1 to 86400, counted from when the other VM may start.
	// 0 selects DefaultStartTimeoutS.
	TimeoutS int `json:"timeout_s,omitempty"`
}

// Timeout returns TimeoutS, or the default if that is 0.
func (a StartAfter) Timeout() int { return cmp.Or(a.TimeoutS, DefaultStartTimeoutS) }

// Readiness is the condition under which a VM that others wait for counts as
// ready: "running", "guest-agent", "tcp:PORT" or "delay:SECONDS".
type Readiness string

// The kinds of readiness.
const (
	ReadyRunning Readiness = "running"     // it executes
	ReadyAgent   Readiness = "guest-agent" // its guest agent answers
	ReadyTCP     Readiness = "tcp"         // a TCP port accepts connections; followed by ":" and the port
	ReadyDelay   Readiness = "delay"       // it has run for a while; followed by ":" and seconds
)

// ReadinessKinds lists the kinds of readiness.
func ReadinessKinds() []Readiness {
	return []Readiness{ReadyRunning, ReadyAgent, ReadyTCP, ReadyDelay}
}

// Parse splits the condition into its kind and its number: the port for ReadyTCP, the seconds for
// ReadyDelay, and otherwise 0. An empty condition means ReadyRunning.
func (r Readiness) Parse() (kind Readiness, n int, err error) {
	name, number, has := strings.Cut(string(cmp.Or(r, ReadyRunning)), ":")
	limit := map[Readiness]int{ReadyTCP: 65535, ReadyDelay: maxDelayS}[Readiness(name)]
	n, bad := strconv.Atoi(number)
	switch kind = Readiness(name); {
	case !slices.Contains(ReadinessKinds(), kind) || (!has && limit > 0):
		return "", 0, fmt.Errorf("%q is not one of running, guest-agent, tcp:PORT, delay:SECONDS", string(r))
	case limit == 0 && has:
		return "", 0, fmt.Errorf("%q: %s takes no number", string(r), kind)
	case limit > 0 && (bad != nil || n < 1 || n > limit || strconv.Itoa(n) != number):
		return "", 0, fmt.Errorf("%q: %s takes a number from 1 to %d", string(r), kind, limit)
	}
	return kind, n, nil
}

// StorageLostPolicy selects what happens to a VM whose host has lost its storage.
type StorageLostPolicy string

// The responses to lost storage. If none is set, the host's configuration applies.
const (
	StorageLostReport  StorageLostPolicy = "report"
	StorageLostRestart StorageLostPolicy = "restart-elsewhere"
)

// IsolationPolicy selects what an isolated host does with a VM.
type IsolationPolicy string

// The responses to isolation. If none is set, the host's configuration applies.
const (
	IsolationLeave    IsolationPolicy = "leave"
	IsolationShutdown IsolationPolicy = "shutdown"
	IsolationPowerOff IsolationPolicy = "power-off"
)

// IOErrorPolicy selects what happens to a VM that is paused after an I/O error.
type IOErrorPolicy string

// The responses to such a pause.
const (
	IOErrorReport  IOErrorPolicy = "report"  // only report it
	IOErrorResume  IOErrorPolicy = "resume"  // resume the VM when its storage is back
	IOErrorRestart IOErrorPolicy = "restart" // restart the VM elsewhere, once it is confirmed stopped
)

// HeartbeatPolicy selects what happens to a VM whose guest hangs.
type HeartbeatPolicy string

// The responses to a hung guest.
const (
	HeartbeatOff     HeartbeatPolicy = "off"     // do nothing
	HeartbeatReset   HeartbeatPolicy = "reset"   // reset the VM, as a reset button would
	HeartbeatRestart HeartbeatPolicy = "restart" // stop the VM, and start it again once it is confirmed stopped
)

// FailbackPolicy selects whether a VM that a host failure displaced migrates back.
type FailbackPolicy string

// The failback policies. Without one, the cluster's configuration decides.
const (
	FailbackOn  FailbackPolicy = "on"
	FailbackOff FailbackPolicy = "off"
)

// The defaults for fields that no source sets.
const (
	DefaultPriority        = PriorityMedium
	DefaultRestartsInPlace = 3
	DefaultStartTimeoutS   = 600 // as long as vSphere HA waits for a dependency
	DefaultIOError         = IOErrorReport
	DefaultHeartbeat       = HeartbeatOff
	DefaultGroupStrength   = GroupPreferred
)

// The limits of a policy.
const (
	MaxPolicyHosts      = 256
	MaxPolicyGroups     = 32
	MaxPolicyStartAfter = 64

	maxRestartsInPlace = 100
	maxStartTimeoutS   = 24 * 60 * 60
	maxDelayS          = 60 * 60
	maxVMName          = 255
)

var groupPattern = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// PolicyError is an invalid value in a policy.
type PolicyError struct {
	Path string // in JSON, such as start_after[0].ready
	Err  error
}

func (e PolicyError) Error() string { return e.Path + ": " + e.Err.Error() }
func (e PolicyError) Unwrap() error { return e.Err }

// Field returns the field of the policy with which Path begins.
func (e PolicyError) Field() string {
	field, _, _ := strings.Cut(e.Path, "[")
	return field
}

// Validate returns the result of Errors, joined.
func (p Policy) Validate() error {
	var errs []error
	for _, e := range p.Errors() {
		errs = append(errs, e)
	}
	return errors.Join(errs...)
}

// Errors returns all errors in the policy.
func (p Policy) Errors() (errs []PolicyError) {
	report := func(path, format string, args ...any) {
		errs = append(errs, PolicyError{path, fmt.Errorf(format, args...)})
	}
	checkEnum(report, "priority", p.Priority, Priorities()...)
	checkEnum(report, "storage_lost", p.StorageLost, StorageLostReport, StorageLostRestart)
	checkEnum(report, "isolation", p.Isolation, IsolationLeave, IsolationShutdown, IsolationPowerOff)
	checkEnum(report, "io_error", p.IOError, IOErrorReport, IOErrorResume, IOErrorRestart)
	checkEnum(report, "heartbeat", p.Heartbeat, HeartbeatOff, HeartbeatReset, HeartbeatRestart)
	checkEnum(report, "failback", p.Failback, FailbackOn, FailbackOff)
	checkEnum(report, "network_lost", p.NetworkLost, NetworkLostReport, NetworkLostMigrate, NetworkLostIgnore)
	if n := p.RestartsInPlace; n != nil && (*n < 0 || *n > maxRestartsInPlace) {
		report("restarts_in_place", "%d is not from 0 to %d", *n, maxRestartsInPlace)
	}
	checkHosts(report, "allowed_hosts", p.AllowedHosts)
	checkHosts(report, "preferred_hosts", p.PreferredHosts)
	for i, h := range p.PreferredHosts {
		if len(p.AllowedHosts) > 0 && !slices.Contains(p.AllowedHosts, h) {
			report(fmt.Sprintf("preferred_hosts[%d]", i), "%s is not among the allowed hosts", h)
		}
	}
	p.checkGroups(report)
	p.checkStartAfter(report)
	return errs
}

// policyField is one field of a policy.
type policyField struct {
	name     string // in JSON
	isSet    bool
	copyFrom func(from Policy)
}

// fields returns accessors for all fields of p, in declaration order.
func (p *Policy) fields() []policyField {
	return []policyField{
		{"priority", p.Priority != "", func(o Policy) { p.Priority = o.Priority }},
		{"allowed_hosts", p.AllowedHosts != nil, func(o Policy) { p.AllowedHosts = o.AllowedHosts }},
		{"preferred_hosts", p.PreferredHosts != nil, func(o Policy) { p.PreferredHosts = o.PreferredHosts }},
		{"groups", p.Groups != nil, func(o Policy) { p.Groups = o.Groups }},
		{"start_after", p.StartAfter != nil, func(o Policy) { p.StartAfter = o.StartAfter }},
		{"restarts_in_place", p.RestartsInPlace != nil, func(o Policy) { p.RestartsInPlace = o.RestartsInPlace }},
		{"storage_lost", p.StorageLost != "", func(o Policy) { p.StorageLost = o.StorageLost }},
		{"isolation", p.Isolation != "", func(o Policy) { p.Isolation = o.Isolation }},
		{"io_error", p.IOError != "", func(o Policy) { p.IOError = o.IOError }},
		{"heartbeat", p.Heartbeat != "", func(o Policy) { p.Heartbeat = o.Heartbeat }},
		{"failback", p.Failback != "", func(o Policy) { p.Failback = o.Failback }},
		{"network_lost", p.NetworkLost != "", func(o Policy) { p.NetworkLost = o.NetworkLost }},
	}
}

// PolicyFields lists the names of a policy's fields, as in JSON.
func PolicyFields() []string {
	var names []string
	for _, f := range new(Policy).fields() {
		names = append(names, f.name)
	}
	return names
}

// With returns p overridden by the fields that are set in o.
func (p Policy) With(o Policy) Policy {
	mine := p.fields()
	for i, f := range o.fields() {
		if f.isSet {
			mine[i].copyFrom(o)
		}
	}
	return p
}

// Without returns p with the named fields unset.
func (p Policy) Without(names ...string) (Policy, error) {
	mine := p.fields()
	for _, name := range names {
		i := slices.IndexFunc(mine, func(f policyField) bool { return f.name == name })
		if i < 0 {
			return Policy{}, fmt.Errorf("%q is not one of %s", name, strings.Join(PolicyFields(), ", "))
		}
		mine[i].copyFrom(Policy{})
	}
	return p, nil
}

type reportFunc func(field, format string, args ...any)

func checkEnum[T ~string](report reportFunc, field string, got T, known ...T) {
	if got == "" || slices.Contains(known, got) {
		return
	}
	names := make([]string, len(known))
	for i, k := range known {
		names[i] = string(k)
	}
	report(field, "%q is not one of %s", string(got), strings.Join(names, ", "))
}

func checkHosts(report reportFunc, field string, hosts []HostID) {
	if len(hosts) > MaxPolicyHosts {
		report(field, "%d hosts, at most %d are taken", len(hosts), MaxPolicyHosts)
		return
	}
	for i, h := range hosts {
		at := fmt.Sprintf("%s[%d]", field, i)
		if _, err := ParseHostID(string(h)); err != nil {
			report(at, "%w", err)
		} else if slices.Contains(hosts[:i], h) {
			report(at, "%s is named twice", h)
		}
	}
}

func (p Policy) checkGroups(report reportFunc) {
	if len(p.Groups) > MaxPolicyGroups {
		report("groups", "%d groups, at most %d are taken", len(p.Groups), MaxPolicyGroups)
		return
	}
	for i, g := range p.Groups {
		at := fmt.Sprintf("groups[%d]", i)
		if len(g.Name) > 63 || !groupPattern.MatchString(g.Name) {
			report(at+".name", "%q: want 1 to 63 of A-Z, a-z, 0-9, '.', '_' and '-'", g.Name)
		} else if slices.ContainsFunc(p.Groups[:i], func(o Group) bool { return o.Name == g.Name }) {
			report(at+".name", "%s is named twice", g.Name)
		}
		if g.Rule == "" {
			report(at+".rule", "is missing: %s or %s", KeepTogether, KeepApart)
		}
		checkEnum(report, at+".rule", g.Rule, KeepTogether, KeepApart)
		checkEnum(report, at+".strength", g.Strength, GroupStrict, GroupPreferred)
	}
}

func (p Policy) checkStartAfter(report reportFunc) {
	if len(p.StartAfter) > MaxPolicyStartAfter {
		report("start_after", "%d VMs, at most %d are taken", len(p.StartAfter), MaxPolicyStartAfter)
		return
	}
	for i, a := range p.StartAfter {
		at := fmt.Sprintf("start_after[%d]", i)
		if problem := vmNameProblem(a.VM); problem != "" {
			report(at+".vm", "%q %s", a.VM, problem)
		} else if slices.ContainsFunc(p.StartAfter[:i], func(o StartAfter) bool { return o.VM == a.VM }) {
			report(at+".vm", "%s is named twice", a.VM)
		}
		kind, n, err := a.Ready.Parse()
		if err != nil {
			report(at+".ready", "%w", err)
		}
		if a.TimeoutS < 0 || a.TimeoutS > maxStartTimeoutS {
			report(at+".timeout_s", "%d is not from 1 to %d", a.TimeoutS, maxStartTimeoutS)
		} else if kind == ReadyDelay && n > a.Timeout() {
			report(at+".timeout_s", "%d s are over before the delay of %d s is", a.Timeout(), n)
		}
	}
}

// vmNameProblem returns why s is not a valid VM name or UUID, or "" if it is valid.
func vmNameProblem(s string) string {
	switch {
	case s == "":
		return "is empty"
	case len(s) > maxVMName:
		return fmt.Sprintf("is longer than %d bytes", maxVMName)
	case !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl):
		return "has characters that no VM name has"
	case strings.TrimSpace(s) != s:
		return "begins or ends with a blank"
	}
	return ""
}

// PolicySource is where a value of a VM's policy comes from.
type PolicySource string

// The sources of a policy, in ascending order of precedence.
const (
	PolicyDefault  PolicySource = "default"
	PolicyMetadata PolicySource = "metadata" // the haven element in the VM's definition
	PolicyLedger   PolicySource = "ledger"   // what an operator set through Haven
	PolicyObstacle PolicySource = "obstacle" // an Obstacle ties the VM to its host, regardless of other sources
)

// EffectivePolicy is a VM's merged policy, with the source of each field.
type EffectivePolicy struct {
	Policy
	// From maps each field's JSON name to its source.
	From map[string]PolicySource `json:"from"`
}

// MergePolicies takes each field from the ledger if it is set there, or else from the metadata, or
// else from the defaults. Lists are replaced, not combined. A preferred host that the other source
// does not allow is dropped instead of invalidating the policy. The result shares no memory with the
// arguments.
//
// Isolation, StorageLost, Failback and NetworkLost stay empty by default, which means that the
// cluster's configuration applies.
func MergePolicies(metadata, ledger Policy) EffectivePolicy {
	from := make(map[string]PolicySource, 10)
	return EffectivePolicy{merge(metadata, ledger, func(field string, src PolicySource) { from[field] = src }), from}
}

// MergedPolicy is a cheaper [MergePolicies] that does not record the sources, for callers that process
// thousands of VMs.
func MergedPolicy(metadata, ledger Policy) Policy {
	return merge(metadata, ledger, func(string, PolicySource) {})
}

func merge(metadata, ledger Policy, note func(field string, src PolicySource)) (e Policy) {
	from := func(field string, inLedger, inMetadata bool) Policy {
		switch {
		case inLedger:
			note(field, PolicyLedger)
			return ledger
		case inMetadata:
			note(field, PolicyMetadata)
			return metadata
		}
		note(field, PolicyDefault)
		return Policy{}
	}
	m, l := &metadata, &ledger
	e.Priority = cmp.Or(from("priority", l.Priority != "", m.Priority != "").Priority, DefaultPriority)
	e.AllowedHosts = slices.Clone(from("allowed_hosts", l.AllowedHosts != nil, m.AllowedHosts != nil).AllowedHosts)
	e.PreferredHosts = slices.Clone(from("preferred_hosts", l.PreferredHosts != nil, m.PreferredHosts != nil).PreferredHosts)
	e.Groups = slices.Clone(from("groups", l.Groups != nil, m.Groups != nil).Groups)
	e.StartAfter = slices.Clone(from("start_after", l.StartAfter != nil, m.StartAfter != nil).StartAfter)
	restarts := DefaultRestartsInPlace
	if n := from("restarts_in_place", l.RestartsInPlace != nil, m.RestartsInPlace != nil).RestartsInPlace; n != nil {
		restarts = *n
	}
	e.RestartsInPlace = &restarts
	e.StorageLost = from("storage_lost", l.StorageLost != "", m.StorageLost != "").StorageLost
	e.Isolation = from("isolation", l.Isolation != "", m.Isolation != "").Isolation
	e.IOError = cmp.Or(from("io_error", l.IOError != "", m.IOError != "").IOError, DefaultIOError)
	e.Heartbeat = cmp.Or(from("heartbeat", l.Heartbeat != "", m.Heartbeat != "").Heartbeat, DefaultHeartbeat)
	e.Failback = from("failback", l.Failback != "", m.Failback != "").Failback
	e.NetworkLost = from("network_lost", l.NetworkLost != "", m.NetworkLost != "").NetworkLost
	if len(e.AllowedHosts) > 0 {
		e.PreferredHosts = slices.DeleteFunc(e.PreferredHosts, func(h HostID) bool { return !slices.Contains(e.AllowedHosts, h) })
	}
	for i := range e.Groups {
		e.Groups[i].Strength = cmp.Or(e.Groups[i].Strength, DefaultGroupStrength)
	}
	for i := range e.StartAfter {
		e.StartAfter[i].Ready = cmp.Or(e.StartAfter[i].Ready, ReadyRunning)
		e.StartAfter[i].TimeoutS = e.StartAfter[i].Timeout()
	}
	return e
}
