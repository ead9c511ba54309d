package join

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/pki/seal"
)

// signerSecret is the name under which the signer's private key is encrypted. Secrets in the settings
// cannot have a slash in their names, so no setting can be used to decrypt this key.
const signerSecret = "signer/key" //nolint:gosec // A name, not a credential.

// signerEndsSoon is how long before the signer expires the master starts to warn.
const signerEndsSoon = 90 * 24 * time.Hour

func (sv *Server) storedSigner() (stored *ledger.Signer) {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { stored = s.Signer })
	return stored
}

// signer decrypts and returns the signer that is stored in the ledger. Its key is not kept in memory
// between uses.
func (sv *Server) signer() (*pki.Signer, error) {
	stored := sv.storedSigner()
	if stored == nil {
		return nil, &client.Error{
			Title: "this cluster has no signer", Status: http.StatusNotFound,
			Detail: "host certificates do not renew themselves; 'haven pki signer create' and 'install' add one",
		}
	}
	key, err := config.OpenSecret(sv.gossipKeys(), signerSecret, stored.Sealed)
	if err != nil {
		return nil, api.Refused("the signer's key cannot be opened; add gossip key %s again, or install a new signer with 'haven pki signer install'", seal.KeyIDOf(stored.Sealed))
	}
	return pki.ParseSigner(sv.d.Config.Current().Cluster, pki.Pair{Cert: []byte(stored.Chain), Key: []byte(key.Reveal())})
}

func (sv *Server) lockSigner(ctx context.Context) (unlock func(), err error) {
	select {
	case sv.signerLock <- struct{}{}:
		return func() { <-sv.signerLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// sealSigner returns the command that installs a signer.
func (sv *Server) sealSigner(signer *pki.Signer, by string, at time.Time) (ledger.SetSigner, error) {
	key, err := signer.Key()
	if err != nil {
		return ledger.SetSigner{}, err
	}
	sealed, err := config.SealSecret(sv.gossipKeys(), signerSecret, config.NewSecret(string(key)))
	return ledger.SetSigner{Chain: string(signer.Chain()), Sealed: sealed, By: by, At: at}, err
}

// SealedUnder reports whether this host is the master and decrypts the signer's key with the gossip key
// keyID. Reseal must then be called before that gossip key is removed.
func (sv *Server) SealedUnder(keyID string) bool {
	stored := sv.storedSigner()
	if stored == nil || seal.KeyIDOf(stored.Sealed) != keyID || !sv.d.Consensus.IsMaster() {
		return false
	}
	_, err := sv.signer()
	return err == nil
}

// Reseal encrypts the signer's key with the primary gossip key, if it is now encrypted with keyID, a
// gossip key that is about to be removed.
func (sv *Server) Reseal(ctx context.Context, keyID string) error {
	unlock, err := sv.lockSigner(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	stored := sv.storedSigner()
	if stored == nil || seal.KeyIDOf(stored.Sealed) != keyID {
		return nil
	}
	signer, err := sv.signer()
	if err != nil {
		return err
	}
	set, err := sv.sealSigner(signer, stored.By, stored.At)
	if err != nil {
		return err
	}
	return sv.commit(ctx, set)
}

// importSigner moves the signer that 'haven init' left into the ledger. Without the file it does nothing.
func (sv *Server) importSigner(ctx context.Context) error {
	unlock, err := sv.lockSigner(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	data, err := os.ReadFile(sv.d.SignerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("import signer: %w", err)
	}
	if sv.storedSigner() == nil {
		signer, err := pki.ParseSigner(sv.d.Config.Current().Cluster, pki.Pair{Cert: data, Key: data})
		if err != nil {
			return fmt.Errorf("import signer: %s: %w", sv.d.SignerFile, err)
		}
		set, err := sv.sealSigner(signer, "haven init", time.Now())
		if err == nil {
			err = sv.commit(ctx, set)
		}
		if err != nil {
			return fmt.Errorf("import signer: %w", err)
		}
	}
	return os.Remove(sv.d.SignerFile)
}

// RunImport waits until this agent can import the signer's file, if there is one.
func (sv *Server) RunImport(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for last := ""; ; {
		if _, err := os.Stat(sv.d.SignerFile); errors.Is(err, fs.ErrNotExist) {
			return
		}
		if sv.storedSigner() != nil || (sv.d.Consensus.IsMaster() && sv.checkSettingsInLedger() == nil) {
			if err := sv.importSigner(ctx); err != nil && err.Error() != last {
				last = err.Error()
				sv.d.Log.Error("the signer is not in the ledger, so no host can join", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (sv *Server) installSigner(ctx context.Context, c *api.Call) (any, error) {
	var q client.SignerAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := sv.d.Audit.Sign(&q.Act, c); err != nil {
		return nil, err
	}
	signer, err := pki.ParseSigner(sv.d.Config.Current().Cluster, pki.Pair{Cert: []byte(q.Certificate), Key: []byte(q.PrivateKey)})
	if err != nil {
		return nil, api.BadRequest(err)
	}
	if !sv.d.Consensus.IsMaster() {
		return sv.d.Audit.Forward(ctx, c, q)
	}
	if err := sv.checkSettingsInLedger(); err != nil {
		return nil, err
	}
	if err := sv.checkTrust(ctx, signer, q.Force); err != nil {
		return nil, err
	}
	unlock, err := sv.lockSigner(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	set, err := sv.sealSigner(signer, q.By, time.Now())
	if err == nil {
		err = sv.d.Audit.Commit(ctx, set)
	}
	if err != nil {
		return nil, err
	}
	sv.d.Audit.Acted(c, q.Act)
	return sv.viewSigner(false)
}

// checkTrust verifies that every host accepts certificates from a new signer, by sending each a sample
// certificate for a throwaway key. A host that refused them would lose contact with each peer that renews
// its certificate. With skipSilent, hosts that do not answer are ignored.
func (sv *Server) checkTrust(ctx context.Context, signer *pki.Signer, skipSilent bool) error {
	cfg := sv.d.Config.Current()
	_, request, err := sv.newRequest()
	if err != nil {
		return err
	}
	r, err := pki.ParseRequest(request)
	if err != nil {
		return err
	}
	sample, err := sv.sign(signer, sv.d.Host, []netip.Addr{cfg.Hosts[sv.d.Host].Address}, r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	hosts := cfg.HostIDs()
	problems := make([]string, len(hosts))
	var all sync.WaitGroup
	for i, id := range hosts {
		all.Go(func() {
			_, err := sv.d.Peers.TrustsSigner.Call(ctx, id, peer.Chain{PEM: sample})
			if answer, ok := errors.AsType[*client.Error](err); ok {
				problems[i] = fmt.Sprintf("%s: %s", id, answer)
			} else if err != nil && !skipSilent {
				problems[i] = fmt.Sprintf("%s does not answer (--force skips it)", id)
			}
		})
	}
	all.Wait()
	if problems = slices.DeleteFunc(problems, func(p string) bool { return p == "" }); len(problems) > 0 {
		return api.Refused("%d of %d hosts did not confirm that they accept the signer's certificates; the first is %s", len(problems), len(hosts), problems[0])
	}
	return nil
}

// ServeTrustsSigner returns an error unless this host would accept a certificate from its sender.
func (sv *Server) ServeTrustsSigner(_ context.Context, from haven.HostID, q peer.Chain) (peer.None, error) {
	if err := sv.d.Credentials.CheckHostCertificate(from, q.PEM); err != nil {
		return peer.None{}, api.Refused("%s", err)
	}
	return peer.None{}, nil
}

func (sv *Server) viewSigner(bool) (any, error) {
	signer, err := sv.signer()
	stored := sv.storedSigner()
	if stored == nil {
		return nil, err
	}
	v := client.Signer{Certificate: stored.Chain, By: stored.By, At: stored.At}
	if err != nil {
		v.Problem = err.Error()
	} else {
		v.NotAfter, v.Problem = signer.NotAfter(), signerExpiryWarning(signer.NotAfter(), time.Now())
	}
	return v, nil
}

// signerExpiryWarning returns a warning if the signer expires soon, or "".
func signerExpiryWarning(end, now time.Time) string {
	if end.Sub(now) > signerEndsSoon {
		return ""
	}
	return fmt.Sprintf("the signer is valid until %s, and so are the host certificates that it issued; replace it with 'haven pki signer create' and 'install'",
		end.UTC().Format(time.DateOnly))
}
