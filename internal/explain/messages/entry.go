// Package messages decides when people get a message, and composes it from the entries of the status. A message is due when
// an entry begins, needs a person, gets other advice, or ends. Changes that come together share one message.
//
// It is pure, and has almost no sentences of its own, so a message cannot disagree with the status.
package messages

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/notify"
)

// need says how much an entry needs people. Its values are stored in the ledger.
type need int

const (
	needsNothing   need = iota // it is planned, or Haven is dealing with it and no VM is down
	needsPatience              // VMs are down, and Haven is restarting them
	needsAttention             // a person should act
	needsAction                // VMs or the failover wait for a person
)

// state is what must change for an entry to be reported again.
type state struct {
	need need
	down bool
	// advice is a hash of the advice, if the entry needs a person.
	advice string
}

// entry is a part of the status that is not resolved.
type entry struct {
	client.Summary
	state
	// stopsFailover is set if a failover would not work while it lasts.
	stopsFailover bool
	// explained is set if another entry is its cause. It is then neither reported nor taken for over.
	explained bool
}

// countdown matches the durations in advice, which change without making it other advice.
var countdown = regexp.MustCompile(`\d+(\.\d+)? ?(ms|s|min|h|d)\b|\d\d:\d\d:\d\d`)

func newEntry(s client.Summary, stopsFailover bool) entry {
	e := entry{Summary: s, state: state{down: s.VMsDown}, stopsFailover: stopsFailover}
	switch {
	case s.Subject.Topic == client.TopicDisarmed: // The command was announced.
	case s.Severity == client.SeverityCritical:
		e.need = needsAction
	case s.Severity == client.SeverityWarning:
		e.need = needsAttention
	case s.VMsDown && s.Of == "incident":
		e.need = needsPatience
	default:
		e.down = false
	}
	if e.need >= needsAttention {
		e.advice = hash(cmp.Or(s.Command, countdown.ReplaceAllString(s.Next, "")))
	}
	return e
}

func hash(text string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(text)) // A hash takes any input.
	return fmt.Sprintf("%08x", h.Sum32())
}

// severity is Critical if a VM is down or a person must act.
func (e entry) severity() notify.Severity {
	switch {
	case e.down, e.need == needsAction:
		return notify.Critical
	case e.need == needsAttention && e.stopsFailover:
		return notify.Critical
	case e.need == needsAttention:
		return notify.Warning
	}
	return notify.Info
}

// do returns the advice of a summary with its command.
func do(s client.Summary) string { return strings.TrimSpace(s.Next + " " + s.Command) }

// reading is one status, taken apart.
type reading struct {
	st      client.Status
	entries []entry
	// risksKnown is set if the status says reliably what would hinder the next failover.
	risksKnown bool
}

// read takes a status apart. boots reports whether a host that may be booting is still within its time.
func read(st client.Status, boots func(client.Subject) bool) reading {
	r := reading{st: st}
	notReady := st.Readiness != nil && st.Readiness.State == client.ReadinessNotReady
	for _, s := range st.Summaries {
		if s.Severity != client.SeverityOK && s.Of != "readiness" {
			if s.MayBoot && s.Command == "" && boots(s.Subject) {
				s.Severity = client.SeverityWorking
			}
			takesHostAway := s.Subject.Topic == client.TopicHost || s.Subject.Topic == client.TopicMaintenance
			e := newEntry(s, notReady && takesHostAway)
			e.explained = repeatsMountAdvice(st, s)
			r.add(e)
		}
	}
	// While a failure is being handled, its consequences for the next one would only distract.
	handled := slices.ContainsFunc(r.entries, func(e entry) bool {
		return e.down || e.need == needsAction || (e.Severity == client.SeverityWorking && e.Of != summary.OfPlanned)
	})
	r.risksKnown = !handled && !st.Stale && st.Readiness != nil && st.Readiness.State != client.ReadinessUnknown
	if !r.risksKnown {
		return r
	}
	for _, risk := range summary.Risks(st) {
		e := newEntry(risk.Summary, risk.Blocks)
		e.explained = risk.Explained
		r.add(e)
	}
	return r
}

// repeatsMountAdvice reports whether the summary of a host or a VM only repeats the advice for a missing mount.
func repeatsMountAdvice(st client.Status, s client.Summary) bool {
	if s.Subject.Topic == client.TopicMount || s.Subject.Topic == client.TopicOutage {
		return false
	}
	return slices.ContainsFunc(st.Summaries, func(mount client.Summary) bool {
		return mount.Subject.Topic == client.TopicMount && mount.Command == s.Command
	})
}

// add adds an entry. Of several with one subject, each after the first gets a name of its own.
func (r *reading) add(e entry) {
	for r.has(e.Subject) {
		e.Subject.Name += "+"
	}
	r.entries = append(r.entries, e)
}

func (r *reading) has(subject client.Subject) bool {
	return slices.ContainsFunc(r.entries, func(e entry) bool { return e.Subject == subject })
}

// isOver reports whether the status shows that a subject has ended. One that the status may have left out has not.
func (r *reading) isOver(subject client.Subject) bool {
	switch {
	case r.has(subject):
		return false
	case rulesFor(subject.Topic).isRisk:
		return r.risksKnown
	case r.st.SummariesOmitted == 0:
		return true
	}
	return r.st.Summaries[len(r.st.Summaries)-1].Severity == client.SeverityOK // Resolved summaries come last.
}

// resolved returns the summary that says how a subject has ended, if the status has one.
func (r *reading) resolved(subject client.Subject) (client.Summary, bool) {
	i := slices.IndexFunc(r.st.Summaries, func(s client.Summary) bool { return s.Subject == subject && s.Severity == client.SeverityOK })
	if i < 0 {
		return client.Summary{}, false
	}
	return r.st.Summaries[i], true
}
