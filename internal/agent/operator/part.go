package operator

import (
	"log/slog"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/coalesce"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config          *config.Live
	Credentials     *pki.Credentials
	Host            haven.HostID
	Log             *slog.Logger
	Notifier        notices.Notifier
	PendingActsFile string // holds audit entries made without a quorum
	Version         string

	Client   *client.Client
	Evidence *evidence.Store
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Tasks    *sync.WaitGroup // owns power commands that outlive their request

	Actions      *master.Actions
	MasterServer *master.Server
	Consensus    *consensus.Node
	Detector     *detect.Loop
	Doctor       *diagnose.Doctor
	Fencer       *fence.Fencer
	Heartbeats   *heartbeat.Stores
	Hosts        *members.List
	Keyring      *keyring.Ring
	Master       *master.Reconciler
	Notices      *notices.Sender
	Planner      *predict.Planner
	Power        *power.Devices
	Revoked      *revoked.List
	SelfCheck    *detect.SelfCheck
	Views        *views.Views
}

// Audit records operators' actions in the ledger and forwards their requests to the master.
type Audit struct {
	d *Deps

	pendingActs *pending.Queue
}

// Commands carries out the operator's write requests.
type Commands struct {
	d     *Deps
	audit *Audit

	tokenLookups coalesce.Group[api.TokenHash, client.Token]
}

// API is the route table of the operator API.
type API struct {
	d        *Deps
	audit    *Audit
	commands *Commands
	added    []api.Route // of other packages

	Sessions *api.Sessions
}

// Parts holds the parts of this package.
type Parts struct {
	Audit    *Audit
	Commands *Commands
	API      *API
}

// New returns the parts without starting them. It does no I/O.
func New(d Deps) *Parts {
	audit := &Audit{d: &d}
	commands := &Commands{d: &d, audit: audit}
	commands.tokenLookups.Spacing = tokenLookupSpacing
	routes := &API{d: &d, audit: audit, commands: commands, Sessions: api.NewSessions(commands)}
	routes.Sessions.Revoked = d.Credentials.CheckRevoked
	return &Parts{Audit: audit, Commands: commands, API: routes}
}
