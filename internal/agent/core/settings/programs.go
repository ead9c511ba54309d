package settings

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// unanswered is the finding for a host that could not be asked.
const unanswered = "no answer"

// askHosts has every host check a change that the master cannot validate alone. That is the case if the change
// names a new program, which any host may have to run, or if the hosts have different versions of Haven.
// A host that does not answer only causes a warning. This is safe, because a host never runs a program that
// its own configuration file does not allow.
func (st *Store) askHosts(ctx context.Context, p *Proposal) error {
	if len(newPrograms(p.Old.Programs(), p.New.Programs())) == 0 && !st.mixedVersions() {
		return nil
	}
	q := peer.SettingsCheck{Base: p.base.id.Stamp, Changes: p.Changes}
	hosts := slices.DeleteFunc(p.Old.HostIDs(), func(id haven.HostID) bool { _, stays := p.New.Host(id); return !stays })
	found := askAll(ctx, hosts, func(ctx context.Context, id haven.HostID) string {
		if id == st.d.Host {
			return st.refusalReason(ctx, p.base, p.Changes)
		}
		v, err := st.d.Peers.CheckSettings.Call(ctx, id, q)
		if err != nil {
			return unanswered
		}
		return clip(v.Refusal)
	})
	if silent := found[unanswered]; len(silent) > 0 {
		p.Warnings = append(p.Warnings, "these hosts could not check the change: "+plain.JoinAtMost(silent, maxNamed))
		delete(found, unanswered)
	}
	if len(found) > 0 {
		return api.Refused("%s", found)
	}
	return nil
}

func (st *Store) mixedVersions() bool {
	versions := map[string]bool{}
	st.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, h := range s.Hosts {
			versions[h.Version] = true
		}
	})
	return len(versions) > 1
}

// ServeCheck tells the master whether this host could run a change.
func (st *Store) ServeCheck(ctx context.Context, from haven.HostID, q peer.SettingsCheck) (peer.SettingsVerdict, error) {
	if q.Base.After(st.running.Load().identity().Stamp) {
		if err := st.Pull(ctx, from); err != nil {
			return peer.SettingsVerdict{}, err
		}
	}
	d := st.running.Load()
	if d == nil || d.id.Stamp != q.Base {
		return peer.SettingsVerdict{}, fmt.Errorf("this host does not run version %d of the settings: %w", q.Base.Version, haven.ErrUnavailable)
	}
	return peer.SettingsVerdict{Refusal: st.refusalReason(ctx, d, q.Changes)}, nil
}

// refusalReason returns why this host could not run a change of base, or "".
func (st *Store) refusalReason(ctx context.Context, base *document, changes []client.SettingChange) string {
	if err := st.RereadAllowed(ctx); err != nil {
		st.d.Log.Warn("cannot read allowed_programs again; the list in force stays", "error", err)
	}
	old, err := st.build(base)
	if err != nil {
		return "" // This host cannot use the current version, and the change may fix that.
	}
	values, err := base.Settings.Apply(configChanges(changes))
	if err != nil {
		return problemsOnOneLine(err)
	}
	next, err := old.WithSettings(values, base.Version+1)
	if err != nil {
		return problemsOnOneLine(err)
	}
	if refused := newPrograms(old.DisallowedPrograms(), next.DisallowedPrograms()); len(refused) > 0 {
		return fmt.Sprintf("its haven.yaml does not allow %s: add that to allowed_programs there", plain.JoinAtMost(refused, maxNamed))
	}
	return ""
}

// RereadAllowed reads allowed_programs from this host's file again, and puts it in force.
func (st *Store) RereadAllowed(ctx context.Context) error {
	if st.d.ReadLocal == nil || !st.Managed() {
		return nil
	}
	file, err := st.configDisk.read(st.d.ReadLocal)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	release, err := acquire(ctx, st.applyLock)
	if err != nil {
		return err
	}
	defer release()
	local, d := *st.d.Config.Current(), st.running.Load()
	if slices.Equal(local.AllowedPrograms, file.AllowedPrograms) {
		return nil
	}
	local.AllowedPrograms = file.AllowedPrograms
	next, err := local.WithSettings(d.Settings, d.Version)
	if err == nil {
		st.d.Config.Set(next)
	}
	return err
}

// newPrograms returns the command lines that only next has, sorted.
func newPrograms(old, next []config.Program) (lines []string) {
	seen := map[string]bool{}
	for i, p := range slices.Concat(old, next) {
		line := strings.Join(p.Argv, " ")
		if i >= len(old) && !seen[line] {
			lines = append(lines, line)
		}
		seen[line] = true
	}
	slices.Sort(lines)
	return lines
}
