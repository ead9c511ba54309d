package settings

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// recoverNewer commits a host's settings if they are newer than the ledger's. Hosts cache only
// committed versions, so that happens in two cases: 'haven init' wrote the first version, or a
// quorum recovery continued from a log that lacked the latest changes.
func (st *Store) recoverNewer(ctx context.Context) error {
	if _, ok := st.newerThanLedger(); !ok {
		return nil
	}
	release, err := acquire(ctx, st.changeLock)
	if err != nil {
		return err
	}
	defer release()
	return st.commitNewer(ctx)
}

// newerThanLedger returns the newest version that the master knows of, if the ledger lacks it.
func (st *Store) newerThanLedger() (hostVersion, bool) {
	leads, latest := st.d.Consensus.Leading() != nil, st.committed().identity()
	st.mu.Lock()
	defer st.mu.Unlock()
	if !leads {
		st.newerOnHost = hostVersion{}
		clear(st.behindSince)
		return hostVersion{}, false
	}
	n := st.newerOnHost
	if own := st.running.Load().identity(); !n.id.After(own.Stamp) {
		n = hostVersion{st.d.Host, own}
	}
	return n, n.id.After(latest.Stamp)
}

// commitNewer does the work of recoverNewer. The caller holds st.changing.
func (st *Store) commitNewer(ctx context.Context) error {
	n, ok := st.newerThanLedger()
	if !ok {
		return nil
	}
	d, err := st.fetch(ctx, n.host)
	if err == nil {
		_, err = st.build(d)
	}
	if err != nil {
		st.mu.Lock()
		st.newerOnHost = hostVersion{} // The host's next report names it again, unless the host is gone.
		st.mu.Unlock()
		return fmt.Errorf("%s has version %d of the settings, which the ledger lacks: %w", n.host, n.id.Version, err)
	}
	var old config.Cache
	base := st.committed()
	if base != nil {
		old = base.Cache
	}
	if !d.id.After(base.identity().Stamp) {
		return nil
	}
	c := ledger.ChangeSettings{
		Base: base.identity().Stamp, KeepStamp: d.id.Stamp, Kind: ledger.RevisionRecover, By: string(n.host), At: time.Now(), SettingsEdit: editTo(old, d.Cache),
	}
	if d.Seed {
		c.Kind = ledger.RevisionInit
	}
	// Commit with a fresh context. ctx may carry the audit entry of an operator's request, which must be committed
	// only with the operator's own change, and that change may still be refused.
	own, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return st.commit(own, c, nil) //nolint:contextcheck // see above
}
