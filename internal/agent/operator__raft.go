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
