package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
)

// raftRoutes are what operators do about the replicated log. Looking at it is with the
// other views.
func (a *Agent) raftRoutes() []api.Route {
	restore := a.act(client.PathRestore, api.NeedAdmin, "Replaces the ledger by a backup, as the next generation.", a.restoreLedger)
	restore.MaxBytes = client.MaxRestore
	return []api.Route{
		a.act(client.PathTransfer, api.NeedAdmin, "Has another voter become the master.", a.transfer),
		a.act(client.PathRaft+"/servers/{host}/remove", api.NeedAdmin, "Takes a host's vote.", a.removeServer),
		{
			Pattern: "GET " + client.PathBackup, Need: api.NeedAdmin, Serve: a.saveLedger,
			Summary: "A backup of the ledger. It may hold secrets of VMs.", Answer: client.Backup{}, Errors: mayBeRefused,
		},
		restore,
	}
}

// electionError tells an operator why the replicated log does not do what he wants.
func electionError(err error) error {
	if errors.Is(err, election.ErrRefused) {
		return api.Refused("%s", err)
	}
	return err
}

func (a *Agent) transfer(ctx context.Context, _ *api.Call, q client.Act) error {
	if err := a.begin(ctx); err != nil {
		return err
	}
	return electionError(a.election.Transfer(ctx, q.To))
}

func (a *Agent) removeServer(ctx context.Context, c *api.Call, _ client.Act) error {
	return electionError(a.election.Remove(ctx, haven.HostID(c.Path("host"))))
}

// saveLedger answers with a backup of the ledger as the master has it.
func (a *Agent) saveLedger(ctx context.Context, c *api.Call) (any, error) {
	if !a.isMaster() {
		master, ok := a.master()
		if !ok || c.From != "" || master == a.d.Host {
			return nil, fmt.Errorf("no master can be reached: %w", haven.ErrUnavailable)
		}
		var answer json.RawMessage
		err := a.client.GetFor(ctx, master, c.URI(), behalf(c), &answer)
		return answer, err
	}
	if err := a.election.Barrier(ctx); err != nil {
		return nil, err
	}
	state, err := a.ledger.Snapshot()
	if err != nil {
		return nil, err
	}
	s, at, err := ledger.ReadSnapshot(state)
	if err != nil {
		return nil, err
	}
	file, err := backup.Write(backup.Header{
		Cluster: a.cfg.Cluster, Generation: s.Generation, Index: at.Index, Term: at.Term, Hosts: len(s.Hosts), VMs: s.CountProtected(),
		TakenAt: time.Now(), TakenBy: a.d.Host,
	}, state)
	if err != nil {
		return nil, err
	}
	if len(file) > client.MaxBackup {
		return nil, api.Refused("the backup has %d octets, more than the %d that can be sent", len(file), client.MaxBackup)
	}
	a.log.Warn("a backup of the ledger was given out", "by", c.By, "generation", s.Generation, "index", at.Index)
	return client.Backup{File: file}, nil
}

func countVMs(starting, moving int) string {
	return fmt.Sprintf("%d VMs are being started and %d moved", starting, moving)
}

// restoreLedger replaces the ledger by a backup, as the next generation.
func (a *Agent) restoreLedger(ctx context.Context, _ *api.Call, q client.Act) error {
	h, state, err := backup.Read(q.File)
	if err != nil {
		return api.BadRequest(err)
	}
	if h.Cluster != a.cfg.Cluster {
		return api.Refused("the backup is of cluster %q, this is %q", h.Cluster, a.cfg.Cluster)
	}
	if why := a.underWay(); why != "" && !q.Force {
		return api.Refused("%s: the restored ledger would know nothing of it; wait for the end, or force it", why)
	}
	return a.replaceLedger(ctx, h, state, q, a.begin)
}

// replaceLedger ends this master's term and installs a backup as the next generation. It calls
// audit once nothing can refuse the restore but the backup's content.
func (a *Agent) replaceLedger(ctx context.Context, h backup.Header, state []byte, q client.Act, audit func(context.Context) error) error {
	select { // From here on this master decides nothing.
	case a.dutyTurn <- struct{}{}:
		defer func() { <-a.dutyTurn; a.kick() }()
	case <-ctx.Done():
		return fmt.Errorf("restore ledger: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
	m := a.leading()
	if m == nil {
		return haven.ErrNotMaster
	}
	if err := a.verified(ctx, m); err != nil {
		return err
	}
	if err := audit(ctx); err != nil {
		return err
	}
	a.endMastery()
	present, err := a.ledger.Clone()
	if err != nil {
		return err
	}
	// The log goes on where it is, not where the backup's was: a master that is lost now can be
	// fetched back only when the others' log is longer than its own (P7).
	index := a.ledgerIndex()
	next, s, err := ledger.Renew(state, ledger.Renewal{
		By: q.By, At: time.Now(), Seen: a.newestGeneration(), Index: index, Present: present, Configured: a.roles(),
	})
	if err != nil {
		return api.Refused("%s", err)
	}
	if err := a.election.RestoreState(ctx, 0, next, q.By); err != nil {
		return err
	}
	a.decided.Store(0)
	a.log.Warn("the ledger was restored", "by", q.By, "reason", q.Reason, "generation", s.Generation, "from_generation", h.Generation, "from_index", h.Index, "taken_at", h.TakenAt)
	return nil
}

// roles are those of the configured hosts.
func (a *Agent) roles() map[haven.HostID]haven.Role {
	all := map[haven.HostID]haven.Role{}
	for id, h := range a.cfg.Hosts {
		all[id] = h.Role
	}
	return all
}
