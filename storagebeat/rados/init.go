//go:build ceph

package rados

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	ceph "github.com/ceph/go-ceph/rados"

	"github.com/haven-ha/haven/storagebeat"
)

// makeStore implements Init. Of two concurrent calls, only one succeeds. A pool that
// holds other objects is rejected unless o.Replace is POOL or POOL/NAMESPACE. Those
// objects are left in place.
func (s *store) makeStore(ctx context.Context, o storagebeat.InitOptions) (storagebeat.Identity, error) {
	if o.Erase != "" || o.Slots != 0 {
		return storagebeat.Identity{}, errors.New("create store: a pool takes neither a device to erase nor a number of slots")
	}
	id := storagebeat.Identity{Cluster: o.Cluster}
	if _, err := rand.Read(id.ID[:]); err != nil {
		return storagebeat.Identity{}, err
	}
	text, err := storagebeat.EncodeIdentity(id)
	if err != nil {
		return storagebeat.Identity{}, err
	}
	if err := s.checkReplicated(ctx); err != nil {
		return storagebeat.Identity{}, err
	}
	old, err := s.readHead(ctx)
	switch {
	case err == nil && o.Replace == old.id.Cluster:
	case err == nil:
		return old.id, fmt.Errorf("store %s of cluster %q already exists; to replace it, repeat 'haven store init' with --replace and that cluster's name: %w",
			old.id.ID, old.id.Cluster, storagebeat.ErrNotEmpty)
	case errors.Is(err, storagebeat.ErrForeign) && o.Replace == s.session.place.String():
	case errors.Is(err, storagebeat.ErrForeign):
		return storagebeat.Identity{}, s.notEmpty(identityObject)
	case errors.Is(err, storagebeat.ErrNoIdentity):
		if err := s.mayInit(ctx, o); err != nil {
			return storagebeat.Identity{}, err
		}
	default:
		return storagebeat.Identity{}, err
	}
	if err := s.putIdentity(ctx, text, old.text); err != nil {
		return storagebeat.Identity{}, fmt.Errorf("write identity: %w", err)
	}
	return id, s.removeHeartbeats(ctx, old.names)
}

// errErasureCoded is returned for a pool that cannot hold a store.
var errErasureCoded = errors.New("the pool is erasure-coded and has no omaps; a store needs a replicated one")

// checkReplicated rejects an erasure-coded pool. Such a pool passes this check if it
// allows overwrites, and is then detected when the omap is written.
func (s *store) checkReplicated(ctx context.Context) error {
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	aligned, err := pool.RequiresAlignment()
	if err != nil {
		return fmt.Errorf("read the pool's type: %w", s.session.noteError(err))
	}
	if aligned {
		return fmt.Errorf("pool %s: %w", s.session.place.Pool, errErasureCoded)
	}
	return nil
}

func (s *store) notEmpty(object string) error {
	return fmt.Errorf("pool %s contains %q; to use it anyway, repeat 'haven store init' with --replace and that pool: %w", s.session.place, object, storagebeat.ErrNotEmpty)
}

// mayInit returns an error unless the location is empty or o.Replace names it.
func (s *store) mayInit(ctx context.Context, o storagebeat.InitOptions) error {
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	if o.Replace == s.session.place.String() {
		return nil
	}
	list, err := pool.Iter()
	if err != nil {
		return fmt.Errorf("list pool: %w", s.session.noteError(err))
	}
	defer list.Close()
	if list.Next() {
		return s.notEmpty(list.Value())
	}
	if err := list.Err(); err != nil {
		return fmt.Errorf("list pool: %w", s.session.noteError(err))
	}
	return nil
}

// putIdentity writes the identity with a compare-and-swap against old. If old is nil,
// the object must not exist.
func (s *store) putIdentity(ctx context.Context, text, old []byte) error {
	pool, err := s.session.openPool(ctx)
	if err != nil {
		return err
	}
	op := ceph.CreateWriteOp()
	defer op.Release()
	switch {
	case old == nil:
		op.Create(ceph.CreateExclusive)
	case len(old) == 0:
		op.AssertExists() // Nothing to compare with.
	default:
		op.CmpExt(old, 0)
	}
	op.WriteFull(text)
	op.CleanOmap()
	op.SetOmap(map[string][]byte{formatKey: []byte("1")})
	err = op.Operate(pool, identityObject, ceph.OperationNoFlag)
	switch {
	case errors.Is(err, ceph.ErrObjectExists), errnoOf(err) == compareFailed, errors.Is(err, ceph.ErrNotFound):
		return fmt.Errorf("another process is creating a store here: %w", storagebeat.ErrNotEmpty)
	case unsupported(err):
		return fmt.Errorf("pool %s: %w: %w", s.session.place.Pool, errErasureCoded, err)
	}
	return s.session.noteError(err)
}

// removeHeartbeats deletes the records of the store that was replaced.
func (s *store) removeHeartbeats(ctx context.Context, names []string) error {
	for _, name := range names {
		pool, err := s.session.openPool(ctx)
		if err != nil {
			return fmt.Errorf("remove old heartbeat: %w", err)
		}
		if err := pool.Delete(heartbeatPrefix + name); err != nil && !errors.Is(err, ceph.ErrNotFound) {
			return fmt.Errorf("remove old heartbeat: %w", s.session.noteError(err))
		}
	}
	return nil
}
