package keyring

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// resealEvery is how often the master looks for secrets under a key that no longer encrypts.
const resealEvery = 5 * time.Second

// RunReseal is the master's task that moves the cluster's secrets to the primary key. An operator who
// rotates the keys by editing files can then remove the old key.
func (kr *Ring) RunReseal(ctx context.Context) {
	for sleep.For(ctx, resealEvery) {
		if err := kr.reseal(ctx); err != nil && ctx.Err() == nil {
			kr.d.Throttle.Warn(ctx, kr.d.Log, "reseal", "the cluster's secrets still need an old gossip key", "error", err)
		}
	}
}

func (kr *Ring) reseal(ctx context.Context) error {
	keys := kr.d.Consensus.Gossip.Ring()
	if len(keys) < 2 {
		return nil
	}
	for _, old := range keys[1:] {
		if !kr.d.SealsSecrets(old.ID()) {
			continue
		}
		if without, _ := hostsWithoutKey(requiredHosts(kr.KeysOfAllHosts(ctx)), keys[0].ID()); len(without) > 0 {
			return fmt.Errorf("key %s is not confirmed on %s", keys[0].ID(), plain.Join(without))
		}
		if err := kr.d.ResealSecrets(ctx, old.ID()); err != nil {
			return err
		}
	}
	return nil
}

// checkDropped returns an error if next omits a key that this host still needs to decrypt a secret.
func (kr *Ring) checkDropped(next []cluster.Key) error {
	for _, k := range kr.d.Consensus.Gossip.Ring() {
		kept := slices.ContainsFunc(next, func(n cluster.Key) bool { return n.ID() == k.ID() })
		if !kept && kr.d.SealsSecrets(k.ID()) {
			return fmt.Errorf("key %s still encrypts secrets of the cluster: put it back into the key file before this agent restarts, "+
				"and remove it once the new key has been the first on every host for a few seconds", k.ID())
		}
	}
	return nil
}
