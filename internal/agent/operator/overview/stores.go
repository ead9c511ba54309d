package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/storagebeat"
)

// stores returns the state of each host's access to each heartbeat store. It uses the host's own report if
// that is recent, and otherwise the host's heartbeats as this agent reads them from the store.
func (o *Overview) stores() []client.Store {
	cfg, snaps := o.d.Config.Current(), o.d.Heartbeats.Snapshots()
	hosts := slices.SortedFunc(slices.Values(o.d.Hosts.All()), func(a, b haven.HostID) int { return natural.Compare(string(a), string(b)) })
	all := []client.Store{}
	for _, conf := range cfg.Heartbeat.Stores {
		s := client.Store{Store: conf.Name, Type: conf.Type, Hosts: make([]client.StoreHost, len(hosts))}
		var snap storagebeat.Snapshot
		if i := slices.IndexFunc(snaps, func(s storagebeat.Snapshot) bool { return s.Store == conf.Name }); i >= 0 {
			snap = snaps[i]
		}
		for i, id := range hosts {
			if rep := o.d.Evidence.ReportOf(id); rep != nil && time.Since(rep.At) <= o.d.Hosts.ConnectedTimeout() {
				s.Hosts[i] = reportedAccess(rep.Observer.Stores, conf.Name, cfg.Heartbeat.Interval)
			} else {
				s.Hosts[i] = observedAccess(snap.Host(id))
			}
			s.Hosts[i].Host = id
		}
		all = append(all, s)
	}
	return all
}

// reportedAccess describes a host's own view of a store. It is slow if an operation takes longer
// than the interval between two heartbeats.
func reportedAccess(views []peer.StoreView, store string, interval time.Duration) client.StoreHost {
	i := slices.IndexFunc(views, func(v peer.StoreView) bool { return v.Store == store })
	if i < 0 {
		return client.StoreHost{State: client.PathNone, Text: "Not used by this host"}
	}
	v := views[i]
	h := client.StoreHost{State: client.PathOK, Text: "Heartbeat OK", ReadMicros: v.ReadMicros, WriteMicros: v.WriteMicros}
	switch {
	case v.Hung:
		return client.StoreHost{State: client.PathDown, Text: "Not responding"}
	case v.OwnReadBack == haven.No:
		return client.StoreHost{State: client.PathDown, Text: storeFailure(v)}
	case v.OwnReadBack == haven.Unknown:
		h.State, h.Text = client.PathUnknown, "Not checked yet"
	case max(v.ReadMicros, v.WriteMicros) > interval.Microseconds():
		h.State, h.Text = client.PathWarn, "Slow"
	}
	return h
}

func observedAccess(v storagebeat.HostView) client.StoreHost {
	switch {
	case v.Agent.Moving == haven.Yes, v.Helper.Moving == haven.Yes:
		return client.StoreHost{State: client.PathOK, Text: "Heartbeat OK"}
	case v.Agent.Moving == haven.No, v.Helper.Moving == haven.No, v.Agent.Left != haven.LeaveNone:
		return client.StoreHost{State: client.PathDown, Text: "No heartbeat"}
	}
	return client.StoreHost{State: client.PathUnknown, Text: "Not known"}
}

// storeFailure gives the innermost cause of a store's failure, and the command that shows the rest.
func storeFailure(v peer.StoreView) string {
	cause := cmp.Or(plain.Cause(v.Why), "the host cannot read back its heartbeat")
	if cause == storagebeat.ErrNoIdentity.Error() {
		cause = "the store is not there, so its storage may not be mounted"
	}
	return fmt.Sprintf("Not working: %s. Run on this host: haven store check %s", cause, plain.ShellQuote(v.Store))
}
