// Package join admits new hosts and renews host certificates. It serves operators' invitations and the
// join protocol of package enroll, and manages the signer: the intermediate CA with which the master
// issues host certificates. Decision record 0039 has the threat model.
package join

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/ratelimit"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config      *config.Live
	Credentials *pki.Credentials
	Host        haven.HostID
	Log         *slog.Logger
	Net         netx.Stack
	Secrets     *config.Secrets
	// SignerFile is where 'haven init' leaves the signer. Optional.
	SignerFile string

	Client   *client.Client
	Ledger   *ledger.Store
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Audit     *operator.Audit
	Consensus *consensus.Node
	Notices   *notices.Sender
	Power     *power.Devices
	Settings  *settings.Store
}

// Server serves joining hosts and keeps this host's certificate fresh.
type Server struct {
	d *Deps

	signerLock chan struct{} // held while the signer changes
	wake       chan struct{} // starts a renewal check
	attempts   *ratelimit.ByAddress
}

// Requests with a valid token can reach BMCs and the ledger, so they have a limit of their own, for
// the whole cluster. The API limits all requests by address.
const (
	attemptEvery = 200 * time.Millisecond
	attemptBurst = 50
)

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Server {
	return &Server{d: &d, signerLock: make(chan struct{}, 1), wake: make(chan struct{}, 1), attempts: ratelimit.New(attemptEvery, attemptBurst, 1)}
}

// gossipKeys returns the keys in use. The first one encrypts.
func (sv *Server) gossipKeys() (keys [][]byte) {
	for _, k := range sv.d.Consensus.Gossip.Ring() {
		keys = append(keys, k)
	}
	return keys
}

// checkSettingsInLedger returns an error unless the settings are in the ledger, which joining builds on.
func (sv *Server) checkSettingsInLedger() error {
	inLedger := false
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { inLedger = s.Settings != nil })
	switch {
	case inLedger:
		return nil
	case sv.d.Config.Current().Managed():
		return fmt.Errorf("the settings are not in the ledger yet; try again in a moment: %w", haven.ErrUnavailable)
	}
	return api.Refused("this cluster is configured by files; move its settings into the ledger first, with 'haven config adopt'")
}

// commit commits one command that no operator's request caused.
func (sv *Server) commit(ctx context.Context, c ledger.Command) error {
	errs, err := sv.d.Consensus.Commit(ctx, c)
	if err != nil {
		return err
	}
	return errs[0]
}
