package operator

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
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// electionError converts a Raft error into an API error for the operator.
func electionError(err error) error {
	if errors.Is(err, election.ErrRefused) {
		return api.Refused("%s", err)
	}
	return err
}

func (cm *Commands) transferLeadership(ctx context.Context, _ *api.Call, q client.Act) error {
	if err := cm.audit.recordStart(ctx); err != nil {
		return err
	}
	return electionError(cm.d.Consensus.Election.Transfer(ctx, q.To))
}

func (cm *Commands) removeServer(ctx context.Context, c *api.Call, _ client.Act) error {
	return electionError(cm.d.Consensus.Election.Remove(ctx, haven.HostID(c.Path("host"))))
}

// saveLedger returns a backup of the master's ledger.
func (cm *Commands) saveLedger(ctx context.Context, c *api.Call) (any, error) {
	if !cm.d.Consensus.IsMaster() {
		master, ok := cm.d.Consensus.Master()
		if !ok || c.From != "" || master == cm.d.Host {
			return nil, fmt.Errorf("no master can be reached: %w", haven.ErrUnavailable)
		}
		var answer json.RawMessage
		err := cm.d.Client.GetFor(ctx, master, c.URI(), callerIdentity(c), &answer)
		return answer, err
	}
	if err := cm.d.Consensus.Election.Barrier(ctx); err != nil {
		return nil, err
	}
	state, err := cm.d.Ledger.Snapshot()
	if err != nil {
		return nil, err
	}
	s, at, err := ledger.ReadSnapshot(state)
	if err != nil {
		return nil, err
	}
	if state, err = backup.SealSecrets(state, cm.gossipKeys(), libvirt.WithoutSecrets); err != nil {
		return nil, err
	}
	file, err := backup.Write(backup.Header{
		Cluster: cm.d.Config.Current().Cluster, Generation: s.Generation, Index: at.Index, Term: at.Term, Hosts: len(s.Hosts), VMs: s.CountProtected(),
		TakenAt: time.Now(), TakenBy: cm.d.Host,
	}, state)
	if err != nil {
		return nil, err
	}
	if len(file) > client.MaxBackup {
		return nil, api.Refused("the backup has %d bytes, more than the limit of %d", len(file), client.MaxBackup)
	}
	cm.d.Log.Warn("an operator downloaded a backup of the ledger", "by", c.By, "generation", s.Generation, "index", at.Index)
	return client.Backup{File: file}, nil
}

// gossipKeys returns the gossip keys. The first is the primary key.
func (cm *Commands) gossipKeys() (keys [][]byte) {
	for _, k := range cm.d.Consensus.Gossip.Ring() {
		keys = append(keys, k)
	}
	return keys
}
