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

// Store holds what others told this agent and what it found out by asking.
// It is bounded by the number of hosts.
type Store struct {
	mu      sync.Mutex
	reports map[haven.HostID]*HostReport
	probes  map[haven.HostID][]detector.Probe
	// beats are what neighbours that were asked about a suspect read of its beats.
	beats map[haven.HostID]map[haven.HostID]NeighbourBeats
	// rejections are what the ledger said of identities that it does not take.
	rejections map[haven.HostID]rejection
	// disowned are the latest reports of hosts that the ledger does not take.
	disowned map[haven.HostID]*HostReport
	// protected is what each host was told last of its protected VMs.
	protected map[haven.HostID]ProtectedList
	// acked is when the master last answered this agent, and who it was. earlier is
	// the last answer of the master before that one.
	acked, earlier Ack
}

// HostReport is the latest report of one host.
type HostReport struct {
	peer.Report
	At time.Time
	// LastInventory is the latest one, which not every report repeats.
	LastInventory haven.Inventory
	inventorySHA  string
	Capabilities  haven.HostOffers // likewise
	offersSHA     string
}

type Ack struct {
	From haven.HostID
	Boot haven.BootID
	At   time.Time
	// LeaveRunning says why this host is to stop no VMs should it be isolated.
	LeaveRunning string
}

// NeighbourBeats is what a neighbour read of a suspect's beats when it was asked.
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

// RejectionFor is how long the ledger is not asked again about an identity that
// it rejected: each question is an entry in the log.
const RejectionFor = 5 * time.Second

// maxProbes bounds the probes kept about one host: some rounds of the three
// kinds by every neighbour that is asked.
const maxProbes = 64

func NewStore() *Store {
	return &Store{
		reports: map[haven.HostID]*HostReport{}, probes: map[haven.HostID][]detector.Probe{}, rejections: map[haven.HostID]rejection{},
		beats: map[haven.HostID]map[haven.HostID]NeighbourBeats{}, disowned: map[haven.HostID]*HostReport{}, protected: map[haven.HostID]ProtectedList{},
	}
}

// AddReport takes in a host's report. It says whether the host's inventory is at
// hand, and whether the report tells more than that the host still lives.
func (e *Store) AddReport(r *peer.Report, at time.Time) (known, news bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &HostReport{Report: *r, At: at}
	old := e.reports[r.Host]
	if old != nil && old.Identity == r.Identity && r.Number < old.Number {
		return old.inventorySHA == r.InventorySHA, false // see outdated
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
	if old != nil && old.Boot == r.Boot && old.offersSHA == r.OffersSHA {
		h.Capabilities, h.offersSHA = old.Capabilities, old.offersSHA
	}
	if r.Offers != nil {
		h.Capabilities, h.offersSHA = *r.Offers, r.OffersSHA
	}
	h.Inventory, h.Offers = nil, nil
	e.reports[r.Host] = h
	known = h.inventorySHA == r.InventorySHA && h.offersSHA == r.OffersSHA
	return known, news || !known
}

// ProtectedList is how the protected VMs stand with one host, and a name for just that.
type ProtectedList struct {
	VMs []haven.VMStanding
	SHA string
}

// ProtectedFingerprint returns the name of a host's list; it is worked out when that changed.
func (e *Store) ProtectedFingerprint(host haven.HostID, vms []haven.VMStanding) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if last, ok := e.protected[host]; !ok || !slices.Equal(last.VMs, vms) {
		e.protected[host] = ProtectedList{vms, Fingerprint(vms)}
	}
	return e.protected[host].SHA
}

// AddRejectedReport keeps what a host that the ledger does not take says of its VMs. It says
// whether the host's inventory is at hand.
func (e *Store) AddRejectedReport(r *peer.Report, at time.Time) (known bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &HostReport{At: at, inventorySHA: r.InventorySHA}
	if old := e.disowned[r.Host]; r.Inventory != nil {
		h.LastInventory = *r.Inventory
	} else if old != nil && old.inventorySHA == r.InventorySHA {
		h.LastInventory = old.LastInventory
	} else {
		return false
	}
	e.disowned[r.Host] = h
	return true
}

// RejectedVMs are the VMs of a host that the ledger does not take, if it said so since the
// given moment.
func (e *Store) RejectedVMs(host haven.HostID, since time.Time) []haven.VMInfo {
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.disowned[host]; h != nil && h.At.After(since) {
		return h.LastInventory.VMs
	}
	return nil
}

// Outdated says whether a newer report of the same life of an agent came before.
// One that was given up by its sender may still arrive, after what it says was
// taken back.
func (e *Store) Outdated(r *peer.Report) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.reports[r.Host]
	return old != nil && old.Identity == r.Identity && r.Number < old.Number
}

// AddRejection notes that the ledger does not take a host as it describes itself.
func (e *Store) AddRejection(id peer.Identity, why error, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.rejections[id.Host] = rejection{id, why, at}
}

// LastRejection returns why the ledger rejected just this identity lately.
func (e *Store) LastRejection(id peer.Identity, now time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r, ok := e.rejections[id.Host]; ok && r.id == id && now.Sub(r.at) < RejectionFor {
		return r.why
	}
	return nil
}

// ForgetReports drops all reports: they were sent to a master that this agent
// is not any more.
func (e *Store) ForgetReports() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.reports = map[haven.HostID]*HostReport{}
	clear(e.rejections)
	clear(e.beats)
	clear(e.disowned)
	clear(e.protected)
}

func (e *Store) AddAck(heard Ack) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.acked.From != heard.From {
		e.earlier = e.acked
	}
	e.acked = heard
}

func (e *Store) AddProbes(host haven.HostID, ps ...detector.Probe) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := append(e.probes[host], ps...)
	e.probes[host] = all[max(0, len(all)-maxProbes):]
}

// AddNeighbourBeats keeps what a neighbour read of a suspect's beats: the latest of each. Only
// words about the suspect count.
func (e *Store) AddNeighbourBeats(suspect haven.HostID, t NeighbourBeats) {
	t.Beats = slices.DeleteFunc(t.Beats, func(b peer.BeatView) bool { return b.Host != suspect })
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.beats[suspect] == nil {
		e.beats[suspect] = map[haven.HostID]NeighbourBeats{}
	}
	e.beats[suspect][t.Observer] = t
}

// NeighbourBeats returns what neighbours said about beats since the given moment, and
// forgets what is older.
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

// ReportOf is the latest report of a host, for reading only; nil when there is none.
func (e *Store) ReportOf(host haven.HostID) *HostReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.reports[host]
}

// ProbesOf are the latest probes of a host, for reading only: more are appended, and
// none is ever changed.
func (e *Store) ProbesOf(host haven.HostID) []detector.Probe {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clip(e.probes[host])
}

// InventoryOf is what a host reported of its VMs last; nothing when it did not.
func (e *Store) InventoryOf(host haven.HostID) haven.Inventory {
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.reports[host]; h != nil {
		return h.LastInventory
	}
	return haven.Inventory{}
}

func (e *Store) LastAck() Ack {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.acked
}

// AckOf is the last answer of this host, if it is the last master or the one before.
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

// Answered lists the hosts that answered a probe of one observer that ended
// since the given instant.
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

// Connected lists the hosts that reported since the given moment.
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

// Fingerprint names plain data by its content.
func Fingerprint(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err) // plain strings and numbers
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

func CompareConditions(a, b peer.VMReady) int {
	return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Ready, b.Ready))
}
