package fence

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/storagebeat"
)

// PowerSigns returns the signs against a power-on, for each open incident whose host Haven has powered off.
func (fc *Fencer) PowerSigns(s *ledger.State) map[haven.IncidentID]recovery.PowerSigns {
	var all map[haven.IncidentID]recovery.PowerSigns
	for _, in := range s.OpenIncidents() {
		h, over := s.Hosts[in.Host], in.PowerOn != nil && !in.SwitchingOn()
		if over || h == nil || !s.PoweredOffByHaven(in) {
			continue
		}
		if all == nil {
			all = map[haven.IncidentID]recovery.PowerSigns{}
		}
		all[in.ID] = recovery.PowerSigns{
			AnnouncedOff: announcedOff(in.Boot, fc.d.Evidence.ReportOf(h.ID), fc.lastHeartbeats(h.ID)),
			BootedSince:  bootedSince(fc.d.Detector.Known(h.ID, h), in),
		}
	}
	return all
}

// lastHeartbeats returns the last heartbeats of a host's agent and helper on each store.
func (fc *Fencer) lastHeartbeats(host haven.HostID) (all []storagebeat.View) {
	snaps, done := fc.d.Heartbeats.BorrowSnapshots()
	defer done()
	for i := range snaps {
		h := snaps[i].Host(host)
		all = append(all, h.Agent, h.Helper)
	}
	return all
}

// announcedOff reports whether the last agent that ran in a boot announced a power-off. rep may be nil.
func announcedOff(boot haven.BootID, rep *evidence.HostReport, heartbeats []storagebeat.View) (announced bool) {
	var newest haven.Incarnation
	add := func(of haven.Incarnation, poweringOff bool) {
		if of > newest { // The agent was started again, so the earlier shutdown was abandoned.
			newest, announced = of, false
		}
		announced = announced || (of == newest && poweringOff)
	}
	if rep != nil && rep.Boot == boot {
		add(rep.Incarnation, rep.PoweringOff)
	}
	for i := range heartbeats {
		if b := &heartbeats[i].Heartbeat; b.Boot == boot && b.Writer == storagebeat.WriterAgent {
			add(b.Incarnation, b.PoweringOff)
		}
	}
	return announced
}

// bootedSince reports whether a fenced host has written a heartbeat after the proof, in a boot that never registered.
func bootedSince(k *knowledge.Host, in *ledger.Incident) bool {
	offBy := in.Proof.At.Add(ledger.OffTakesEffect) // Haven's own power-off may have ended an earlier boot.
	if booted := k.RanUnregisteredAfter(offBy); booted.Is != haven.Unknown {
		return booted.Is == haven.Yes
	}
	// A heartbeat without a date may be older than the proof. It counts only if a power-on may have caused it (P12).
	return in.PowerOn != nil && k.RanUnregisteredAfter(in.PowerOn.BegunAt).Is != haven.No
}
