package evidence

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

type rejection struct {
	id  peer.Identity
	why error
	at  time.Time
}

// RejectionTTL is how long a rejection is cached. Each attempt to register costs a Raft log entry.
const RejectionTTL = 5 * time.Second

// AddRejection records that the ledger rejected an identity.
func (e *Store) AddRejection(id peer.Identity, why error, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.rejections[id.Host] = rejection{id, why, at}
}

// LastRejection returns why the ledger rejected exactly this identity within RejectionTTL, or nil.
func (e *Store) LastRejection(id peer.Identity, now time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r, ok := e.rejections[id.Host]; ok && r.id == id && now.Sub(r.at) < RejectionTTL {
		return r.why
	}
	return nil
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
