package agent

import (
	"log/slog"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
)

// operatorDeps is what this package needs from the host and from other parts of the agent.
type operatorDeps struct {
	Config          *config.Config
	Credentials     *pki.Credentials
	Host            haven.HostID
	Hypervisor      Hypervisor
	Log             *slog.Logger
	Notifier        Notifier
	PendingActsFile string
	Version         string

	Client   *client.Client
	Clock    clock
	Evidence *evidence
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup

	Actions    *masterActions
	Consensus  *consensusNode
	Detector   *detectLoop
	Doctor     *diagnoseDoctor
	Fencer     *fenceFencer
	Heartbeats *heartbeatStores
	Hosts      *membersList
	Keyring    *keyringRing
	Master     *masterReconciler
	Notices    *noticesSender
	Planner    *masterPlanner
	Power      *powerDevices
	Reporter   *reportReporter
	SelfCheck  *detectSelfCheck
}

// operatorAudit records operators' actions in the ledger and forwards their requests to the master.
type operatorAudit struct {
	d *operatorDeps

	pendingActs *pending.Queue
}

// operatorViews answers the operator's read requests.
type operatorViews struct {
	d *operatorDeps

	boarding boarding
}

// operatorCommands carries out the operator's write requests.
type operatorCommands struct {
	d       *operatorDeps
	toAudit *operatorAudit
	toViews *operatorViews
}

// operatorAPI is the route table of the operator API.
type operatorAPI struct {
	d          *operatorDeps
	toAudit    *operatorAudit
	toCommands *operatorCommands
	toViews    *operatorViews

	sessions *api.Sessions
}

// operatorParts holds the parts of this package.
type operatorParts struct {
	audit    *operatorAudit
	views    *operatorViews
	commands *operatorCommands
	aPI      *operatorAPI
}

// newOperatorPart returns the parts without starting them. It does no I/O.
func newOperatorPart(d operatorDeps) *operatorParts {
	p := &operatorParts{
		audit:    &operatorAudit{d: &d},
		views:    &operatorViews{d: &d},
		commands: &operatorCommands{d: &d},
		aPI:      &operatorAPI{d: &d},
	}
	p.commands.toAudit, p.commands.toViews = p.audit, p.views
	p.aPI.toAudit, p.aPI.toCommands, p.aPI.toViews = p.audit, p.commands, p.views

	p.aPI.sessions = api.NewSessions(p.aPI.toCommands)
	return p
}
