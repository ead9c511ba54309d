// Package evidence stores what an agent has heard of other hosts: their reports, probe results
// and the master's answers. Reports and probes write to it; detection and the master read it.
package evidence

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/peer"
)

// Store holds the reports that this agent received and the results of its probes. Its size is bounded by
// the number of hosts. It is safe for concurrent use.
type Store struct {
	mu      sync.Mutex
	reports map[haven.HostID]*HostReport
	probes  map[haven.HostID][]detector.Probe
	// beats holds what neighbours read of a suspect's heartbeats, by suspect and observer.
	beats map[haven.HostID]map[haven.HostID]NeighbourBeats
	// rejections holds the last identity of each host that the ledger rejected.
	rejections map[haven.HostID]rejection
	// rejectedReports holds the latest reports of hosts that the ledger rejected.
	rejectedReports map[haven.HostID]*HostReport
	// protected holds the list of protected VMs that each host was sent last.
	protected map[haven.HostID]ProtectedList
	// acked is the master's last answer to this agent; earlier is that of the previous master.
	acked, earlier Ack
}

// HostReport is the latest report of one host.
type HostReport struct {
	peer.Report
	At time.Time
	// LastInventory is the latest inventory. Not every report repeats it.
	LastInventory   haven.Inventory
	inventorySHA    string
	Capabilities    haven.HostOffers // also not repeated in every report
	capabilitiesSHA string
}

// Ack records a master's answer to this agent's report.
type Ack struct {
	From haven.HostID
	Boot haven.BootID
	At   time.Time
	// LeaveRunning is why this host must not stop its VMs if it becomes isolated, or empty.
	LeaveRunning string
}

// NeighbourBeats is what a neighbour read of a suspect's heartbeats when it was asked.
type NeighbourBeats struct {
	Observer haven.HostID
	Beats    []peer.BeatView
	Asked    time.Time
	At       time.Time
}

type rejection struct {
	id  peer.Identity
	why error
	at  time.Time
}

// RejectionFor is how long a rejection is cached. Each attempt to register costs a Raft log entry.
const RejectionFor = 5 * time.Second

// maxProbes bounds the probes kept per host: a few rounds of all three kinds from each neighbour.
const maxProbes = 64

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{
		reports: map[haven.HostID]*HostReport{}, probes: map[haven.HostID][]detector.Probe{},
		rejections:      map[haven.HostID]rejection{},
		beats:           map[haven.HostID]map[haven.HostID]NeighbourBeats{},
		rejectedReports: map[haven.HostID]*HostReport{}, protected: map[haven.HostID]ProtectedList{},
	}
}

// AddReport stores a host's report. Known reports whether the store has the inventory and capabilities
// that the report refers to, and news whether the report shows more than that the host is alive.
func (e *Store) AddReport(r *peer.Report, at time.Time) (known, news bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &HostReport{Report: *r, At: at}
	old := e.reports[r.Host]
	if old != nil && old.Identity == r.Identity && r.Number < old.Number {
		return old.inventorySHA == r.InventorySHA, false // see Outdated
	}
	news = old == nil || old.Identity != r.Identity || r.Inventory != nil || r.Offers != nil || old.Leaving != r.Leaving ||
		old.Refuses != r.Refuses || !slices.Equal(old.Orders, r.Orders) || !slices.Equal(old.Released, r.Released) ||
		!slices.Equal(old.HungGuests, r.HungGuests) ||
		!slices.EqualFunc(old.Ready, r.Ready, func(x, y peer.VMReady) bool { return CompareConditions(x, y) == 0 })
	if old != nil && old.Boot == r.Boot && old.inventorySHA == r.InventorySHA {
		h.LastInventory, h.inventorySHA = old.LastInventory, old.inventorySHA
	}
	if r.Inventory != nil {
		h.LastInventory, h.inventorySHA = *r.Inventory, r.InventorySHA
	}
	if old != nil && old.Boot == r.Boot && old.capabilitiesSHA == r.OffersSHA {
		h.Capabilities, h.capabilitiesSHA = old.Capabilities, old.capabilitiesSHA
	}
	if r.Offers != nil {
		h.Capabilities, h.capabilitiesSHA = *r.Offers, r.OffersSHA
	}
	h.Inventory, h.Offers = nil, nil
	e.reports[r.Host] = h
	known = h.inventorySHA == r.InventorySHA && h.capabilitiesSHA == r.OffersSHA
	return known, news || !known
}

// ProtectedList is the status of the protected VMs as one host sees it, and its fingerprint.
type ProtectedList struct {
	VMs []haven.VMStanding
	SHA string
}

// ProtectedFingerprint returns the fingerprint of a host's list. It is recomputed only when the list
// changes.
func (e *Store) ProtectedFingerprint(host haven.HostID, vms []haven.VMStanding) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if last, ok := e.protected[host]; !ok || !slices.Equal(last.VMs, vms) {
		e.protected[host] = ProtectedList{vms, Fingerprint(vms)}
	}
	return e.protected[host].SHA
}

// AddRejectedReport stores the inventory of a host that the ledger rejected. It reports whether the store
// has the inventory that the report refers to.
func (e *Store) AddRejectedReport(r *peer.Report, at time.Time) (known bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &HostReport{At: at, inventorySHA: r.InventorySHA}
	if old := e.rejectedReports[r.Host]; r.Inventory != nil {
		h.LastInventory = *r.Inventory
	} else if old != nil && old.inventorySHA == r.InventorySHA {
		h.LastInventory = old.LastInventory
	} else {
		return false
	}
	e.rejectedReports[r.Host] = h
	return true
}

// RejectedVMs returns the VMs of a host that the ledger rejected, if it reported them after since.
func (e *Store) RejectedVMs(host haven.HostID, since time.Time) []haven.VMInfo {
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.rejectedReports[host]; h != nil && h.At.After(since) {
		return h.LastInventory.VMs
	}
	return nil
}

// Outdated reports whether a newer report of the same agent process has already arrived. A report that its
// sender gave up on can still arrive after its content was superseded.
func (e *Store) Outdated(r *peer.Report) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.reports[r.Host]
	return old != nil && old.Identity == r.Identity && r.Number < old.Number
}

// AddRejection records that the ledger rejected an identity.
func (e *Store) AddRejection(id peer.Identity, why error, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.rejections[id.Host] = rejection{id, why, at}
}

// LastRejection returns why the ledger rejected exactly this identity within RejectionFor, or nil.
func (e *Store) LastRejection(id peer.Identity, now time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r, ok := e.rejections[id.Host]; ok && r.id == id && now.Sub(r.at) < RejectionFor {
		return r.why
	}
	return nil
}

// ForgetReports drops everything that this agent collected as the master. Call it when the term ends.
func (e *Store) ForgetReports() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.reports = map[haven.HostID]*HostReport{}
	clear(e.rejections)
	clear(e.beats)
	clear(e.rejectedReports)
	clear(e.protected)
}

// AddAck records a master's answer.
func (e *Store) AddAck(heard Ack) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.acked.From != heard.From {
		e.earlier = e.acked
	}
	e.acked = heard
}

// AddProbes records probe results for a host, and keeps the latest maxProbes.
func (e *Store) AddProbes(host haven.HostID, ps ...detector.Probe) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := append(e.probes[host], ps...)
	e.probes[host] = all[max(0, len(all)-maxProbes):]
}

// AddNeighbourBeats stores a neighbour's latest view of a suspect's heartbeats. Views of other hosts are
// dropped.
func (e *Store) AddNeighbourBeats(suspect haven.HostID, t NeighbourBeats) {
	t.Beats = slices.DeleteFunc(t.Beats, func(b peer.BeatView) bool { return b.Host != suspect })
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.beats[suspect] == nil {
		e.beats[suspect] = map[haven.HostID]NeighbourBeats{}
	}
	e.beats[suspect][t.Observer] = t
}

// NeighbourBeats returns the views received since the given time, oldest first, and deletes older ones.
func (e *Store) NeighbourBeats(since time.Time) (all []NeighbourBeats) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for suspect, by := range e.beats {
		for observer, t := range by {
			if t.At.Before(since) {
				delete(by, observer)
			} else {
				all = append(all, t)
			}
		}
		if len(by) == 0 {
			delete(e.beats, suspect)
		}
	}
	slices.SortFunc(all, func(x, y NeighbourBeats) int { return x.At.Compare(y.At) })
	return all
}

// ReportOf returns the latest report of a host, or nil. The caller must not modify it.
func (e *Store) ReportOf(host haven.HostID) *HostReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.reports[host]
}

// ProbesOf returns the latest probes of a host. The store only appends to them, and the caller must not
// modify them.
func (e *Store) ProbesOf(host haven.HostID) []detector.Probe {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clip(e.probes[host])
}

// InventoryOf returns the inventory that a host reported last, or the zero value.
func (e *Store) InventoryOf(host haven.HostID) haven.Inventory {
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.reports[host]; h != nil {
		return h.LastInventory
	}
	return haven.Inventory{}
}

// LastAck returns the latest answer from any master.
func (e *Store) LastAck() Ack {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.acked
}

// AckOf returns the last answer from host, if it is the latest master or the previous one.
func (e *Store) AckOf(host haven.HostID) (Ack, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, ack := range []Ack{e.acked, e.earlier} {
		if ack.From == host {
			return ack, true
		}
	}
	return Ack{}, false
}

// Answered returns the hosts that answered a probe by observer that finished at or after since.
func (e *Store) Answered(observer haven.HostID, since time.Duration) []haven.HostID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []haven.HostID
	for id, probes := range e.probes {
		if slices.ContainsFunc(probes, func(p detector.Probe) bool {
			return p.Observer == observer && p.Result == haven.Yes && p.Finished >= since
		}) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Connected returns the hosts that reported after since and are not leaving, sorted.
func (e *Store) Connected(since time.Time) []haven.HostID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []haven.HostID
	for id, h := range e.reports {
		if h.At.After(since) && h.Leaving == haven.LeaveNone {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Fingerprint returns a short hash of v's JSON encoding. It panics if v cannot be encoded.
func Fingerprint(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // plain strings and numbers
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

// CompareConditions orders VM readiness results by VM, then by result.
func CompareConditions(a, b peer.VMReady) int {
	return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Ready, b.Ready))
}
