package keyring

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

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
		return client.HostKeys{}, fmt.Errorf("read gossip keys: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
}

// hostKeys describes this host's gossip keys without revealing them. The caller holds keysLock.
func (kr *Ring) hostKeys() client.HostKeys {
	file := keyFile(kr.d.GossipKeyFile)
	v := client.HostKeys{Host: kr.d.Host, File: string(file), Fixed: file.readOnly()}
	marks := map[string]client.KeyMark{}
	var saved []string
	switch kept, err := file.Load(); {
	case file == "":
		v.Trouble = "its agent has no gossip key file"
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
		v.Trouble = fmt.Sprintf("the keys in %s differ from those in use: run 'systemctl reload havend' there first", file)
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
	var ring []markedKey
	for _, k := range kr.d.Consensus.Gossip.Ring() {
		known, _ := keyOf(was, k.ID())
		ring = append(ring, markedKey{k, known.Mark})
	}
	next, err := changeRing(ring, q)
	if err != nil {
		return was, err
	}
	file := keyFile(kr.d.GossipKeyFile)
	if file.readOnly() {
		// A new key must survive a restart, so it cannot be added here. The other steps take effect in
		// memory, and the host is reported until an operator updates the file.
		if q.Step == client.KeyStepAdd && len(next) > len(ring) {
			return was, api.Refused("%s", manualUpdateAdvice(was))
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
	kr.d.Log.Warn("gossip keys changed", "step", q.Step, "key", q.Fingerprint, "keys", kr.d.Consensus.Gossip.Keys())
	return kr.hostKeys(), nil
}

// changeRing returns the ring after one step. Repeating a step changes nothing.
func changeRing(ring []markedKey, q peer.KeyChange) ([]markedKey, error) {
	at := slices.IndexFunc(ring, func(k markedKey) bool { return k.ID() == q.Fingerprint })
	next := slices.Clone(ring)
	switch q.Step {
	case client.KeyStepAdd:
		k := cluster.Key(q.Key)
		switch {
		case k.ID() != q.Fingerprint:
			return nil, api.BadRequest(errors.New("the key does not match its fingerprint"))
		case at >= 0:
			return next, nil
		case len(ring) >= cluster.MaxKeys:
			return nil, api.Refused("the limit of %d gossip keys is reached: remove one first", len(ring))
		}
		return append(next, markedKey{k, client.KeyNew}), nil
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
			return nil, api.Refused("key %s is the primary key and cannot be removed", q.Fingerprint)
		}
		return slices.DeleteFunc(next, func(k markedKey) bool { return k.ID() == q.Fingerprint }), nil
	}
	return nil, api.BadRequest(fmt.Errorf("unknown key operation %q", q.Step))
}

// Reload reads the gossip key file again and uses its keys, unless a secret would become unreadable.
func (kr *Ring) Reload() (changed bool, err error) {
	kr.keysLock <- struct{}{} // No timeout: whoever holds the lock waits only for the key file, which Reload needs too.
	defer func() { <-kr.keysLock }()
	keys, err := kr.d.RereadGossipKeys()
	if err == nil {
		err = kr.checkDropped(keys)
	}
	if err != nil {
		return false, err
	}
	if changed, err = kr.useKeys(keys); changed {
		kr.d.Log.Info("reloaded changed gossip keys", "keys", kr.d.Consensus.Gossip.Keys())
	}
	return changed, err
}
