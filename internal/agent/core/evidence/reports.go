package evidence

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/hostinfo/usage"
)

// HostReport is the latest report of one host.
type HostReport struct {
	peer.Report
	At time.Time
	// Since is when this agent process began to report, or resumed after a gap of more than reportGap.
	Since time.Time
	// LastInventory is the latest inventory, however old; see CurrentInventory. Not every report repeats it.
	LastInventory   haven.Inventory
	inventorySHA    string
	running         []haven.VMID           // of LastInventory
	Capabilities    haven.HostCapabilities // also not repeated in every report
	capabilitiesSHA string
	Guests          []gueststatus.Report // likewise; empty unless the store has those of the latest report
	guestsSHA       string
	usageAt         time.Time             // when Usage arrived
	dropouts        map[string]dropoutRun // by store
	acknowledged    *ProtectedList        // the latest list that this boot is known to have received, or nil

	// LastListed are the VMs of the latest complete inventory in this boot. They are only for display.
	LastListed []haven.VMInfo
}

// CurrentInventory returns the host's inventory if the report is at most maxAge old. Otherwise, and without a report,
// it returns an empty and incomplete one, whose answer for every VM is unknown.
func (r *HostReport) CurrentInventory(maxAge time.Duration) haven.Inventory {
	if r == nil || time.Since(r.At) > maxAge {
		return haven.Inventory{}
	}
	return r.LastInventory
}

// reportGap is the longest time between two reports of a host that has not been away.
const reportGap = 5 * time.Second

// AddReport stores a host's report. A report may omit the inventory, the capabilities or the guests if they
// are unchanged, and carry only their fingerprints. The first result is true if the store has the
// data for all fingerprints. The second is true if the report needs the master's attention, and
// false if it only shows that the host is still alive.
func (e *Store) AddReport(r *peer.Report, at time.Time) (known, news bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := &HostReport{Report: *r, At: at, Since: at}
	old := e.reports[r.Host]
	if old != nil && old.Identity == r.Identity && r.Number < old.Number {
		return old.inventorySHA == r.InventorySHA, false // see HasNewerReport
	}
	news = hasNews(old, r)
	if old != nil && old.Identity == r.Identity && at.Sub(old.At) <= reportGap {
		h.Since = old.Since
	}
	if old != nil && old.Boot == r.Boot && old.inventorySHA == r.InventorySHA {
		h.LastInventory, h.inventorySHA, h.running = old.LastInventory, old.inventorySHA, old.running
	}
	if r.Inventory != nil {
		h.LastInventory, h.inventorySHA, h.running = *r.Inventory, r.InventorySHA, lastalive.Running(r.Inventory)
		e.LastAlive.ObserveStarts(r.Host, r.Boot, r.Inventory, at)
		for vm, age := range r.RunningFor {
			e.LastAlive.BackdateStart(r.Host, r.Boot, vm, at.Add(-age.Duration()))
		}
	}
	if h.LastInventory.Complete {
		h.LastListed = h.LastInventory.VMs
	} else if old != nil && old.Boot == r.Boot {
		h.LastListed = old.LastListed
	}
	e.LastAlive.Observe(r.Host, lastalive.Report, lastalive.Stamp{Boot: r.Boot, At: at, VMs: h.running, Complete: h.LastInventory.Complete})
	if old != nil && old.Boot == r.Boot && old.capabilitiesSHA == r.CapabilitiesSHA {
		h.Capabilities, h.capabilitiesSHA = old.Capabilities, old.capabilitiesSHA
	}
	if r.SentCapabilities != nil {
		h.Capabilities, h.capabilitiesSHA = *r.SentCapabilities, r.CapabilitiesSHA
	}
	h.keepGuests(old)
	if sent, ok := e.protected[r.Host]; ok && sent.SHA == r.ProtectedSHA {
		h.acknowledged = new(sent)
	} else if old != nil && old.Boot == r.Boot {
		h.acknowledged = old.acknowledged
	}
	h.Inventory, h.RunningFor, h.SentCapabilities = nil, nil, nil
	h.usageAt = at
	if r.Usage == nil && old != nil && old.Boot == r.Boot && at.Sub(old.usageAt) < 3*usage.Interval {
		h.Usage, h.usageAt = old.Usage, old.usageAt
	}
	h.countDropouts(old)
	e.reports[r.Host] = h
	known = h.inventorySHA == r.InventorySHA && h.capabilitiesSHA == r.CapabilitiesSHA && h.guestsSHA == r.GuestsSHA
	return known, news || !known
}

// keepGuests takes the guests from the report or, if they are unchanged, from the previous one, which may be nil.
func (r *HostReport) keepGuests(old *HostReport) {
	switch {
	case len(r.SentGuests) > 0:
		r.Guests, r.guestsSHA = r.SentGuests, r.GuestsSHA
	case old != nil && old.guestsSHA == r.GuestsSHA:
		r.Guests, r.guestsSHA = old.Guests, old.guestsSHA
	}
	r.SentGuests = nil
}

// TakenForUnprotected returns the host's running VMs that are missing from the latest list of protected VMs which it
// has acknowledged. It returns none if it has not acknowledged a list to this master.
func (r *HostReport) TakenForUnprotected() []haven.VMID {
	if r.acknowledged == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.running), func(id haven.VMID) bool {
		return slices.ContainsFunc(r.acknowledged.VMs, func(vm haven.VMAssignment) bool { return vm.VM == id })
	})
}

// hasNews reports whether a report tells the master more than the host's previous one, which may be nil.
func hasNews(old *HostReport, r *peer.Report) bool {
	switch {
	case old == nil, old.Identity != r.Identity: // It is the first report under this identity.
		return true
	case r.Inventory != nil, r.SentCapabilities != nil: // A host omits these once the master has them.
		return true
	case old.Leaving != r.Leaving, old.WhyRefusesOrders != r.WhyRefusesOrders: // The host's availability has changed.
		return true
	case !slices.Equal(old.Orders, r.Orders), old.guestsSHA != r.GuestsSHA:
		return true
	case !slices.Equal(old.StoppedByResponse, r.StoppedByResponse), !slices.Equal(old.HungGuests, r.HungGuests):
		return true
	default:
		return !slices.EqualFunc(old.Ready, r.Ready, func(x, y peer.VMReady) bool { return CompareReadiness(x, y) == 0 })
	}
}

// CompareReadiness orders VM readiness results by VM, then by result.
func CompareReadiness(a, b peer.VMReady) int {
	return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Ready, b.Ready))
}

// HasNewerReport reports whether a newer report of the same agent process has already arrived. A report that its
// sender gave up on can still arrive after its content was superseded.
func (e *Store) HasNewerReport(r *peer.Report) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.reports[r.Host]
	return old != nil && old.Identity == r.Identity && r.Number < old.Number
}

// ReportOf returns the latest report of a host, or nil. The caller must not modify it.
func (e *Store) ReportOf(host haven.HostID) *HostReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.reports[host]
}

// LastInventoryOf returns the inventory that a host reported last, however long ago, or the zero value.
func (e *Store) LastInventoryOf(host haven.HostID) haven.Inventory {
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.reports[host]; h != nil {
		return h.LastInventory
	}
	return haven.Inventory{}
}

// Connected returns the hosts that reported after since and are not leaving, sorted.
func (e *Store) Connected(since time.Time) []haven.HostID {
	return e.hostsWhere(func(h *HostReport) bool { return h.At.After(since) && h.Leaving == haven.LeaveNone })
}

// Reporting returns the hosts that reported after since, sorted. It includes those that are leaving.
func (e *Store) Reporting(since time.Time) []haven.HostID {
	return e.hostsWhere(func(h *HostReport) bool { return h.At.After(since) })
}

func (e *Store) hostsWhere(match func(*HostReport) bool) []haven.HostID {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []haven.HostID
	for id, h := range e.reports {
		if match(h) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// ProtectedList is the status of the protected VMs as one host sees it, and its fingerprint.
type ProtectedList struct {
	VMs []haven.VMAssignment
	SHA string
}

// ProtectedFingerprint returns the fingerprint of a host's list. It is recomputed only when the list
// changes.
func (e *Store) ProtectedFingerprint(host haven.HostID, vms []haven.VMAssignment) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if last, ok := e.protected[host]; !ok || !slices.Equal(last.VMs, vms) {
		e.protected[host] = ProtectedList{vms, Fingerprint(vms)}
	}
	return e.protected[host].SHA
}
