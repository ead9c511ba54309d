// Package lockrelease decides when the master releases a dead host's locks on shared
// storage (P11), with the built-in NFSv4 release, a configured step or the removal of RBD locks.
// It does no I/O.
//
// A storage server knows a client by its name or address, not by its boot. A proof of
// death covers one boot only, so the proof is necessary but not sufficient: no
// step runs while anything suggests that the host is running, in the proved
// boot or in a later one.
//
// Progress is not replicated. A new master runs the steps of open incidents
// again, under the same conditions, except a built-in release that succeeded.
package lockrelease

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// MaxAttempts limits how often one master runs one step for one incident. With
	// the pauses, the attempts span about four minutes, enough for a server restart.
	MaxAttempts = 10
	// MaxRunning limits the commands that run at once. OpenSSH starts to drop connections when ten are waiting to
	// authenticate. Built-in releases and removals of RBD locks are each counted separately, with the same limit.
	MaxRunning = 8

	maxPause = time.Minute
	// explainAfter is how long a wait must last before the incident records it.
	explainAfter = 3 * time.Second
)

// ErrAlive is the result of a run that was not started, or was stopped, because
// the host answered on the network. The step is not tried again.
var ErrAlive = errors.New("the host answers on the network")

// ErrReconnected is the result of a built-in release that the server refused halfway. The host may be
// running although it does not answer, so the release is not tried again.
var ErrReconnected = errors.New("the host has contacted the NFS server meanwhile, or the server has restarted; either ends the old locks")

// Result is the outcome of one run.
type Result struct {
	Job
	Output string // the end of what the command printed
	Err    error
}

// Input is everything that Step needs besides the ledger.
type Input struct {
	Hosts   map[haven.HostID]Observation // a missing host counts as not dead
	Results []Result                     // of runs that ended since the last Step
}

// Report is a line for the incident's timeline.
type Report struct {
	Job
	Text string
	// Alarm is non-empty if operators must be notified. It distinguishes the
	// notifications of one job.
	Alarm string
	// Released is set if a built-in release succeeded.
	Released ledger.ReleasedClient
}

// Output is what the caller must do after a Step.
type Output struct {
	Start   []Job // each needs exactly one Result
	Cancel  []Job // running, but no longer allowed
	Reports []Report
	// Busy is true while some job is unfinished. Step must then be called
	// regularly, and not only when the ledger changes.
	Busy bool
	// Tried are the jobs that have run at least once or are finished. VM starts no longer wait for them.
	Tried map[Job]bool
	// Finished are the jobs that will not run again.
	Finished map[Job]bool
}

// Machine tracks the jobs of one master term.
type Machine struct {
	settings Settings
	jobs     map[Job]*progress
}

type progress struct {
	attempts  int
	next      time.Time // earliest start of the next attempt
	waiting   time.Time // since when the job has been told to wait
	explained bool      // the incident has a line about waiting
	running   bool
	cancelled bool // the current run was cancelled, so its failure is not reported
	failed    bool // the incident has a line about a failure
	finished  bool
}

// New returns a machine without any progress.
func New(settings Settings) *Machine {
	return &Machine{settings: settings, jobs: map[Job]*progress{}}
}

// Step takes in the results of runs and decides what to start and to cancel.
// The state must be the committed ledger.
func (m *Machine) Step(now time.Time, s *ledger.State, in Input) Output {
	out := Output{Tried: map[Job]bool{}, Finished: map[Job]bool{}}
	for _, r := range in.Results {
		m.finish(now, r, &out)
	}
	due := map[Job]bool{}
	for _, incident := range DueIncidents(now, s) {
		objection := Check(now, s, incident, in.Hosts[incident.Host])
		for _, job := range m.settings.jobs(now, s, incident) {
			due[job] = true
			if m.jobs[job] == nil && releasedBefore(incident, job) {
				m.jobs[job] = &progress{finished: true}
			}
			m.advance(now, job, objection, &out)
		}
	}
	for job, p := range m.jobs {
		switch {
		case due[job]:
		case p.running:
			p.cancel(job, &out)
		default:
			if !p.finished {
				out.reportMissedWindow(now, s, job)
			}
			delete(m.jobs, job)
			continue
		}
		out.Busy = out.Busy || !p.finished
		out.Tried[job] = p.finished || p.attempts > 0
		out.Finished[job] = p.finished
	}
	return out
}

// reportMissedWindow reports an unfinished job if it has become too late for it.
func (o *Output) reportMissedWindow(now time.Time, s *ledger.State, job Job) {
	const givenUp = "lock release %s was given up %s after the proof; %s"
	switch in := s.Incidents[job.Incident]; {
	case in == nil || in.Proof == nil:
	case job.RBDPool != "" && sinceProof(now, s, in) > RBDWindow:
		o.report(job, "", givenUp, job.Step, plain.Duration(RBDWindow), "Ceph ends the locks by itself")
	case !in.Open(): // No protected VM waits for the locks any more.
	case job.Owner != "" && tooLate(now, s, in):
		o.report(job, "gave-up", givenUp, job.Step, BootWindow, "the locks end with the server's lease")
	}
}

// releasedBefore reports whether an incident records the success of a built-in release. A repeat could
// only drop the locks of a later boot.
func releasedBefore(in *ledger.Incident, job Job) bool {
	return job.Owner != "" && (slices.Contains(in.ReleasedNFSClients, job.Client()) || releaseInTimeline(in, job))
}

// releaseInTimeline looks for the line that is the only record of a release in an incident that an old version stored.
func releaseInTimeline(in *ledger.Incident, job Job) bool {
	return slices.ContainsFunc(in.Timeline, func(e ledger.Entry) bool {
		return strings.HasPrefix(e.What, "lock release "+job.Step+" succeeded") && strings.Contains(e.What, strconv.Quote(job.Owner))
	})
}

func (m *Machine) advance(now time.Time, job Job, o Objection, out *Output) {
	p := m.jobs[job]
	if p == nil {
		p = &progress{}
		m.jobs[job] = p
	}
	switch {
	case p.finished:
	case p.running:
		if o.Why != "" {
			p.cancel(job, out)
		}
	case o.Final:
		p.finished = true
		out.report(job, o.alarm, "lock release %s was not run: %s", job.Step, o.Why)
	case o.Why != "":
		if p.waiting.IsZero() {
			p.waiting = now
		}
		if !p.explained && now.Sub(p.waiting) >= explainAfter {
			p.explained = true
			out.report(job, "", "lock release %s is waiting: %s", job.Step, o.Why)
		}
	case !now.Before(p.next) && m.runningLike(job) < MaxRunning:
		p.running, p.waiting = true, time.Time{}
		out.Start = append(out.Start, job)
	}
}

func (m *Machine) finish(now time.Time, r Result, out *Output) {
	p := m.jobs[r.Job]
	if p == nil || !p.running {
		return
	}
	cancelled := p.cancelled
	p.running, p.cancelled = false, false
	p.attempts++
	p.next = now.Add(min(maxPause, time.Second<<(p.attempts-1)))
	switch {
	case r.Err == nil:
		p.finished = true
		text := plain.Detailed("lock release "+r.Step+" succeeded", r.Output)
		out.Reports = append(out.Reports, Report{Job: r.Job, Text: text, Released: r.Client()})
	case errors.Is(r.Err, ErrAlive):
		p.finished = true
		out.report(r.Job, "alive", "lock release %s was abandoned: %v", r.Step, r.Err)
	case errors.Is(r.Err, ErrReconnected):
		p.finished = true
		out.report(r.Job, "", "lock release %s was abandoned: %v", r.Step, r.Err)
	case p.attempts >= MaxAttempts:
		p.finished = true
		out.report(r.Job, "gave-up", "lock release %s failed %d times and is not tried again: %v", r.Step, p.attempts, r.Err)
	case cancelled:
	case !p.failed:
		p.failed = true
		out.report(r.Job, "failed", "lock release %s failed and will be tried again: %v", r.Step, r.Err)
	case r.RBDPool != "":
		p.finished = true
		out.report(r.Job, "", "lock release %s failed again, so a guest's first write may wait for Ceph to end the lock: %v", r.Step, r.Err)
	}
}

// runningLike counts the running jobs of a job's kind.
func (m *Machine) runningLike(job Job) (n int) {
	for other, p := range m.jobs {
		if p.running && job.sameKind(other) {
			n++
		}
	}
	return n
}

func (p *progress) cancel(job Job, out *Output) {
	if !p.cancelled {
		p.cancelled = true
		out.Cancel = append(out.Cancel, job)
	}
}

func (o *Output) report(job Job, alarm, format string, args ...any) {
	if job.RBDPool != "" {
		alarm = "" // Ceph ends the lock by itself, before an operator could.
	}
	o.Reports = append(o.Reports, Report{Job: job, Alarm: alarm, Text: fmt.Sprintf(format, args...)})
}
