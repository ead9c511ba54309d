package fence

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
	"github.com/haven-ha/haven/storagebeat"
)

// How often the lock release loop runs when the ledger does not change.
const (
	lockReleaseBusy = 50 * time.Millisecond
	lockReleaseIdle = time.Second
)

// lockReleaser carries out the decisions of a lockrelease.Machine for one master term. It runs beside
// the reconcile loop, so a slow storage server cannot block that.
type lockReleaser struct {
	fc       *Fencer
	term     *consensus.Leadership
	settings lockrelease.Settings
	machine  *lockrelease.Machine
	cancels  map[lockrelease.Job]context.CancelFunc
	results  chan lockrelease.Result // has room for every run
	runs     sync.WaitGroup
}

// RunLockRelease releases the locks of dead hosts during one master term. After a change of the
// settings it begins again, as a new master does.
func (fc *Fencer) RunLockRelease(ctx context.Context, term *consensus.Leadership) {
	defer fc.releases.Store(lockrelease.Output{})
	config.Follow(ctx, config.Select(fc.d.Config, fc.releaseSettings), func(ctx context.Context, settings lockrelease.Settings) {
		if !settings.NFS && !settings.RBD && len(settings.Steps) == 0 {
			return
		}
		r := &lockReleaser{
			fc: fc, term: term, settings: settings, machine: lockrelease.New(settings),
			cancels: map[lockrelease.Job]context.CancelFunc{}, results: make(chan lockrelease.Result, 3*lockrelease.MaxRunning),
		}
		r.run(ctx)
	})
}

// releaseSettings returns the lock release settings, without the methods for which Deps has no implementation.
func (fc *Fencer) releaseSettings(c *config.Config) lockrelease.Settings {
	settings := lockrelease.SettingsOf(c)
	settings.NFS = settings.NFS && fc.d.NFS != nil
	settings.RBD = settings.RBD && fc.d.RBD != nil
	if fc.d.Step == nil {
		settings.Steps = nil
	}
	return settings
}

// AwaitingRelease returns the VMs that should wait because a dead host's lock on their disks is about to be
// released, and the incidents whose lock release has not finished.
func (fc *Fencer) AwaitingRelease(now time.Time, s *ledger.State) (map[haven.VMID]bool, map[haven.IncidentID]bool) {
	latest, _ := fc.releases.Load().(lockrelease.Output)
	settings := fc.releaseSettings(fc.d.Config.Current())
	return settings.Awaiting(now, s, latest.Tried), settings.Unfinished(now, s, latest.Finished)
}

// run returns when ctx has ended and all commands are stopped.
func (r *lockReleaser) run(ctx context.Context) {
	defer r.runs.Wait()
	var results []lockrelease.Result
	for ctx.Err() == nil {
		changed := r.fc.d.Ledger.Changed()
		pause := lockReleaseIdle
		if r.step(ctx, results) {
			pause = lockReleaseBusy
		}
		results = nil
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(pause):
		case result := <-r.results:
			r.cancels[result.Job]()
			delete(r.cancels, result.Job)
			results = append(results, result)
		}
	}
}

func (r *lockReleaser) step(ctx context.Context, results []lockrelease.Result) (busy bool) {
	now := time.Now()
	in := lockrelease.Input{Results: results, Hosts: r.observeDue(now)}
	var out lockrelease.Output
	r.fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { out = r.machine.Step(now, s, in) })
	r.fc.releases.Store(out)
	if len(results)+len(out.Reports) > 0 {
		r.fc.d.Detector.Wake() // Starts may be waiting.
	}
	for _, job := range out.Cancel {
		r.cancels[job]()
	}
	for _, job := range out.Start {
		runCtx, cancel := context.WithCancel(ctx)
		r.cancels[job] = cancel
		r.runs.Go(func() {
			output, err := r.release(runCtx, job)
			r.results <- lockrelease.Result{Job: job, Output: output, Err: err}
		})
	}
	for _, report := range out.Reports {
		// A commit can take seconds, and must not delay the cancellation of a run.
		r.runs.Go(func() { r.record(ctx, now, report) })
	}
	return out.Busy
}

// observeDue returns the signs of life, if any, of each host whose locks are due to be released.
func (r *lockReleaser) observeDue(now time.Time) map[haven.HostID]lockrelease.Observation {
	boots := map[haven.HostID]haven.BootID{}
	r.fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range lockrelease.DueIncidents(now, s) {
			if r.settings.HasJobs(now, s, in) {
				boots[in.Host] = in.Boot
			}
		}
	})
	seen := map[haven.HostID]lockrelease.Observation{}
	for host, boot := range boots {
		seen[host] = r.fc.observeDead(now, host, boot)
	}
	return seen
}

// observeDead looks for signs of life from a host whose boot is proved dead.
func (fc *Fencer) observeDead(now time.Time, host haven.HostID, boot haven.BootID) lockrelease.Observation {
	var o lockrelease.Observation
	j := fc.d.Detector.Latest()
	if h, ok := j.Host(host); ok && host != fc.d.Host && j.Boots[host] == boot && now.Sub(j.At) <= detect.MaxResultAge {
		o.Dead, o.Failed = h.Proved() && !h.MayOutlive, h.Verdict == haven.VerdictFailed
	}
	heartbeat := func(boot haven.BootID, moving haven.Tri) {
		o.Heartbeat = o.Heartbeat || moving == haven.Yes
		if !slices.Contains(o.Boots, boot) {
			o.Boots = append(o.Boots, boot)
		}
	}
	snaps, done := fc.d.Heartbeats.BorrowSnapshots()
	defer done()
	for i := range snaps {
		h := snaps[i].Host(host)
		for _, v := range []*storagebeat.View{&h.Agent, &h.Helper} {
			heartbeat(v.Heartbeat.Boot, v.Moving)
		}
	}
	// Add the heartbeats that other hosts have read. This master may be a witness, which reads no store, or may
	// have lost access to a store.
	var reported []peer.HeartbeatView
	for _, id := range fc.d.Evidence.Reporting(now.Add(-fc.d.Hosts.ConnectedTimeout())) {
		if rep := fc.d.Evidence.ReportOf(id); rep != nil {
			reported = append(reported, rep.Heartbeats...)
		}
	}
	for i := range reported {
		if b := &reported[i]; b.Host == host {
			heartbeat(b.Boot, b.Moving)
		}
	}
	if rep := fc.d.Evidence.ReportOf(host); rep != nil {
		o.Boots = append(o.Boots, rep.Boot)
	}
	return o
}

// release runs one step once. The checks that take time come first, so that the
// ledger and the heartbeats are checked last, right before the command starts.
func (r *lockReleaser) release(ctx context.Context, job lockrelease.Job) (string, error) {
	if job.RBDPool != "" {
		return r.releaseRBD(ctx, job) // It ends no lock on a file, so it need not wait for their test.
	}
	if err := r.fc.d.BeforeRelease(ctx, r.term, job.Incident); err != nil {
		return "", fmt.Errorf("test the image locks: %w", err)
	}
	if job.Owner != "" {
		return r.releaseNFS(ctx, job)
	}
	cfg := r.fc.d.Config.Current()
	i := slices.IndexFunc(cfg.LockRelease, func(s config.LockRelease) bool { return s.Name == job.Step })
	if h, listed := cfg.Host(job.Host); i < 0 || !listed || h.Role == haven.RoleWitness {
		return "", fmt.Errorf("the configuration of %s has no such step for %s", r.fc.d.Host, job.Host)
	}
	command, err := r.fc.d.Step(cfg, cfg.LockRelease[i], job.Host)
	if err != nil {
		return "", err
	}
	if err := r.checkMayRelease(ctx, job); err != nil {
		return "", err
	}
	return r.fc.whileSilent(ctx, job.Host, command)
}

// checkMayRelease probes the dead host, and then makes the last check.
func (r *lockReleaser) checkMayRelease(ctx context.Context, job lockrelease.Job) error {
	if err := r.fc.checkSilent(ctx, job.Host); err != nil {
		return err
	}
	return r.lastCheck(ctx, job)
}

// lastCheck verifies leadership, and then checks the ledger and the heartbeats once more.
func (r *lockReleaser) lastCheck(ctx context.Context, job lockrelease.Job) error {
	verifyCtx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
	defer cancel()
	if err := r.fc.d.Consensus.VerifyLeadership(verifyCtx, r.term); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	if why := r.whyNotAllowed(job); why != "" {
		return fmt.Errorf("not started: %s", why)
	}
	return nil
}

func (r *lockReleaser) whyNotAllowed(job lockrelease.Job) string {
	now := time.Now()
	seen := r.observeDue(now)
	why := "the host has registered again"
	r.fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range lockrelease.DueIncidents(now, s) {
			if in.ID == job.Incident {
				why = lockrelease.Check(now, s, in, seen[job.Host]).Why
			}
		}
	})
	return why
}

// record logs a report, adds it to the incident and notifies if it is an alarm.
func (r *lockReleaser) record(ctx context.Context, at time.Time, report lockrelease.Report) {
	fc := r.fc
	if report.Alarm == "" {
		fc.d.Log.Info("lock release", "host", report.Host, "incident", report.Incident, "step", report.Step, "text", report.Text)
	} else {
		fc.d.Notices.Publish(recovery.Notice{
			Kind: notify.KindLockReleaseFailed, Alarm: true, Host: report.Host, Incident: report.Incident,
			DedupKey: report.Step + "/" + report.Alarm, Text: plain.WithSubject(report.Host, report.Text),
		})
	}
	note := ledger.NoteIncident{
		ID: report.Incident, ReleasedNFSClient: report.Released, EvenIfClosed: true,
		Entry: ledger.Entry{At: at, Term: r.term.Term, By: fc.d.Host, What: report.Text},
	}
	if err := fc.d.Consensus.Propose(ctx, note); err != nil && ctx.Err() == nil {
		fc.d.Log.Warn("could not record a lock release in the incident", "incident", report.Incident, "error", err)
	}
}
