package peer

import (
	"encoding/json"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Identity is who an agent is: the same host may come back as another boot, or
// with another data directory.
type Identity struct {
	Host        haven.HostID      `json:"host"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	Role        haven.Role        `json:"role"`
	Address     string            `json:"address"`
	ServerID    string            `json:"server_id"` // of its Raft server
	// UUID is the system's own, as its firmware tells it; empty when it cannot be read.
	UUID string `json:"uuid,omitempty"`
	// Version is the agent's, for people, and Level the newest level of the ledger that
	// it understands.
	Version string `json:"version,omitempty"`
	Level   int    `json:"level,omitempty"`
}

// Report is what an agent tells the master several times a second.
type Report struct {
	Identity
	// Highest is the newest term that the agent has seen.
	Highest haven.Term `json:"highest_term"`
	// InventorySHA names the inventory; Inventory itself is sent when the master
	// does not know that name.
	InventorySHA string           `json:"inventory_sha"`
	Inventory    *haven.Inventory `json:"inventory,omitempty"`
	Load         haven.HostLoad   `json:"load"`
	// OffersSHA names what the host has for VMs; Offers itself is sent like the
	// inventory. It is empty while nothing is known.
	OffersSHA string            `json:"offers_sha,omitempty"`
	Offers    *haven.HostOffers `json:"offers,omitempty"`
	// ProtectedSHA names the list of protected VMs that the agent has from an earlier answer.
	ProtectedSHA string `json:"protected_sha,omitempty"`
	// Ready is what the agent found out about the VMs that it was asked to watch.
	Ready []VMReady `json:"ready,omitempty"`
	// HungGuests are VMs that run here while their guests hang.
	HungGuests []haven.VMID        `json:"hung_guests,omitempty"`
	Orders     []haven.OrderReport `json:"orders,omitempty"`
	// Refuses says why the agent takes no orders now; empty when it does.
	Refuses string `json:"refuses,omitempty"`
	// Released are the VMs that the agent stopped for a configured response.
	Released []haven.VMID `json:"released,omitempty"`
	// Leaving is set by an agent's last reports.
	Leaving haven.LeaveReason `json:"leaving,omitempty"`
	// Number counts the reports of one incarnation. Of two, the higher one says what
	// the agent wants.
	Number uint64 `json:"number,omitempty"`
	// Watchdog is what the agent wants the ledger to hold of its watchdog. It
	// keeps what the ledger holds until an answer shows the new promise.
	Watchdog haven.Watchdog `json:"watchdog,omitzero"`
	// WatchdogSince is the number of the report that asked for this first; 0 when
	// nothing else was ever asked for. An older report must not come after it.
	WatchdogSince uint64 `json:"watchdog_since,omitempty"`
	// Observer is what the agent says of its own paths, Beats what it reads of
	// all hosts on the stores.
	Observer ObserverView `json:"observer"`
	Beats    []BeatView   `json:"beats,omitempty"`
	// CertificateEnds is when the agent's certificate does.
	CertificateEnds time.Time `json:"certificate_ends,omitzero"`
	// ConfigSHA is a fingerprint of the settings that must be the same on all hosts.
	ConfigSHA string `json:"config_sha,omitempty"`
	// DataDisk is set while the host's data disk is nearly full or full.
	DataDisk *DataDisk `json:"data_disk,omitempty"`
	// Ledger is the latest mark of the agent's own copy of the ledger.
	Ledger LedgerMark `json:"ledger,omitzero"`
}

// LedgerMark is the fingerprint of one copy of the ledger, as it was before one log
// entry. Copies of the same log have the same.
type LedgerMark struct {
	Index uint64 `json:"index"`
	Sum   string `json:"sum"`
}

// VMReady says for how long a VM on the reporting host has met a condition that
// other VMs wait for.
type VMReady struct {
	VM    haven.VMID      `json:"vm"`
	Ready haven.Readiness `json:"ready"`
	For   client.Millis   `json:"for_ms"`
}

// ReadyWish asks an agent to find out whether a VM on its host meets a condition.
type ReadyWish struct {
	VM    haven.VMID      `json:"vm"`
	Ready haven.Readiness `json:"ready"`
}

// ObserverView is what an agent says about its own paths.
type ObserverView struct {
	Majority haven.Tri   `json:"majority"`
	LoopOK   haven.Tri   `json:"loop_ok"`
	Stores   []StoreView `json:"stores,omitempty"`
}

// StoreView is how one agent sees one store.
type StoreView struct {
	Store   string    `json:"store"`
	OwnBack haven.Tri `json:"own_back"`
	Others  haven.Tri `json:"others"`
	Hung    bool      `json:"hung,omitempty"`
	Why     string    `json:"why,omitempty"`
}

// BeatView is one host's beat on one store as one agent reads it. Ages are by
// that agent's clock at the moment of sending.
type BeatView struct {
	Store   string `json:"store"`
	StoreID string `json:"store_id,omitempty"` // the identity of what was read
	// Vouched says that the record was read whole, in a read in which the reader
	// found its own beat as well.
	Vouched bool `json:"vouched,omitempty"`
	// Watchdog is the bound of the armed watchdog that the record tells; 0: none.
	Watchdog   client.Millis     `json:"watchdog_ms,omitempty"`
	Host       haven.HostID      `json:"host"`
	Helper     bool              `json:"helper,omitempty"` // written by the helper
	Absent     bool              `json:"absent,omitempty"`
	Moving     haven.Tri         `json:"moving"`
	Still      bool              `json:"still,omitempty"`   // see storagebeat.View
	Undated    bool              `json:"undated,omitempty"` // likewise
	Late       client.Millis     `json:"late_ms,omitempty"` // likewise
	ReadAge    client.Millis     `json:"read_age_ms"`
	ChangedAge client.Millis     `json:"changed_age_ms"`
	Boot       haven.BootID      `json:"boot,omitempty"`
	Interval   client.Millis     `json:"interval_ms,omitempty"`
	Isolated   haven.Tri         `json:"isolated"`
	SeesOthers haven.Tri         `json:"sees_others"`
	Left       haven.LeaveReason `json:"left,omitempty"`
	// State, Incarnation and Sequence tell, with Boot, which record was read; an older
	// agent leaves them out.
	State       haven.StateID     `json:"state,omitempty"`
	Incarnation haven.Incarnation `json:"incarnation,omitempty"`
	Sequence    uint64            `json:"sequence,omitempty"`
}

// Ack is the master's answer to a report.
type Ack struct {
	Master haven.HostID `json:"master"`
	Term   haven.Term   `json:"term"`
	// Registered says that the ledger has the agent as it described itself. Until
	// then it takes no orders. Rejected says why it never will.
	Registered bool   `json:"registered"`
	Rejected   string `json:"rejected,omitempty"`
	// WantInventory asks to send the inventory with the next report, and what the host
	// has for VMs.
	WantInventory bool `json:"want_inventory,omitempty"`
	// Protected are the protected VMs that the host has defined, SetAside those of
	// them whose definitions it is to set aside, because they run elsewhere.
	Protected []haven.VMStanding `json:"protected,omitempty"`
	SetAside  []haven.VMID       `json:"set_aside,omitempty"`
	// ProtectedSHA names Protected, which is left out when the report had that name.
	ProtectedSHA string `json:"protected_sha,omitempty"`
	// LeaveRunning says why the agent is to stop no VMs should it be isolated: recovery
	// is disarmed, or its host is in maintenance. Empty when it may, as configured.
	LeaveRunning string `json:"leave_running,omitempty"`
	// Watch are the hosts whose beats the master wants to hear of whatever they
	// do; of others it wants to hear only when their beats stand still.
	Watch []haven.HostID `json:"watch,omitempty"`
	// Ready are the conditions of VMs that the master wants to hear of.
	Ready []ReadyWish `json:"ready,omitempty"`
	// Slot is the agent's place on stores with numbered places; 0 when it has none.
	Slot uint16 `json:"slot,omitempty"`
	// Watchdog is what the ledger holds of the agent's watchdog in this boot.
	Watchdog haven.Watchdog `json:"watchdog,omitzero"`
	// Verified is how long before this answer the master began the latest question
	// to the majority that said that it leads; negative when there was none, and
	// when the answer does not say.
	Verified client.Millis `json:"verified_ms"`
	// Every is how long to wait before the next report.
	Every client.Millis `json:"every_ms"`
}

// UnmarshalJSON takes an answer that does not say when the master was verified, as
// one of another version may not, for that of one that never was: its answer is no
// life (P2).
func (a *Ack) UnmarshalJSON(data []byte) error {
	type plain Ack
	p := plain{Verified: -1}
	if err := json.Unmarshal(data, &p); err != nil {
		return err
	}
	*a = Ack(p)
	return nil
}

// DataDisk describes a data directory that is short of space or cannot be written.
type DataDisk struct {
	// Full means that writes fail. Otherwise the disk is nearly full.
	Full bool `json:"full,omitempty"`
	// Detail names the directory, and gives the free space or the error.
	Detail string `json:"detail"`
}
