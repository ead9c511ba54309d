package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// retryEvery is the pause after a version could not be fetched, applied or saved.
const retryEvery = 2 * time.Second

// fetchTimeout bounds one fetch of the settings.
const fetchTimeout = 5 * time.Second

// maxProblem bounds the text of a problem in a report.
const maxProblem = 500

// State returns what this host reports about its settings.
func (st *Store) State() peer.SettingsState {
	st.mu.Lock()
	defer st.mu.Unlock()
	return peer.SettingsState{
		Runs: st.running.Load().identity(), Problem: cmp.Or(st.notAppliedReason, st.runningProblem), Restart: st.d.Config.Current().WaitsForRestart(),
		BadFile: st.badFile,
	}
}

// Saved reports whether a restarted agent would begin with the version that is in force.
func (st *Store) Saved() bool { return st.saved.Load() == st.running.Load() }

// Facts returns the state of this host's settings for 'haven doctor'.
func (st *Store) Facts() doctor.Settings {
	s := st.State()
	st.mu.Lock()
	defer st.mu.Unlock()
	recent := !st.appliedAt.IsZero() && time.Since(st.appliedAt) < lagAfter
	return doctor.Settings{Version: s.Runs.Version, Recent: recent, Problem: s.Problem, Restart: s.Restart}
}

// NoteMasterVersion records which version the master announced in its answer to a report, and wakes Run if that has changed.
func (st *Store) NoteMasterVersion(master haven.HostID, id peer.SettingsID) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.announced != (hostVersion{master, id}) {
		st.announced = hostVersion{master, id}
		st.wake()
	}
}

func (st *Store) wake() {
	select {
	case st.wakeups <- struct{}{}:
	default:
	}
}

// Run keeps this host on the latest version. At the master, it also commits a newer version than
// the ledger's if a host has one.
func (st *Store) Run(ctx context.Context) {
	retry := time.NewTicker(retryEvery)
	defer retry.Stop()
	for {
		changed := st.d.Ledger.Changed()
		err := errors.Join(st.applyLatest(ctx), st.recoverNewer(ctx))
		if err != nil && ctx.Err() == nil {
			st.d.Throttle.Warn(ctx, st.d.Log, "settings", "cannot follow the cluster's settings", "error", err)
			changed = nil // Do not retry on every ledger change: they are frequent, and do not fix the error.
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-st.wakeups:
		case <-retry.C:
			st.repair(ctx)
		}
	}
}

// shouldApply reports whether a version should replace the one in force. A host never goes back to an
// older version. If two versions have the same stamp (generation and version number) but differ
// in content, the master's version wins.
func (st *Store) shouldApply(id peer.SettingsID, fromMaster bool) bool {
	own := st.running.Load().identity()
	return id.Version != 0 && id != own && (id.After(own.Stamp) || (fromMaster && id.Stamp == own.Stamp))
}

func (st *Store) applyLatest(ctx context.Context) error {
	st.mu.Lock()
	n := st.announced
	if n.id == st.running.Load().identity() {
		st.notAppliedReason = "" // A recovery has dropped the version that was refused.
	}
	st.mu.Unlock()
	// A host that is still configured by its file may be replaying an old Raft log. It therefore applies the
	// settings from its own copy of the ledger only if the master has announced the same version.
	leads := st.d.Consensus.Leading() != nil
	if d := st.committed(); d != nil && !n.id.After(d.id.Stamp) {
		if confirmed := leads || d.id == n.id; (confirmed || st.Managed()) && st.shouldApply(d.id, confirmed) {
			return st.applyVersion(ctx, d, confirmed)
		}
	}
	if leads || !st.shouldApply(n.id, true) {
		return nil
	}
	d, err := st.fetch(ctx, n.host)
	if err != nil {
		return err
	}
	return st.applyVersion(ctx, d, d.id == n.id)
}

// Pull fetches another host's settings, and puts them in force if they are newer.
func (st *Store) Pull(ctx context.Context, from haven.HostID) error {
	d, err := st.fetch(ctx, from)
	if err != nil {
		return err
	}
	return st.applyVersion(ctx, d, false)
}

func (st *Store) fetch(ctx context.Context, from haven.HostID) (*document, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	base := st.running.Load()
	m, err := st.d.Peers.FetchSettings.Call(ctx, from, base.identity())
	if err != nil {
		return nil, fmt.Errorf("fetch the settings from %s: %w", from, err)
	}
	d := documentFromMessage(m, base)
	if d == nil {
		return nil, fmt.Errorf("fetch the settings from %s: version %d does not match its digest", from, m.ID.Version)
	}
	return d, nil
}

// ServeFetch returns the newest settings that this agent has, to a host that has the given version.
func (st *Store) ServeFetch(_ context.Context, _ haven.HostID, has peer.SettingsID) (peer.Settings, error) {
	d := st.running.Load()
	bases := []*document{d, st.previous.Load()}
	if c := st.committed(); c != nil && !d.identity().After(c.id.Stamp) && (d != nil || st.d.Consensus.Leading() != nil) {
		d = c
	}
	if d == nil {
		return peer.Settings{}, fmt.Errorf("%s is configured by its file, and has no settings of the cluster: %w", st.d.Host, haven.ErrNotFound)
	}
	for _, base := range bases {
		if base != nil && base.id == has {
			return st.difference(base, d), nil
		}
	}
	return d.message(nil), nil
}

// versionDelta is a cached message with the differences between two versions of the settings.
type versionDelta struct {
	from    peer.SettingsID
	message peer.Settings
}

// difference returns the message that updates base to d. It caches the last result, because after a change all
// hosts ask for the same update.
func (st *Store) difference(base, d *document) peer.Settings {
	s := st.lastDelta.Load()
	if s == nil || s.from != base.id || s.message.ID != d.id {
		s = &versionDelta{base.id, d.message(base)}
		st.lastDelta.Store(s)
	}
	return s.message
}

// applyVersion saves a version and applies it on this host. The version is applied even if the disk is full or hangs,
// or a secret is unreadable, because stale settings are the greater risk. State reports such a failure, and
// repair tries again.
func (st *Store) applyVersion(ctx context.Context, d *document, fromMaster bool) error {
	release, err := acquire(ctx, st.applyLock)
	if err != nil {
		return err
	}
	defer release()
	if !st.shouldApply(d.id, fromMaster) {
		return nil
	}
	next, err := st.build(d)
	if err != nil {
		err = fmt.Errorf("cannot use version %d: %w", d.Version, err)
		st.setProblem(&st.notAppliedReason, err)
		return err
	}
	flaw := st.save(d)
	_, unreadable := st.openSecrets(d)
	st.d.Config.Set(next)
	st.setProblem(&st.runningProblem, errors.Join(flaw, unreadable))
	st.mu.Lock()
	st.previous.Store(st.running.Swap(d))
	st.notAppliedReason, st.appliedAt = "", time.Now()
	st.mu.Unlock()
	st.d.Log.Info("new settings are in force", "version", d.Version)
	st.d.ReportSoon()
	return nil
}

// build combines a version with this host's local keys.
func (st *Store) build(d *document) (*config.Config, error) {
	next, err := st.d.Config.Current().WithSettings(d.Settings, d.Version)
	if err != nil {
		return nil, errors.New(problemsOnOneLine(err))
	}
	if _, listed := next.Host(st.d.Host); !listed {
		return nil, errors.New("this host is not in its host list")
	}
	return next, nil
}

// save writes a version to the cache, unless it is there.
func (st *Store) save(d *document) error {
	if st.saved.Load() == d {
		return nil
	}
	err := st.dataDisk.do(func() error {
		if st.d.Save != nil {
			if err := st.d.Save(d.Cache); err != nil {
				return err
			}
		}
		st.saved.Store(d)
		return nil
	})
	if err != nil {
		return fmt.Errorf("version %d is not saved, so a restart would begin with an older one: %w", d.Version, err)
	}
	return nil
}

// openSecrets hands a version's secrets to their users, and reports whether any changed. A secret
// that cannot be opened keeps the value that it had.
func (st *Store) openSecrets(d *document) (changed bool, err error) {
	values, err := config.OpenSecrets(st.keys(), d.Secrets)
	for name := range d.Secrets {
		if _, opened := values[name]; !opened {
			if text, missing := st.d.Secrets.File(config.SecretPrefix + name).Text(); missing == nil {
				values[name] = config.NewSecret(text)
			}
		}
	}
	return len(st.d.Secrets.Replace(values)) > 0, err
}

// Open decrypts the secrets of the cache that the agent starts with. Gossip must be open.
func (st *Store) Open() {
	if d := st.running.Load(); d != nil {
		_, err := st.openSecrets(d)
		st.setProblem(&st.runningProblem, err)
	}
}

// repair saves the version in force and opens its secrets again, if either has failed.
func (st *Store) repair(ctx context.Context) {
	release, err := acquire(ctx, st.applyLock)
	if err != nil {
		return
	}
	defer release()
	st.mu.Lock()
	flawed := st.runningProblem != ""
	st.mu.Unlock()
	if !flawed {
		return
	}
	d := st.running.Load()
	changed, unreadable := st.openSecrets(d)
	if changed {
		if next, err := st.build(d); err == nil {
			st.d.Config.Set(next)
		}
	}
	st.setProblem(&st.runningProblem, errors.Join(st.save(d), unreadable))
}

// setProblem stores an error in a field that mu guards, and logs it if it is new.
func (st *Store) setProblem(field *string, err error) {
	text := ""
	if err != nil {
		text = clip(err.Error())
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if text != "" && text != *field {
		st.d.Log.Error("problem with the cluster's settings", "error", text)
	}
	*field = text
}
