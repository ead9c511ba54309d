package election

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/obs"
)

// Survivor describes the stored state of the server from which a cluster is recovered.
type Survivor struct {
	Server  ServerID
	Index   uint64 // of its newest log entry
	Term    uint64
	Servers []Server // the newest configuration that it knows
}

// Recovery turns a stopped server into the only member of its cluster. It is for a cluster
// that has permanently lost a majority of its voters. Entries that only they had are lost.
type Recovery struct {
	Cluster string
	Host    haven.HostID
	Address string // see Config
	Log     *slog.Logger
	Storage Storage
	// Renew receives this server's state, including uncommitted entries, and the next log
	// index. It returns the state for the recovered cluster. If it fails, nothing is changed.
	Renew func(s Survivor, next uint64, state []byte) ([]byte, error)
}

// Run performs the recovery. It gives the server a new ID and its log a new history, so that
// lost voters that return can neither count its vote nor exchange log entries with it. A
// server with an old log must call SetAside to rejoin. An interrupted Run can be repeated.
func (r Recovery) Run(fsm FSM) error {
	s, err := r.Storage.open(obs.HCLog(r.Log))
	if err != nil {
		return err
	}
	return errors.Join(r.run(s, fsm), s.close())
}

func (r Recovery) run(s *stores, fsm FSM) error {
	id, err := loadServerID(s, r.Cluster, r.Host)
	if err != nil {
		return err
	}
	if err := checkStorage(s); err != nil {
		return err
	}
	was := Survivor{Server: id}
	if err := was.replay(s, fsm); err != nil {
		return fmt.Errorf("read replicated state: %w", err)
	}
	if was.Index == 0 {
		return errors.New("this server has no replicated log: run the recovery on another voter")
	}
	state, err := fsm.Snapshot()
	if err != nil {
		return fmt.Errorf("write replicated state: %w", err)
	}
	next := was.Index + 1
	if state, err = r.Renew(was, next, state); err != nil {
		return err
	}
	return r.write(s, was, next, state)
}

// Replay fills an unused state machine with all that this server has stored, including entries that
// may never be committed. It is for display while there is no leader. It blocks while the disk does.
func (n *Node) Replay(fsm FSM) error { return new(Survivor).replay(n.stores, fsm) }

// replay applies the newest snapshot and every later entry.
func (v *Survivor) replay(s *stores, fsm FSM) error {
	snaps, err := s.snaps.List()
	if err != nil {
		return err
	}
	if len(snaps) > 0 {
		meta, r, err := s.snaps.Open(snaps[0].ID)
		if err != nil {
			return err
		}
		state, err := readState(r)
		if err = errors.Join(err, r.Close()); err != nil {
			return err
		}
		if err := fsm.Restore(state); err != nil {
			return err
		}
		v.Index, v.Term, v.Servers = meta.Index, meta.Term, convertServers(meta.Configuration)
	}
	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	for i := max(first, v.Index+1); i <= last; i++ {
		var l raft.Log
		if err := s.log.GetLog(i, &l); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		switch l.Type {
		case raft.LogCommand:
			if err, bad := fsm.Apply(l.Index, l.Term, l.AppendedAt, l.Data).(error); bad {
				return fmt.Errorf("apply log entry %d: %w", i, err)
			}
		case raft.LogConfiguration:
			v.Servers = convertServers(raft.DecodeConfiguration(l.Data))
		default: // Raft's internal entries
		}
		v.Index, v.Term = l.Index, l.Term
	}
	return nil
}

// write saves the new state as the newest snapshot, and then deletes the old log. If it
// is interrupted in between, the snapshot takes precedence.
func (r Recovery) write(s *stores, was Survivor, next uint64, state []byte) error {
	id := newServerID(r.Host)
	if err := s.stable.Set(keyServerID, []byte(id)); err != nil {
		return fmt.Errorf("save server id: %w", err)
	}
	if err := s.stable.Set(keyHistory, []byte(newHistory(was))); err != nil {
		return fmt.Errorf("save history: %w", err)
	}
	_, trans := raft.NewInmemTransport("") // only used to encode addresses
	conf := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(joinAddress(id, r.Address)),
	}}}
	sink, err := s.snaps.Create(raft.SnapshotVersionMax, next, was.Term, conf, next, trans)
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := stateSnapshot(state).Persist(sink); err != nil {
		return err
	}
	first, last, err := s.logRange()
	if err != nil {
		return err
	}
	if last > 0 {
		if err := s.log.DeleteRange(first, last); err != nil {
			return fmt.Errorf("remove the old log: %w", err)
		}
	}
	return nil
}
