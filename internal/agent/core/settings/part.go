// Package settings keeps the cluster's settings in the ledger. The master validates and commits
// changes. Every agent fetches each new version, saves it in its cache and puts it in force.
package settings

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	// Cache is what Config was built from; nil if that was a file.
	Cache  *config.Cache
	Config *config.Live
	Host   haven.HostID
	Log    *slog.Logger
	// ReadFile reads the configuration file again, without the cache. Optional.
	ReadFile func() (*config.Config, error)
	// ReadLocal reads its local keys again. Optional.
	ReadLocal func() (*config.Config, error)
	// CheckFile returns why an agent would not start with that file. Optional.
	CheckFile func() error
	// Save replaces the cache. If nil, settings are kept in memory only.
	Save    func(config.Cache) error
	Secrets *config.Secrets

	Evidence *evidence.Store
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Consensus *consensus.Node
	Hosts     *members.List

	// The functions below come from parts that are built later. They are called only once all parts exist.

	// Audit returns the part that records and forwards operators' requests.
	Audit func() Audit
	// CheckCuts refuses a configuration that would lose track of a storage cut in force.
	CheckCuts func(next *config.Config) error
	// ReportSoon triggers an early report to the master.
	ReportSoon func()
	// TransitionReason returns why the previous timing or a removed store still applies, or "".
	TransitionReason func() string
	// TestDevices tests the fence devices that a proposal changes.
	TestDevices func(ctx context.Context, p *Proposal) error
}

// Audit records operators' requests, and forwards them to the master.
type Audit interface {
	Sign(q *client.Act, c *api.Call) error
	Forward(ctx context.Context, c *api.Call, q any) (any, error)
	AtMaster(serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error)
	Commit(ctx context.Context, cmds ...ledger.Command) error
	Describe(ctx context.Context, text string)
	Skip(ctx context.Context)
	Acted(c *api.Call, q client.Act)
	ChangedSettings(c *api.Call, q client.Act, changes []client.SettingChange)
}

// Store holds the settings that this host runs, and changes the cluster's while it is the master.
type Store struct {
	d      *Deps
	guards []Guard

	changeLock chan struct{} // held while the master prepares and commits a version
	applyLock  chan struct{} // held while this host saves and applies one
	wakeups    chan struct{}

	dataDisk, configDisk *disk

	running   atomic.Pointer[document]     // nil while the file is in force
	saved     atomic.Pointer[document]     // what the cache has
	previous  atomic.Pointer[document]     // what ran before; other hosts fetch the difference
	inLedger  atomic.Pointer[document]     // see committed
	lastDelta atomic.Pointer[versionDelta] // see difference

	mu               sync.Mutex
	announced        hostVersion // the version that the master last announced
	newerOnHost      hostVersion // the newest version that a host runs and the ledger lacks
	notAppliedReason string      // why the latest version is not in force
	runningProblem   string      // what is wrong with the version in force: it is not saved, or a secret is unreadable
	badFile          string      // why the agent would not start again; see WatchFile
	appliedAt        time.Time
	behindSince      map[haven.HostID]time.Time // since when each host has reported another version than the ledger's
}

// hostVersion is a version of the settings, and a host that has it.
type hostVersion struct {
	host haven.HostID
	id   peer.SettingsID
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Store {
	st := &Store{
		d: &d, changeLock: make(chan struct{}, 1), applyLock: make(chan struct{}, 1), wakeups: make(chan struct{}, 1),
		behindSince: map[haven.HostID]time.Time{}, dataDisk: newDisk(), configDisk: newDisk(),
	}
	if d.Cache != nil {
		st.running.Store(newDocument(*d.Cache))
		st.saved.Store(st.running.Load())
	}
	return st
}

// AddGuard adds a check of every change. It must be called before the agent runs.
func (st *Store) AddGuard(g Guard) { st.guards = append(st.guards, g) }

// Managed reports whether this host runs settings of the ledger, and not those of its file.
func (st *Store) Managed() bool { return st.running.Load() != nil }

// Version returns the version that this host runs, or 0 for its file.
func (st *Store) Version() uint64 { return st.running.Load().identity().Version }

// keys returns the gossip keys. The first is the primary key, which encrypts new secrets.
func (st *Store) keys() (keys [][]byte) {
	for _, k := range st.d.Consensus.Gossip.Ring() {
		keys = append(keys, k)
	}
	return keys
}

// acquire takes a lock that is a channel, unless ctx ends first.
func acquire(ctx context.Context, lock chan struct{}) (release func(), err error) {
	select {
	case lock <- struct{}{}:
		return func() { <-lock }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("another change of the settings is in progress: %w", haven.ErrUnavailable)
	}
}
