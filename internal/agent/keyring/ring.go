package keyring

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// keysTimeout bounds a request to list or change one host's gossip keys.
const keysTimeout = 4 * time.Second

// newKeyBytes selects AES-256.
const newKeyBytes = 32

// useKeys installs keys for gossip and for sealing poison pills. The caller holds keysLock.
func (kr *Ring) useKeys(keys []cluster.Key) (changed bool, err error) {
	if changed, err = kr.d.Consensus.Gossip.SetKeys(keys); err != nil {
		return changed, err
	}
	return changed, kr.d.SelfFence.SetSealKeys(keys)
}

// ServeKeys describes this host's keys to another agent. Only one request reads the file at a time, so
// a hung file system blocks one goroutine, not one per request.
func (kr *Ring) ServeKeys(ctx context.Context, _ haven.HostID, _ peer.None) (client.HostKeys, error) {
	select {
	case kr.keysLock <- struct{}{}:
		defer func() { <-kr.keysLock }()
		return kr.hostKeys(), nil
	case <-ctx.Done():
		return client.HostKeys{}, fmt.Errorf("look at gossip keys: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
}

// hostKeys describes this host's gossip keys without revealing them. The caller holds keysLock.
func (kr *Ring) hostKeys() client.HostKeys {
	file := KeyFile(kr.d.GossipKeyFile)
	v := client.HostKeys{Host: kr.d.Host, File: string(file), Fixed: file.fixed()}
	marks := map[string]client.KeyMark{}
	var saved []string
	switch kept, err := file.Load(); {
	case file == "":
		v.Trouble = "its agent does not know where they are kept"
	case err != nil:
		v.Trouble = err.Error()
	default:
		for _, k := range kept {
			marks[k.ID()] = k.Mark
			saved = append(saved, k.ID())
		}
		v.Begins = saved[0]
	}
	var used []string
	for _, k := range kr.d.Consensus.Gossip.Keys() {
		v.Keys = append(v.Keys, client.GossipKey{Fingerprint: k.ID, Encrypts: k.Primary, Mark: marks[k.ID]})
		used = append(used, k.ID)
	}
	if v.Trouble == "" && !v.Fixed && !sameKeys(saved, used) {
		v.Trouble = fmt.Sprintf("%s holds other keys than are in use: 'systemctl reload havend' there first", file)
	}
	return v
}

// sameKeys reports whether two rings have the same keys and the same first (encrypting) key.
func sameKeys(a, b []string) bool {
	return len(a) == len(b) && a[0] == b[0] && slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// ServeChange applies one rotation step on this host. It saves the file first, so that after a restart
// the host has the keys that the others rely on.
func (kr *Ring) ServeChange(ctx context.Context, _ haven.HostID, q peer.KeyChange) (client.HostKeys, error) {
	select {
	case kr.keysLock <- struct{}{}:
		defer func() { <-kr.keysLock }()
	case <-ctx.Done():
		return client.HostKeys{}, fmt.Errorf("change gossip keys: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
	was := kr.hostKeys()
	if was.Trouble != "" {
		return was, api.Refused("%s", was.Trouble)
	}
	var ring []MarkedKey
	for _, k := range kr.d.Consensus.Gossip.Ring() {
		known, _ := keyOf(was, k.ID())
		ring = append(ring, MarkedKey{k, known.Mark})
	}
	next, err := ChangeRing(ring, q)
	if err != nil {
		return was, err
	}
	file := KeyFile(kr.d.GossipKeyFile)
	if file.fixed() {
		// A new key must survive a restart, so it cannot be added here. The other steps take effect in
		// memory, and the host is reported until an operator updates the file.
		if q.Do == client.KeyStepAdd && len(next) > len(ring) {
			return was, api.Refused("%s", byHand(was))
		}
	} else if err := file.Save(next); err != nil {
		return was, err
	}
	var keys []cluster.Key
	for _, k := range next {
		keys = append(keys, k.Key)
	}
	if _, err := kr.useKeys(keys); err != nil {
		return was, fmt.Errorf("change gossip keys: %w", err)
	}
	kr.d.Log.Warn("gossip keys changed", "step", q.Do, "key", q.Fingerprint, "keys", kr.d.Consensus.Gossip.Keys())
	return kr.hostKeys(), nil
}

// ChangeRing returns the ring after one step. Repeating a step changes nothing.
func ChangeRing(ring []MarkedKey, q peer.KeyChange) ([]MarkedKey, error) {
	at := slices.IndexFunc(ring, func(k MarkedKey) bool { return k.ID() == q.Fingerprint })
	next := slices.Clone(ring)
	switch q.Do {
	case client.KeyStepAdd:
		k := cluster.Key(q.Key)
		switch {
		case k.ID() != q.Fingerprint:
			return nil, api.BadRequest(errors.New("the key does not have the fingerprint that it comes with"))
		case at >= 0:
			return next, nil
		case len(ring) >= cluster.MaxKeys:
			return nil, api.Refused("%d gossip keys are installed, the limit: remove one", len(ring))
		}
		return append(next, MarkedKey{k, client.KeyNew}), nil
	case client.KeyStepUse:
		if at < 0 {
			return nil, api.Refused("key %s is not installed", q.Fingerprint)
		}
		if at == 0 {
			return next, nil
		}
		next[0].Mark = client.KeyReplaced
		k := next[at]
		k.Mark = ""
		return slices.Insert(slices.Delete(next, at, at+1), 0, k), nil
	case client.KeyStepRemove:
		if at == 0 {
			return nil, api.Refused("key %s encrypts", q.Fingerprint)
		}
		return slices.DeleteFunc(next, func(k MarkedKey) bool { return k.ID() == q.Fingerprint }), nil
	}
	return nil, api.BadRequest(fmt.Errorf("%q is nothing that is done with a key", q.Do))
}

// eachHost calls f for every configured host at once, and waits for all.
func (kr *Ring) eachHost(ctx context.Context, f func(ctx context.Context, i int, id haven.HostID)) {
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i, id := range kr.d.Config.HostIDs() {
		all.Go(func() { f(ctx, i, id) })
	}
	all.Wait()
}

// All asks every host for its gossip keys. A host that does not answer is marked Out if it is proved
// dead or never joined.
func (kr *Ring) All(ctx context.Context) []client.HostKeys {
	out := make([]client.HostKeys, len(kr.d.Config.HostIDs()))
	kr.eachHost(ctx, func(ctx context.Context, i int, id haven.HostID) {
		var err error
		if out[i], err = kr.d.Peers.Keys.Call(ctx, id, peer.None{}); err != nil {
			out[i] = client.HostKeys{Host: id, Trouble: "it does not tell its keys: " + err.Error(), Out: kr.notWaitedFor(id)}
		}
	})
	return out
}

// notWaitedFor returns why a rotation may skip a host that does not answer, or "".
func (kr *Ring) notWaitedFor(id haven.HostID) (why string) {
	kr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		switch h := s.Hosts[id]; {
		case s.Generation == 0:
		case h == nil || h.Boot == "":
			why = "it never took part"
		case h.Over():
			why = "it is proved dead or off"
		}
	})
	if why != "" {
		why += "; give it the key file of another host before its agent starts"
	}
	return why
}

// errBusyKeys is returned while another operator changes the gossip keys.
var errBusyKeys = errors.New("somebody else changes the gossip keys now")

// Rotate returns a handler that applies one step on every host, unless that would cut one off.
func (kr *Ring) Rotate(do string) func(context.Context, *api.Call, client.Act) error {
	return func(ctx context.Context, _ *api.Call, q client.Act) error {
		select {
		case kr.rotating <- struct{}{}:
			defer func() { <-kr.rotating }()
		default:
			return api.Refused("%s", errBusyKeys)
		}
		change := peer.KeyChange{Do: do, Fingerprint: q.Fingerprint}
		if do == client.KeyStepAdd {
			if change.Key = q.Key; len(change.Key) == 0 {
				change.Key = make([]byte, newKeyBytes)
				if _, err := rand.Read(change.Key); err != nil {
					return fmt.Errorf("make gossip key: %w", err)
				}
			}
			if n := len(change.Key); n != 16 && n != 24 && n != 32 {
				return api.BadRequest(fmt.Errorf("a gossip key has 16, 24 or 32 octets, not %d", n))
			}
			change.Fingerprint = cluster.Key(change.Key).ID()
		}
		hosts := kr.All(ctx)
		if why := MayStep(do, change.Fingerprint, hosts); why != "" {
			return api.Refused("%s", why)
		}
		if do == client.KeyStepRemove {
			if err := kr.d.ResealFirmware(ctx, change.Fingerprint); err != nil {
				return err
			}
		}
		return kr.changeAll(ctx, change, hosts)
	}
}

// changeAll applies a change on every host that is not marked Out.
func (kr *Ring) changeAll(ctx context.Context, change peer.KeyChange, hosts []client.HostKeys) error {
	failed := make([]string, len(hosts))
	kr.eachHost(ctx, func(ctx context.Context, i int, id haven.HostID) {
		if hosts[i].Out != "" {
			return
		}
		if _, err := kr.d.Peers.ChangeKeys.Call(ctx, id, change); err != nil {
			failed[i] = fmt.Sprintf("%s: %s", id, err)
		}
	})
	if failed = slices.DeleteFunc(failed, func(s string) bool { return s == "" }); len(failed) > 0 {
		return api.Refused("not every host did it; nobody is cut off, ask again: %s", strings.Join(failed, "; "))
	}
	return nil
}

// Reload reads the gossip key file again and uses its keys.
func (kr *Ring) Reload() (changed bool, err error) {
	kr.keysLock <- struct{}{} // Like this read, a key change waits only for the file system.
	defer func() { <-kr.keysLock }()
	keys, err := kr.d.RereadGossipKeys()
	if err != nil {
		return false, err
	}
	if changed, err = kr.useKeys(keys); changed {
		kr.d.Log.Info("gossip keys were read again and are others now", "keys", kr.d.Consensus.Gossip.Keys())
	}
	return changed, err
}
