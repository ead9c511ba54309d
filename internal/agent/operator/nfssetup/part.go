// Package nfssetup sets up NFS fencing, in which the master logs in to the NFS server and has it deny a
// failed host's access (a "denial"). The package creates the cluster's SSH key, compares the hosts' mounts
// with what the server sees, and adds the fence device to the settings. It never fences a host itself.
package nfssetup

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
)

// Machine is a host's access to its mounts and their servers.
type Machine struct {
	Net netx.Stack
	// MountTable returns the text of /proc/self/mountinfo.
	MountTable func() string
	// Source returns the local address from which the host reaches the given address, with the prefix length
	// of its subnet.
	Source func(ctx context.Context, to netip.Addr) (netip.Prefix, error)
	// HasAddress reports whether an interface of the host has an address.
	HasAddress func(netip.Addr) bool
	// Resolve follows the symbolic links in paths. It may leave out those that do not exist.
	Resolve func(ctx context.Context, paths []string) (map[string]string, error)
}

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config  *config.Live
	Host    haven.HostID
	Log     *slog.Logger
	Machine *Machine // nil on a simulated host
	Secrets *config.Secrets

	Ledger   *ledger.Store
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Audit     settings.Audit
	Consensus *consensus.Node
	Settings  *settings.Store
}

// Setup handles operators' requests on the master, and the master's calls on each host.
type Setup struct{ d *Deps }

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Setup { return &Setup{d: &d} }

func (su *Setup) key() (string, error) {
	return su.d.Secrets.File(config.SecretPrefix + config.NFSKeyName).Text()
}
