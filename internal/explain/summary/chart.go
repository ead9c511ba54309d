package summary

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// An incident's chart has rows, called lanes, which are divided into spans of time.
// These are the states of a span.
const (
	up      = "up"
	down    = "down"
	busy    = "busy"
	unknown = "unknown"
)

// leadIn is how much of the time before an incident its chart shows.
const leadIn = 2 * time.Second

// lane builds one row of the chart from changes of state.
type lane struct {
	client.Lane
	from, to time.Time
	// seen is the time of a path's latest observation.
	seen time.Time
}

// set begins a span. Clocks of different masters may disagree, so a span never begins before the
// previous one or outside the chart.
func (l *lane) set(at time.Time, state, text string) {
	if at.After(l.to) {
		at = l.to
	}
	if n := len(l.Spans); n == 0 {
		at = l.from
	} else {
		last := &l.Spans[n-1]
		if last.State == state && last.Text == text {
			return
		}
		if at.Before(last.From) {
			at = last.From
		}
		last.To = at
		if !at.After(last.From) && (n == 1 || last.State == state) {
			l.Spans = l.Spans[:n-1]
		}
	}
	l.Spans = append(l.Spans, client.Span{From: at, To: l.to, State: state, Text: text})
}

// chart builds a client.Chart.
type chart struct {
	from, to time.Time
	// paths has one lane for each way of observing the host: its network, each store, its VMs' disks, its power,
	// its watchdog and its storage lease. The key is the kind of path and the name of the store, if any.
	paths map[[2]string]*lane
}

func (c *chart) lane(kind, label string) *lane {
	return &lane{Kind: kind, Label: label, from: c.from, to: c.to}
}

// Chart lays out an incident's time line. The ledger keeps evidence only with some entries, so a
// path that changed and changed back between two of them appears steady.
func (f Facts) Chart(in client.Incident) *client.Chart {
	c := &chart{from: IncidentStart(in).Add(-leadIn), to: cmp.Or(in.ClosedAt, f.Now), paths: map[[2]string]*lane{}}
	if c.to.Before(IncidentStart(in)) {
		c.to = IncidentStart(in)
	}
	h, open := f.host(in.Host), in.Step != haven.StepClosed
	for _, e := range in.Timeline {
		c.observe(e.At, e.Evidence)
	}
	if open && h.Boot == in.Boot && in.Proof == nil {
		c.observe(f.Now, h.Evidence)
	}
	c.conclude(in)
	if involvesWatchdog(in, h) {
		l := c.path("watchdog", "", "Watchdog", c.to)
		l.set(failedAt(in), busy, "Counting down")
		if in.Proof != nil {
			l.set(in.Proof.At, down, "Has reset the host")
		}
	}
	if involvesLease(in, h) {
		l := c.path("lease", "", "Storage lease", c.to)
		l.set(failedAt(in), busy, "Counting down")
		if in.Proof != nil {
			l.set(in.Proof.At, down, "Has cut the host off")
		}
	}
	out := &client.Chart{From: c.from, To: c.to, Lanes: []client.Lane{c.steps(in)}}
	order := []string{"network", "store", "disk", "power", "watchdog", "lease"}
	for _, key := range slices.SortedFunc(maps.Keys(c.paths), func(a, b [2]string) int {
		return cmp.Or(slices.Index(order, a[0])-slices.Index(order, b[0]), cmp.Compare(a[1], b[1]))
	}) {
		out.Lanes = append(out.Lanes, c.paths[key].Lane)
	}
	verdict := currentVerdict(in, h)
	for _, v := range in.VMs {
		out.Lanes = append(out.Lanes, c.vm(in, v, verdict))
	}
	return out
}

// involvesWatchdog reports whether an incident has a watchdog proof, or is waiting for one.
func involvesWatchdog(in client.Incident, h client.Host) bool {
	if in.Proof != nil {
		return in.Proof.Kind == haven.ProofWatchdog
	}
	return in.Step != haven.StepClosed && h.Watchdog != nil && h.Watchdog.State == "waiting"
}

// involvesLease reports whether an incident has a proof by a storage lease, or is waiting for one.
func involvesLease(in client.Incident, h client.Host) bool {
	if in.Proof != nil {
		return in.Proof.Kind == haven.ProofLease
	}
	return in.Step != haven.StepClosed && awaitsLease(h)
}

// conclude adds what the end of an incident says about the paths.
func (c *chart) conclude(in client.Incident) {
	off := in.Proof != nil && in.Proof.Kind == haven.ProofPowerOff
	if off {
		c.path("power", "", "Power", time.Time{}).set(in.Proof.At, down, "Off")
	}
	for _, l := range c.paths {
		switch {
		case off && l.Kind == "store": // A power-off is proved before its heartbeat counts as stopped.
			l.set(l.seen, down, "No heartbeat")
		case hostRecovered(in) && (l.Kind == "store" || l.Kind == "network"):
			l.set(c.to, up, "OK")
		}
	}
}

// path returns a path's lane. A new one begins as up if the path is known to have worked until a
// time within the chart.
func (c *chart) path(kind, store, label string, worked time.Time) *lane {
	key := [2]string{kind, store}
	if c.paths[key] == nil {
		l := c.lane(kind, label)
		if worked.After(c.from) {
			l.set(c.from, up, "OK")
		} else {
			l.set(c.from, unknown, "Not recorded")
		}
		c.paths[key] = l
	}
	return c.paths[key]
}

// reading is the strongest observation of a path in one list of evidence.
type reading struct {
	value haven.Tri
	at    time.Time
}

func (r reading) add(e haven.Evidence, now time.Time) reading {
	if at := now.Add(-e.Age); e.Value > r.value || (e.Value == r.value && at.After(r.at)) {
		return reading{e.Value, at}
	}
	return r
}

func (r reading) addToLane(l *lane, yes, no string) {
	if r.at.After(l.seen) {
		l.seen = r.at
	}
	switch r.value {
	case haven.Yes:
		l.set(r.at, up, yes)
	case haven.No:
		l.set(r.at, down, no)
	case haven.Unknown:
		l.set(r.at, unknown, "Unknown")
	}
}

// observe adds one list of evidence to the paths.
func (c *chart) observe(now time.Time, all []haven.Evidence) {
	var report, probe, disk, power reading
	stores := map[string]reading{}
	for _, e := range all {
		switch {
		case e.Kind == haven.EvidenceReport && e.Value == haven.Yes:
			report = report.add(e, now)
		case isProbe(e.Kind) && e.Age <= freshEvidence:
			probe = probe.add(e, now)
		case isHeartbeat(e.Kind):
			stores[e.Store] = stores[e.Store].add(e, now)
		case e.Kind == haven.EvidenceDisk:
			disk = disk.add(e, now)
		case e.Kind == haven.EvidencePower && now.Add(-e.Age).After(power.at):
			power = reading{e.Value, now.Add(-e.Age)}
		}
	}
	c.network(now, report, probe)
	for name, r := range stores {
		worked := r.at // A heartbeat is dated by its last change.
		if r.value == haven.Unknown {
			worked = time.Time{}
		}
		r.addToLane(c.path("store", name, "Storage "+name, worked), "OK", "No heartbeat")
	}
	if disk.value != haven.Unknown {
		disk.addToLane(c.path("disk", "", "VM disks", time.Time{}), "Being written", "No writes")
	}
	if power.at.IsZero() {
		return
	}
	begin := c.from.Add(leadIn)
	if l := c.path("power", "", "Power", time.Time{}); l.seen.IsZero() || (power.at.After(l.seen) && power.at.After(begin)) {
		power.addToLane(l, "On", "Off")
		if power.at.Before(begin) {
			l.set(begin, unknown, "No new reading")
		}
	}
}

// freshReport is the age up to which a report shows that the agent is reachable.
const freshReport = time.Second

func (c *chart) network(now time.Time, report, probe reading) {
	if report.at.IsZero() && probe.at.IsZero() {
		return
	}
	l := c.path("network", "", "Network", report.at)
	silent := cmp.Or(report.at, probe.at)
	switch {
	case !report.at.IsZero() && now.Sub(report.at) < freshReport && probe.value != haven.No:
		l.set(report.at, up, "OK")
	case probe.value == haven.Yes && len(l.Spans) == 1:
		l.set(silent, busy, "Host answers, agent is silent")
	case probe.value == haven.Yes:
		l.set(probe.at, busy, "Host answers, agent is silent")
	case l.Spans[len(l.Spans)-1].State == busy:
		l.set(cmp.Or(probe.at, now), down, "No answer")
	default:
		l.set(silent, down, "No answer")
	}
}

// steps returns the lane of what Haven did.
func (c *chart) steps(in client.Incident) client.Lane {
	l := c.lane("haven", "Haven")
	l.set(c.from, up, "Monitoring")
	l.set(IncidentStart(in), busy, stepText(haven.StepSuspected))
	for _, e := range in.Timeline {
		if e.Step != haven.StepClosed {
			l.set(e.At, busy, stepText(e.Step))
		}
	}
	if in.Step == haven.StepClosed {
		l.set(c.to, up, "Closed")
	} else if in.Hold.Reason != "" {
		l.set(cmp.Or(in.Hold.Since, c.to), down, "Waiting: "+plain.HoldTitle(in.Hold.Reason))
	}
	return l.Lane
}

func stepText(s haven.Step) string {
	return cmp.Or(map[haven.Step]string{
		haven.StepSuspected: "Checking", haven.StepConfirmed: "Host has failed", haven.StepFencing: "Fencing", haven.StepProved: "Confirmed off",
		haven.StepPlacing: "Finding hosts", haven.StepRestarting: "Restarting VMs",
	}[s], string(s))
}

// vm returns a VM's lane.
func (c *chart) vm(in client.Incident, v client.IncidentVM, verdict haven.Verdict) client.Lane {
	l := c.lane("vm", v.Name)
	l.VM = v.VM
	l.set(c.from, up, "On "+string(in.Host))
	k, target := fateOf(in, v), string(cmp.Or(v.Target, v.Owner))
	if k == fateOnHost && verdictShowsLife(verdict) && verdict != haven.VerdictStorageLost {
		return l.Lane
	}
	l.set(failedAt(in), unknown, "State unknown")
	p := cmp.Or(in.Proof, in.PartialProof)
	if in.PartialProof != nil && !v.OrderedAt.IsZero() && v.OrderedAt.Before(p.At) { // The storage cut freed it.
		p = in.PartialProof
	}
	if p != nil && k != fateOnHost {
		l.set(p.At, down, "Down")
	}
	if (k == fateStarting || k == fateRestarted) && !v.OrderedAt.IsZero() {
		l.set(v.OrderedAt, busy, "Starting on "+target)
	}
	switch {
	case k == fateRestarted:
		l.set(cmp.Or(v.ReportedAt, c.to), up, "Running on "+target)
	case k == fateSuperseded:
		l.set(time.Time{}, unknown, "No longer recorded")
	case k != fateOnHost && k != fateStarting && v.Hold.Reason != "":
		l.set(v.Hold.Since, down, "Down: "+plain.VMHoldTitle(v.Hold.Reason))
	}
	return l.Lane
}
