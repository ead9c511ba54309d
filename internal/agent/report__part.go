package agent

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/vmrestart"
)

// reportDeps is what this package needs from the host and from other parts of the agent.
type reportDeps struct {
	Boot        haven.BootID
	Boottime    func() time.Duration
	Config      *config.Config
	Credentials *pki.Credentials
	Host        haven.HostID
	Hypervisor  Hypervisor
	Incarnation haven.Incarnation
	Log         *slog.Logger
	State       haven.StateID
	UUID        string
	Version     string

	Evidence  *evidence
	Executor  *vmrestart.Executor
	Inventory *watcher
	Ledger    *ledger.Store
	Mux       *tlsmux.Mux
	Peers     *peer.Calls

	Capabilities *inventoryCapabilities
	Consensus    *consensusNode
	DataDisk     *datadiskMonitor
	Definitions  *vmsDefinitions
	Detector     *detectLoop
	Health       *vmsHealth
	Heartbeats   *heartbeatStores
	Hosts        *membersList
	Orders       *vmsOrders
	SelfFence    *selffenceGuard
}

// reportReporter sends this host's state to the master and applies the master's answer.
type reportReporter struct {
	d *reportDeps

	newMaster chan struct{}
	reporting atomic.Pointer[underway] // the report that is being made, if any
	mu        sync.Mutex
	isTold    bool
	rejected  string
	leave     haven.LeaveReason
	// leaveTold says that a master took a report with it since tellLeaving began.
	leaveTold bool
	made      uint64 // reports
	// asks is what they want of the ledger for the watchdog, since the one so numbered.
	asks      haven.Watchdog
	asksSince uint64
}

// newReportPart returns the part without starting it. It does no I/O.
func newReportPart(d reportDeps) *reportReporter {
	p := &reportReporter{d: &d}
	p.newMaster = make(chan struct{}, 1)
	return p
}
