// Package membership changes the host list of a running cluster: it guards each change of the
// settings, removes hosts, and finds out whether this host was removed.
package membership

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/revoked"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config      *config.Live
	Credentials *pki.Credentials
	Host        haven.HostID
	Log         *slog.Logger

	Evidence *evidence.Store
	Ledger   *ledger.Store
	Mux      *tlsmux.Mux

	Audit     *operator.Audit
	Commands  *operator.Commands
	Consensus *consensus.Node
	Hosts     *members.List
	Reporter  *report.Reporter
	Revoked   *revoked.List
	Settings  *settings.Store

	// RestoreAutostarts restores the autostart of the VMs that stay with this host after its removal.
	RestoreAutostarts func(ctx context.Context)
}

// Keeper validates changes of the host list, carries out removals and notices this host's own removal.
type Keeper struct {
	d *Deps

	removed atomic.Bool           // this host is no member any more
	failure atomic.Pointer[error] // why the last step of a removal failed
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Keeper { return &Keeper{d: &d} }
