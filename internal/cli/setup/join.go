package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// Cluster is the cluster that issued a token, as [enroll.Client] reaches it.
type Cluster interface {
	Preview(ctx context.Context, a enroll.Applicant) (enroll.Preview, error)
	Redeem(ctx context.Context, a enroll.Applicant) (enroll.Grant, error)
	Withdraw(ctx context.Context, a enroll.Applicant) error
}

// Invitation is what the operator gives to a joining host.
type Invitation struct {
	Token enroll.Token
	// Dial connects to the token's cluster.
	Dial func(context.Context) (Cluster, error)
	// Address is zero to use the one that the cluster expects, or else the one on the route to it.
	Address netip.Addr
	// Certificate and Key are set if they were made elsewhere.
	Certificate, Key []byte
}

// undoTimeout bounds the undoing of a failed join, which also follows an interrupt.
const undoTimeout = 3 * time.Minute

// joining is one run of Join.
type joining struct {
	*Host
	layout
	Invitation
	cluster   Cluster
	applicant enroll.Applicant
	result    Result
}

// Join makes this host a member of the token's cluster. It uses the token only after all
// checks have passed, and takes the join back if a later step fails. On a member it changes
// nothing but services that do not run.
func (h *Host) Join(ctx context.Context, in Invitation) (Result, error) {
	j := &joining{Host: h, layout: h.layout(), Invitation: in}
	j.applicant = enroll.Applicant{Host: in.Token.Host, Address: in.Address, Certificate: in.Certificate}
	if !h.matchesHostname(in.Token.Host) {
		return Result{}, fmt.Errorf("the token is for %s, but this host is called %s; run this command there, or 'haven host add' with this host's name",
			in.Token.Host, h.Hostname)
	}
	unlock, err := j.lock()
	if err != nil {
		return Result{}, err
	}
	defer unlock()
	was, err := j.readPending()
	switch {
	case err != nil:
	case was.Command != "" && was != j.pending():
		err = fmt.Errorf("'haven %s' for cluster %s was interrupted on this host; repeat it, or undo it with 'haven reset'", was.Command, was.Cluster)
	case h.Installed():
		err = j.resumeMembership(ctx, was.Command != "")
	case was.Command == "" && !j.hasRemovedMarker():
		if err = j.refuseLeftovers(); err == nil {
			err = j.checkAndJoin(ctx, true)
		}
	default:
		err = j.checkAndJoin(ctx, j.hasRemovedMarker())
	}
	return j.result, err
}

func (j *joining) pending() pending { return pending{Command: "join", Cluster: j.Token.Cluster} }

// resumeMembership handles a host that has the files of a member.
func (j *joining) resumeMembership(ctx context.Context, interrupted bool) error {
	cfg, id, err := j.loadInstalled(j.Token.Cluster)
	if err != nil {
		return err
	}
	if ca, err := os.ReadFile(cfg.API.CAFile); err == nil && j.Token.Pin.Find(ca) == nil {
		return fmt.Errorf("this host is a member of another cluster that is also called %s; run 'haven reset', and repeat this command", cfg.Cluster)
	}
	if j.applicant.Key, err = os.ReadFile(cfg.API.KeyFile); err != nil {
		return fmt.Errorf("cannot read this host's key: %w", err)
	}
	if !interrupted && j.checkHealthyMember(ctx, id) != nil && j.invitedAgain(ctx) {
		return j.checkAndJoin(ctx, true)
	}
	if own := cfg.Hosts[id].Address; j.Address.IsValid() && j.Address != own {
		return fmt.Errorf("this host is a member with the address %s, not %s. %s", own, j.Address, holds.ChangeAddress(j.Address.String()).For(id, ""))
	}
	j.result.describe(cfg, id)
	if interrupted {
		j.result.Changed = true
		return j.finishOrUndo(ctx, j.startAndAwaitHealthy(ctx, &j.result))
	}
	return j.startAndAwaitHealthy(ctx, &j.result)
}

// invitedAgain reports whether the token is an unused one. Then the host was removed while it
// was down, and has not learned of it.
func (j *joining) invitedAgain(ctx context.Context) bool {
	preview, err := j.preview(ctx)
	return err == nil && !preview.Joined
}

func (j *joining) connect(ctx context.Context) error {
	if j.cluster != nil {
		return nil
	}
	cluster, err := j.Dial(ctx)
	if err == nil {
		j.cluster = cluster
	}
	return err
}

func (j *joining) preview(ctx context.Context) (enroll.Preview, error) {
	if err := j.connect(ctx); err != nil {
		return enroll.Preview{}, err
	}
	return j.cluster.Preview(ctx, j.applicant)
}

// checkAndJoin checks this host and joins. If former is set, it stops the services and moves aside the files of
// any earlier membership before it uses the token.
func (j *joining) checkAndJoin(ctx context.Context, former bool) error {
	if err := j.chooseKey(); err != nil {
		return err
	}
	preview, err := j.preview(ctx)
	if err != nil {
		return err
	}
	if !preview.Joined {
		if err := j.check(ctx, preview); err != nil {
			return err
		}
		if !preview.Signer && j.Certificate == nil {
			return j.requestCertificate(preview)
		}
	}
	if former {
		if err := j.retireOldInstallation(ctx); err != nil {
			return err
		}
	}
	if err := writeFile(j.file(joinKeyFile), j.applicant.Key, 0o600); err != nil {
		return err
	}
	if err := j.writePending(j.pending()); err != nil {
		return err
	}
	j.result.Changed = true
	return j.finishOrUndo(ctx, j.redeem(ctx))
}

// chooseKey takes the operator's key, that of an earlier attempt, or a new one.
func (j *joining) chooseKey() (err error) {
	if j.applicant.Key = j.Key; j.Key != nil {
		return nil
	}
	if j.applicant.Key, err = os.ReadFile(j.file(joinKeyFile)); errors.Is(err, fs.ErrNotExist) {
		j.applicant.Key, err = pki.NewHostKey()
	}
	return err
}

// requestCertificate writes a signing request for a CA that is not online.
func (j *joining) requestCertificate(p enroll.Preview) error {
	request, err := pki.NewRequest(p.Cluster, p.Host, p.Address, j.applicant.Key)
	if err != nil {
		return err
	}
	if err := errors.Join(writeFile(j.file(joinKeyFile), j.applicant.Key, 0o600), writeFile(j.file(requestFile), request, 0o644)); err != nil {
		return err
	}
	return fmt.Errorf("cluster %s does not sign certificates itself: have its CA sign %s, and repeat this command with --cert FILE", p.Cluster, j.file(requestFile))
}

// redeem uses the token, writes the files and starts the services.
func (j *joining) redeem(ctx context.Context) error {
	j.Progress("Joining cluster " + j.Token.Cluster + ".")
	g, err := j.cluster.Redeem(ctx, j.applicant)
	if err != nil {
		return err
	}
	m := hostMaterial{
		cluster: j.Token.Cluster, peers: j.Token.Addresses, ca: g.CA, cert: g.Certificate, key: j.applicant.Key,
		gossip: g.GossipKeys, helperPassword: g.HelperPassword,
	}
	if err := j.writeKeys(m); err != nil {
		return err
	}
	if err := writeFile(config.CachePath(j.dataDir), g.Cache, 0o600); err != nil {
		return err
	}
	if err := writeFile(j.config, j.localConfig(j.layout, m), 0o644); err != nil {
		return err
	}
	cfg, id, err := j.loadInstalled(j.Token.Cluster)
	if err != nil {
		return err
	}
	j.result.describe(cfg, id)
	return j.startAndAwaitHealthy(ctx, &j.result)
}

// finishOrUndo ends a join that has used the token, by undoing it if it failed.
func (j *joining) finishOrUndo(ctx context.Context, failure error) error {
	if failure == nil {
		return errors.Join(os.RemoveAll(j.file(joinKeyFile)), os.RemoveAll(j.file(requestFile)), j.clearPending())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	// The cluster goes first. An agent that has registered may have a vote, and must not be stopped.
	if err := j.withdraw(ctx); err != nil {
		return fmt.Errorf("%w. The join could not be undone (%w), so the host stays as it is. Fix the cause and repeat this command, "+
			"or run 'haven host remove %s' on another host", failure, err, j.Token.Host)
	}
	// Units that could not be started may not be stoppable either.
	if err := j.stopServices(ctx); err != nil && j.Services.Running(ctx, agentUnit) {
		return fmt.Errorf("%w. The host is not in the cluster, but its agent runs: %w", failure, err)
	}
	if err := j.erase(); err != nil {
		return fmt.Errorf("%w. The host is not in the cluster, but files are left: %w", failure, err)
	}
	return fmt.Errorf("%w. The join was undone; fix the cause and repeat this command", failure)
}

// withdraw asks the cluster to undo the join. It returns nil if this run has left no trace in the host list.
func (j *joining) withdraw(ctx context.Context) error {
	if err := j.connect(ctx); err != nil {
		return err
	}
	err := j.cluster.Withdraw(ctx, j.applicant)
	if err == nil {
		return nil
	}
	// The token may never have been redeemed, or the answer may have been lost.
	p, refused := j.cluster.Preview(ctx, j.applicant)
	if (refused == nil && !p.Joined) || (refused != nil && !exists(j.config) && IsTokenRefusal(refused)) {
		return nil
	}
	return err
}

// IsTokenRefusal reports whether the cluster has refused the token itself.
func IsTokenRefusal(err error) bool {
	return errors.Is(err, enroll.ErrUnknownToken) || errors.Is(err, enroll.ErrUsed) || errors.Is(err, enroll.ErrExpired) || errors.Is(err, enroll.ErrWrongHost)
}
