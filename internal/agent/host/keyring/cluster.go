package keyring

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// keysTimeout bounds a request to list or change one host's gossip keys.
const keysTimeout = 4 * time.Second

// newKeyBytes selects AES-256.
const newKeyBytes = 32

// KeysOfAllHosts asks every host for its gossip keys. A host that does not answer is marked Out if it is proved
// dead or never joined.
func (kr *Ring) KeysOfAllHosts(ctx context.Context) []client.HostKeys {
	hosts := kr.d.Config.Current().HostIDs()
	out := make([]client.HostKeys, len(hosts))
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	peer.AskAll(hosts, len(hosts), func(i int, id haven.HostID) {
		var err error
		if out[i], err = kr.d.Peers.Keys.Call(ctx, id, peer.None{}); err != nil {
			out[i] = client.HostKeys{Host: id, Trouble: "cannot list its keys: " + err.Error(), Out: kr.whySkippable(id)}
		}
	})
	return out
}

// whySkippable returns why a rotation may skip a host that does not answer, or "".
func (kr *Ring) whySkippable(id haven.HostID) (why string) {
	kr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		switch h := s.Hosts[id]; {
		case s.Generation == 0:
		case h == nil || h.Boot == "":
			why = "it has never registered"
		case h.ConfirmedOff():
			why = "it is confirmed off"
		}
	})
	if why != "" {
		why += "; copy the key file from another host to it before its agent starts"
	}
	return why
}

// errBusyKeys is returned while another operator changes the gossip keys.
var errBusyKeys = errors.New("another change of the gossip keys is in progress")

// Rotate returns a handler that applies one step on every host, unless that would cut one off.
func (kr *Ring) Rotate(do string) func(context.Context, *api.Call, client.Act) error {
	return func(ctx context.Context, _ *api.Call, q client.Act) error {
		select {
		case kr.rotating <- struct{}{}:
			defer func() { <-kr.rotating }()
		default:
			return api.Refused("%s", errBusyKeys)
		}
		change := peer.KeyChange{Step: do, Fingerprint: q.Fingerprint}
		if do == client.KeyStepAdd {
			if change.Key = q.Key; len(change.Key) == 0 {
				change.Key = make([]byte, newKeyBytes)
				if _, err := rand.Read(change.Key); err != nil {
					return fmt.Errorf("generate gossip key: %w", err)
				}
			}
			if n := len(change.Key); n != 16 && n != 24 && n != 32 {
				return api.BadRequest(fmt.Errorf("a gossip key has 16, 24 or 32 bytes, not %d", n))
			}
			change.Fingerprint = cluster.Key(change.Key).ID()
		}
		hosts := kr.KeysOfAllHosts(ctx)
		if why := whyStepUnsafe(do, change.Fingerprint, hosts); why != "" {
			return api.Refused("%s", why)
		}
		if do == client.KeyStepRemove {
			if err := kr.d.ResealSecrets(ctx, change.Fingerprint); err != nil {
				return err
			}
			if err := kr.d.ResealHistories(ctx, change.Fingerprint); err != nil {
				return err
			}
			if err := kr.d.ResealFirmware(ctx, change.Fingerprint); err != nil {
				return err
			}
		}
		return kr.changeAll(ctx, change, hosts)
	}
}

// changeAll applies a change on every host that is not marked Out.
func (kr *Ring) changeAll(ctx context.Context, change peer.KeyChange, hosts []client.HostKeys) error {
	if err := kr.checkSameHosts(hosts); err != nil {
		return err
	}
	failed := make([]string, len(hosts))
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	peer.AskAll(hosts, len(hosts), func(i int, h client.HostKeys) {
		if h.Out != "" {
			return
		}
		if _, err := kr.d.Peers.ChangeKeys.Call(ctx, h.Host, change); err != nil {
			failed[i] = fmt.Sprintf("%s: %s", h.Host, err)
		}
	})
	if failed = slices.DeleteFunc(failed, func(s string) bool { return s == "" }); len(failed) > 0 {
		return api.Refused("the change failed on some hosts; no host is cut off, so run the command again: %s", strings.Join(failed, "; "))
	}
	return kr.checkSameHosts(hosts)
}

// checkSameHosts fails if the cluster's hosts are no longer those for which a step was checked. The step
// could cut off a new host or miss it, and a removed host must not get a new key.
func (kr *Ring) checkSameHosts(checked []client.HostKeys) error {
	if !slices.EqualFunc(checked, kr.d.Config.Current().HostIDs(), func(h client.HostKeys, id haven.HostID) bool { return h.Host == id }) {
		return api.Refused("a host joined or left the cluster during this step; run the command again")
	}
	return nil
}
