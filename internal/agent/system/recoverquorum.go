package system

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/paths"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// QuorumRecovery restores the quorum of a cluster that has permanently lost most of its voters. It runs on
// a surviving host while the agent is stopped, and makes that host the only voter. The host's copy of the
// ledger gets a higher generation number, so that it replaces all other copies.
type QuorumRecovery struct {
	Config  *config.Config
	Host    haven.HostID
	Raft    election.Storage
	Journal vmrestart.Journal
	// Hello asks another host's agent who it is.
	Hello func(ctx context.Context, host haven.HostID, _ peer.None) (peer.Hello, error)
	// OpenStore opens a store, to look for the heartbeat of a master. Optional.
	OpenStore storeset.Opener
	By        string // the operator
	In        io.Reader
	Out       io.Writer
	Log       *slog.Logger
	// Applied is called for each replayed log entry, like agent.Deps.TraceApplied. The last entries may
	// never have been committed. Optional.
	Applied func(at ledger.Position, entry []byte, words []error)
}

// RecoverQuorum runs a QuorumRecovery on this host.
func RecoverQuorum(ctx context.Context, cfg *config.Config, host haven.HostID, storeChild []string, by string, in io.Reader, out io.Writer, log *slog.Logger) error {
	if by == "YOUR-NAME" || by == "NAME" {
		return fmt.Errorf("--recover-quorum %q is a placeholder; replace it with your name", by)
	}
	unlock, err := lockDir(cfg.DataDir)
	if err != nil {
		return fmt.Errorf("%w; stop it first: systemctl stop havend", err)
	}
	creds, err := pki.LoadCredentials(cfg.Cluster, pki.Files{CA: cfg.API.CAFile, Cert: cfg.API.CertFile, Key: cfg.API.KeyFile}, log)
	if err != nil {
		return errors.Join(fmt.Errorf("load certificates: %w", err), unlock())
	}
	stack := paths.NewStack(netx.Real{}, cfg, host) // A master may be reachable only by a spare path.
	defer func() { _ = stack.Close() }()
	transport := tlsmux.NewTransport(stack, creds, func(id haven.HostID) (string, bool) {
		h, ok := cfg.Host(id)
		return netip.AddrPortFrom(h.Address, uint16(cfg.API.Port)).String(), ok
	})
	defer transport.CloseIdleConnections()
	return errors.Join(QuorumRecovery{
		Config: cfg, Host: host, By: by, In: in, Out: out, Log: log,
		Raft: election.DirStorage(filepath.Join(cfg.DataDir, "raft")), Journal: vmrestart.FileJournal{Path: filepath.Join(cfg.DataDir, "orders.json")},
		Hello: peer.New("", client.New(transport)).Hello.Call, OpenStore: storeset.ChildOpener(storeChild, cfg.Cluster),
	}.Run(ctx), unlock())
}

// errNotConfirmed is returned when the operator did not type the confirmation.
var errNotConfirmed = errors.New("not confirmed: nothing was changed")

// Run shows the current state and the plan, asks for confirmation, and recovers the quorum. It
// refuses while any host knows a master, because then a quorum exists.
func (q QuorumRecovery) Run(ctx context.Context) error {
	self, ok := q.Config.Host(q.Host)
	if !ok {
		return fmt.Errorf("host %q is not in the hosts section of the configuration; add it, or set the name with --host", q.Host)
	}
	if strings.TrimSpace(q.By) == "" {
		return errors.New("the operator's name is missing")
	}
	journal, err := q.Journal.Load()
	if err != nil {
		return fmt.Errorf("read order journal: %w", err)
	}
	seen := journal.Highest.Generation
	others, err := q.checkNoMaster(ctx, &seen)
	if err != nil {
		return err
	}
	store := ledger.NewStore()
	r := election.Recovery{
		Cluster: q.Config.Cluster, Host: q.Host, Address: netip.AddrPortFrom(self.Address, uint16(q.Config.API.Port)).String(), Log: q.Log, Storage: q.Raft,
	}
	var renewed *ledger.State
	r.Renew = func(s election.Survivor, next uint64, state []byte) ([]byte, error) {
		roles := map[haven.HostID]haven.Role{}
		for id, h := range q.Config.Hosts {
			roles[id] = h.Role
		}
		data, after, err := ledger.Renew(state, ledger.Renewal{By: q.By, At: time.Now(), HighestGeneration: seen, Index: next, Configured: roles})
		if err != nil {
			return nil, err
		}
		q.show(s, store, after, others)
		renewed = after
		if err := q.confirm(); err != nil {
			return nil, err
		}
		// The quorum may have returned while the operator was reading.
		newest := seen
		if _, err := q.checkNoMaster(ctx, &newest); err != nil {
			return nil, err
		}
		if newest > seen {
			return nil, fmt.Errorf("another agent now reports generation %d; nothing was changed, run the command again", newest)
		}
		return data, nil
	}
	if err := r.Run(replayedLedger{store, q.Applied}); err != nil {
		return err
	}
	q.printLine("Done. Now:\n"+
		"  1. Here: systemctl start havend.\n"+
		"  2. The other hosts, and lost ones that return, set their old ledgers aside and rejoin. 'haven raft' shows them.\n"+
		"  3. No VM is started until these hosts are accounted for ('haven status' lists them): %s.\n"+
		"     Bring them back, or use 'haven fence confirm' for those that are off and 'haven host release' for those that are gone for good.",
		plain.Join(renewed.AwaitedHosts()))
	return nil
}

// replayedLedger is a copy of the ledger that is rebuilt from the Raft log.
type replayedLedger struct {
	*ledger.Store
	applied func(ledger.Position, []byte, []error)
}

func (r replayedLedger) Apply(index, term uint64, _ time.Time, data []byte) any {
	answer := r.Store.Apply(index, term, data)
	if words, ok := answer.([]error); ok && r.applied != nil {
		r.applied(ledger.Position{Index: index, Term: term}, data, words)
	}
	return answer
}

func (q QuorumRecovery) printLine(format string, args ...any) {
	fmt.Fprintf(q.Out, format+"\n", args...)
}

// helloTimeout bounds the check whether another agent is running.
const helloTimeout = 5 * time.Second

// checkNoMaster returns the other hosts whose agents are running, and raises *seen to the newest ledger
// generation that any of them knows. It returns an error if an agent or a store shows that there is a
// master.
func (q QuorumRecovery) checkNoMaster(ctx context.Context, seen *uint64) (running []haven.HostID, err error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, id := range q.Config.HostIDs() {
		if id == q.Host {
			continue
		}
		all.Go(func() {
			h, herr := q.Hello(ctx, id, peer.None{})
			mu.Lock()
			defer mu.Unlock()
			if herr != nil {
				return
			}
			running = append(running, id)
			*seen = max(*seen, h.Generation, h.Term.Generation)
			if h.Master == q.Host && err == nil {
				err = fmt.Errorf("the agent of %s still considers this host the master; wait 30 seconds for the others to elect one, and try again if they do not", id)
			} else if h.Master != "" && h.Master != q.Host {
				err = fmt.Errorf("the agent of %s is running and follows the master %s: the cluster has a quorum, and this host can join it", id, h.Master)
			}
		})
	}
	leads := q.masterOnStore(context.WithoutCancel(ctx))
	all.Wait()
	err = cmp.Or(err, leads)
	slices.Sort(running)
	return running, err
}

// show prints the current state and the plan.
func (q QuorumRecovery) show(s election.Survivor, was *ledger.Store, after *ledger.State, running []haven.HostID) {
	var voters []string
	for _, v := range s.Servers {
		if v.Voter && !v.ID.IsStore() {
			voters = append(voters, string(v.ID.Host()))
		}
	}
	slices.Sort(voters)
	q.printLine("The copy of the ledger on %s: cluster %s, generation %d, up to log entry %d of term %d, %d hosts, %d protected VMs.",
		q.Host, q.Config.Cluster, was.Generation(), s.Index, s.Term, len(after.Hosts), len(after.VMs))
	q.printLine("Voters in this copy: %s. Agents running now: %s.", strings.Join(voters, ", "), cmp.Or(plain.Join(running), "none"))
	q.printLine("")
	q.printLine("If you continue, this copy becomes the ledger, as generation %d, and this host the only voter.", after.Generation)
	q.printLine("Changes that only the lost voters had are lost, such as the latest migrations or newly protected VMs. If another voter survives, use the newer copy: the one with the higher term, then the higher log entry.")
	q.printLine("Continue only if more than half of the voters are permanently lost, with their disks. This stops no VM, and none is started until every host is accounted for.")
}

func (q QuorumRecovery) confirm() error {
	fmt.Fprintf(q.Out, "Type the cluster's name to continue: ")
	line, err := bufio.NewReader(io.LimitReader(q.In, 256)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	q.printLine("")
	if strings.TrimSpace(line) != q.Config.Cluster {
		return errNotConfirmed
	}
	return nil
}
