package messages

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// reading is one status, taken apart.
type reading struct {
	st       client.Status
	entries  []entry
	subjects map[client.Subject]bool
	// risksKnown is set if a risk that the status does not have has ended.
	risksKnown bool
}

// maxVMEntries is how many entries about single VMs are reported for one topic. The others have the same cause.
const maxVMEntries = 10

func (c *Conversation) read(now time.Time, st client.Status) *reading {
	r := &reading{st: st, subjects: map[client.Subject]bool{}}
	notReady := st.Readiness != nil && st.Readiness.State == client.ReadinessNotReady
	bootsSince, aboutVMs := map[client.Subject]time.Time{}, map[client.Topic]int{}
	for _, s := range st.Summaries {
		if s.Severity == client.SeverityOK || s.Of == "readiness" {
			continue
		}
		if s.MayBoot && s.Command == "" {
			since := cmp.Or(c.bootsSince[s.Subject], now)
			bootsSince[s.Subject] = since
			if now.Sub(since) < haven.MaxBootDuration {
				s.Severity = client.SeverityWorking
			}
		}
		if s.Of == "vm" {
			aboutVMs[s.Subject.Topic]++
		}
		takesHostAway := s.Subject.Topic == client.TopicHost || s.Subject.Topic == client.TopicMaintenance
		e := r.add(newEntry(s, notReady && takesHostAway))
		e.explained = aboutVMs[s.Subject.Topic] > maxVMEntries || repeatsMountAdvice(st, s) || s.Overtaken
	}
	c.bootsSince = bootsSince
	if !st.Stale && st.Readiness != nil && st.Readiness.State != client.ReadinessUnknown {
		c.addRisks(now, r)
	}
	return r
}

// addRisks adds what would hinder the next failover. A risk that appears together with a failure is taken for its
// consequence while that lasts. One that appears later is news, because a failure can last for weeks.
func (c *Conversation) addRisks(now time.Time, r *reading) {
	var failureOngoing, failureIsFresh bool
	for _, e := range r.entries {
		if e.Of == summary.OfPlanned || e.Subject.Topic == client.TopicDisarmed || e.Subject.Topic == client.TopicHardware {
			continue
		}
		age, working := time.Duration(0), e.Severity == client.SeverityWorking
		if o, known := c.seen[e.Subject]; known && o.state == e.state {
			age = now.Sub(o.since)
		}
		failureOngoing = failureOngoing || working || e.down || e.need == needsAction
		failureIsFresh = failureIsFresh || age < consequencesWithin || (working && age <= haven.MaxBootDuration)
	}
	readyAgain := !failureIsFresh && r.st.Readiness.State == client.ReadinessReady
	r.risksKnown = !failureOngoing || readyAgain
	consequences := map[client.Subject]bool{}
	for _, risk := range summary.Risks(r.st) {
		e := r.add(newEntry(risk.Summary, risk.Blocks))
		consequences[e.Subject] = (failureOngoing || risk.MayFollow) && (failureIsFresh || c.consequences[e.Subject])
		e.explained = risk.Explained || consequences[e.Subject]
	}
	c.consequences = consequences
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

// add adds an entry, and returns it. Of several with one subject, each after the first gets a name of its own.
func (r *reading) add(e entry) *entry {
	for r.subjects[e.Subject] {
		e.Subject.Name += "+"
	}
	r.entries, r.subjects[e.Subject] = append(r.entries, e), true
	return &r.entries[len(r.entries)-1]
}

// headlineIsAboutOthers reports whether the headline begins with another alarm than that of some VMs.
func (r *reading) headlineIsAboutOthers(e entry) bool {
	if e.Of != "vm" || e.Incident != "" {
		return false
	}
	return slices.ContainsFunc(r.entries, func(other entry) bool {
		elsewhere := other.Host != "" && other.Host != e.Host
		return other.Subject != e.Subject && elsewhere && strings.HasPrefix(r.st.Sentence, other.Title)
	})
}

// isOver reports whether the status shows that a subject has ended.
func (r *reading) isOver(subject client.Subject) bool {
	return !r.subjects[subject] && (r.risksKnown || !rulesFor(subject.Topic).isRisk)
}

// resolved returns the summary that says how a subject has ended, if the status has one.
func (r *reading) resolved(subject client.Subject) (client.Summary, bool) {
	i := slices.IndexFunc(r.st.Summaries, func(s client.Summary) bool { return s.Subject == subject && s.Severity == client.SeverityOK })
	if i < 0 {
		return client.Summary{}, false
	}
	return r.st.Summaries[i], true
}
