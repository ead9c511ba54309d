package guestwatch

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

const (
	// askTimeout and sampleTimeout together keep a round within its interval.
	askTimeout    = 2 * time.Second
	sampleTimeout = gueststatus.SampleInterval - askTimeout
	// maxAge is how long the reports of a round are valid.
	maxAge = 3 * gueststatus.SampleInterval
)

// round is the result of one round of samples. It is never modified.
type round struct {
	at      time.Time
	reports []gueststatus.Report
	sha     string // empty without reports
}

// guest is one active VM.
type guest struct {
	// info is from the latest inventory that listed it.
	info    haven.VMInfo
	tracker *gueststatus.Tracker
	// reason is why it did not work in the previous round, or empty.
	reason gueststatus.Reason
}

// Reports returns what this host sees of its guests, sorted by VM, and the digest of that. Both are empty if the latest
// round is too old, so that an observer that hangs leaves every guest unknown. The caller must not modify the list.
func (w *Watcher) Reports() ([]gueststatus.Report, string) {
	latest := w.latest.Load()
	if latest == nil || time.Since(latest.at) > maxAge {
		return nil, ""
	}
	return latest.reports, latest.sha
}

// ExpectReboot announces that an operator asks a guest to reboot, so that its next reset is no sign of a reset loop.
func (w *Watcher) ExpectReboot(id haven.VMID) { w.rebootsAsked.Store(id, true) }

// Run samples the guests every SampleInterval until ctx ends, and then closes the observer.
func (w *Watcher) Run(ctx context.Context) {
	tick := time.NewTicker(gueststatus.SampleInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
			w.runRound(ctx)
		}
	}
	err := w.d.Observer.Close()
	if err != nil {
		w.d.Log.Warn("cannot stop observing the guests", "error", err)
	}
}

func (w *Watcher) runRound(ctx context.Context) {
	w.followInventory(w.d.Inventory())
	ids := w.ownVMs()
	answered := len(ids) > 0 && w.askMaster(ctx, ids)
	local := w.localMACs()
	samples := w.sample(ctx, ids, local)
	if ctx.Err() != nil {
		return
	}
	absent := map[string]gueststatus.Absence{}
	maps.Copy(absent, w.records.AbsentSenders)
	for _, mac := range local {
		absent[mac] = gueststatus.Gone
	}
	next := &round{at: time.Now()}
	for _, id := range ids {
		g := w.guests[id]
		_, rebootAsked := w.rebootsAsked.LoadAndDelete(id)
		report := g.tracker.Step(next.at, gueststatus.Input{
			Activity: activityOf(g.info), Sample: samples[id], RebootAsked: rebootAsked,
			Record: w.records.Records[id], NoMaster: !answered, AbsentSenders: absent,
		})
		w.logChange(g, report.Status)
		next.reports = append(next.reports, report)
	}
	w.publish(next)
}

// followInventory updates the list of active VMs. While libvirt does not list a VM that may be there, it stays as it was.
func (w *Watcher) followInventory(inv haven.Inventory) {
	foundRunning := time.Since(w.listedAt) > 2*gueststatus.SampleInterval
	if inv.Complete {
		w.listedAt = time.Now()
	}
	listed := make(map[haven.VMID]bool, len(inv.VMs))
	for _, info := range inv.VMs {
		listed[info.ID] = true
		switch g := w.guests[info.ID]; {
		case !info.State.Present():
			w.forget(info.ID)
		case g == nil:
			w.guests[info.ID] = &guest{info: info, tracker: gueststatus.NewTracker(info.ID, foundRunning)}
		default:
			g.info = info
		}
	}
	for id := range w.guests {
		if !listed[id] && inv.Has(id) == haven.No {
			w.forget(id)
		}
	}
}

// forget drops a VM that has ended, so that its record cannot be applied to its next run.
func (w *Watcher) forget(id haven.VMID) {
	delete(w.guests, id)
	w.rebootsAsked.Delete(id)
	_, hasRecord := w.records.Records[id]
	if hasRecord {
		delete(w.records.Records, id)
		w.records.SHA = ""
	}
}

// ownVMs returns the active VMs that no cloud manager owns, sorted.
func (w *Watcher) ownVMs() []haven.VMID {
	all := slices.Sorted(maps.Keys(w.guests))
	return slices.DeleteFunc(all, func(id haven.VMID) bool { return w.guests[id].info.Manager != "" })
}

// localMACs returns the addresses of all active VMs, sorted.
func (w *Watcher) localMACs() (macs []string) {
	for _, g := range w.guests {
		macs = slices.AppendSeq(macs, strings.FieldsSeq(g.info.MACs))
	}
	slices.Sort(macs)
	return macs
}

// askMaster updates the records of the VMs, and reports whether the master has answered. The report loop logs a master
// that does not.
func (w *Watcher) askMaster(ctx context.Context, ids []haven.VMID) bool {
	q := peer.GuestRecordsRequest{Boot: w.d.Boot, VMs: ids, SHA: w.records.SHA}
	for _, id := range ids {
		q.Senders = append(q.Senders, w.guests[id].tracker.Senders()...)
	}
	slices.Sort(q.Senders)
	q.Senders = slices.Compact(q.Senders)

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answer, err := w.d.AskMaster(ctx, q)
	if err != nil {
		return false
	}
	if answer.SHA != q.SHA {
		w.records = answer
	}
	return true
}

// sample observes those of the VMs that a master has said are not exempt.
func (w *Watcher) sample(ctx context.Context, ids []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample {
	watched := slices.DeleteFunc(slices.Clone(ids), func(id haven.VMID) bool {
		record, known := w.records.Records[id]
		return !known || record.Exempt
	})
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	return w.d.Observer.Sample(ctx, watched, local)
}

// activityOf classifies an active VM. One in an unknown state counts as running, because libvirt cannot read the state
// of a VM whose QEMU hangs.
func activityOf(info haven.VMInfo) gueststatus.Activity {
	switch info.State {
	case haven.VMRunning, haven.VMUnknown:
		return gueststatus.Runs
	case haven.VMMigrating:
		return gueststatus.Migrates
	default:
		return gueststatus.Paused
	}
}

func (w *Watcher) logChange(g *guest, status gueststatus.Status) {
	switch status.Reason {
	case g.reason:
	case "":
		w.d.Log.Info("a guest's fault is no longer seen", "vm", g.info.ID, "name", g.info.Name, "guest", status.State.Label())
	default:
		w.d.Log.Warn("a guest does not work", "vm", g.info.ID, "name", g.info.Name, "reason", status.Reason, "detail", status.Detail)
	}
	g.reason = status.Reason
}

func (w *Watcher) publish(next *round) {
	if len(next.reports) > 0 {
		next.sha = evidence.Fingerprint(next.reports)
	}
	_, before := w.Reports()
	w.latest.Store(next)
	if next.sha != before {
		w.d.ReportSoon()
	}
}
