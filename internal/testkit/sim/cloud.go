package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

// The steps of the simulated manager.
const (
	ForceDown vmrestart.Step = "force-down"
	ForceUp   vmrestart.Step = "force-up"
	Evacuate  vmrestart.Step = "evacuate"
)

const (
	cloudLatency    = 20 * time.Millisecond
	evacuationTakes = 3 * time.Second
	// cleanUpAfter is how long after its boot a host's compute service has cleaned up.
	cleanUpAfter = 15 * time.Second
	// firstGuest keeps the guests' UUIDs apart from those of plain VMs.
	firstGuest = 9000
)

// Cloud is a cloud manager like Nova. It does what it is told without checking, and reports a call
// that is unrecorded, comes before the proof, or evacuates a server a second time.
type Cloud struct {
	c *Cluster

	mu      sync.Mutex
	servers []*Server
	down    map[haven.HostID]bool
	left    map[haven.HostID][]haven.VMID // domains of evacuated servers, until their host cleans up
	faults  CloudFaults
	calls   []vmrestart.Call
	most    int
}

// CloudFaults is what is wrong with the manager.
type CloudFaults struct {
	Err      error         // returned by every request
	Delay    time.Duration // of every request
	NoHost   bool          // evacuations find no host
	Problems []vmrestart.PlatformProblem
	// Transit, if set, decides what happens to each call on its way.
	Transit func(vmrestart.Call) Transit
}

// Transit is the fate of one call. The zero value delivers it at once.
type Transit struct {
	Late    time.Duration // it arrives this much later, also if its sender is dead by then
	Lost    bool
	NoReply bool
}

// Server is a guest of the manager.
type Server struct {
	vmrestart.Guest
	host            haven.HostID
	attempts        int
	working, failed bool
}

// Cloud returns the cluster's cloud manager.
func (c *Cluster) Cloud() *Cloud { return c.cloud }

// Boot creates a server on a host, and starts it unless it is stopped.
func (cl *Cloud) Boot(h *Host, g vmrestart.Guest) *Server {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	g.VM = VMID(firstGuest + len(cl.servers))
	g.ID, g.Domain = string(g.VM), fmt.Sprintf("instance-%08x", len(cl.servers))
	s := &Server{Guest: g, host: h.ID}
	cl.servers = append(cl.servers, s)
	cl.start(s)
	return s
}

func (cl *Cloud) start(s *Server) {
	const metadata = `<instance xmlns="http://openstack.org/xmlns/libvirt/nova/1.1"/>`
	if !s.Stopped {
		_, _ = cl.c.Host(s.host).Machine.UserStart(world.WithMetadata(world.XML(s.VM, s.Domain, vmMiB), metadata)) // The host may be off.
	}
}

// Break replaces the manager's faults.
func (cl *Cloud) Break(f CloudFaults) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.faults = f
}

// MarkDown sets a host's flag as an operator would.
func (cl *Cloud) MarkDown(h *Host) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.down[h.ID] = true
}

// Marked reports whether a host's flag is set.
func (cl *Cloud) Marked(h *Host) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.down[h.ID]
}

// Calls returns the guests, or else the hosts, of the calls with a step that have arrived, in order.
func (cl *Cloud) Calls(step vmrestart.Step) (names []string) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	for _, call := range cl.calls {
		if call.Step == step && call.Guest.ID == "" {
			names = append(names, call.Host)
		} else if call.Step == step {
			names = append(names, call.Guest.Name)
		}
	}
	return names
}

// MostAtOnce returns the highest number of evacuations that ran at the same time.
func (cl *Cloud) MostAtOnce() int {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.most
}

func (cl *Cloud) server(id string) *Server {
	return cl.servers[slices.IndexFunc(cl.servers, func(s *Server) bool { return s.ID == id })]
}

// arrive carries out a call.
func (cl *Cloud) arrive(call vmrestart.Call) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	host := haven.HostID(call.Host)
	switch {
	case call.Step == ForceDown:
		cl.down[host] = true
	case call.Step == ForceUp && len(cl.left[host]) > 0, call.Step == Evacuate && !cl.down[host]:
		return vmrestart.ErrRefused
	case call.Step == ForceUp:
		delete(cl.down, host)
	case call.Step == Evacuate:
		cl.evacuate(cl.server(call.Guest.ID), host)
	default:
		s := cl.server(call.Guest.ID)
		s.failed = false
		cl.start(s)
	}
	cl.calls = append(cl.calls, call)
	return nil
}

func (cl *Cloud) evacuate(s *Server, from haven.HostID) {
	if s.working || s.host != from {
		cl.c.check.violate("P1", "%s is evacuated a second time", s.Name)
	}
	busy := 1
	for _, o := range cl.servers {
		if !o.working {
			continue
		}
		if busy++; len(s.Groups) > 0 && slices.Equal(o.Groups, s.Groups) {
			cl.c.check.violate("RULE", "%s and %s of one server group are evacuated at once", s.Name, o.Name)
		}
	}
	s.attempts, s.working, s.failed, cl.most = s.attempts+1, true, false, max(cl.most, busy)
	cl.c.After(evacuationTakes, func() {
		cl.mu.Lock()
		defer cl.mu.Unlock()
		i := slices.IndexFunc(cl.c.hosts, func(h *Host) bool { return !h.Witness && !cl.down[h.ID] && h.ID != from && h.Up() && !h.frozen() })
		if s.working, s.failed = false, i < 0 || cl.faults.NoHost; !s.failed {
			s.host, cl.left[from] = cl.c.hosts[i].ID, append(cl.left[from], s.VM)
			cl.start(s)
		}
	})
}

// cloudClient is one agent's connection to the manager.
type cloudClient struct {
	*Cloud
	l *processRun
}

func (cl *Cloud) opener(l *processRun) func(config.Platform) (vmrestart.Platform, error) {
	return func(config.Platform) (vmrestart.Platform, error) { return cloudClient{cl, l}, nil }
}

// request passes the time of a request, and then runs f on the manager's state.
func (k cloudClient) request(ctx context.Context, f func()) error {
	k.mu.Lock()
	faults := k.faults
	k.mu.Unlock()
	if err := k.l.pass(ctx, cloudLatency+faults.Delay); err != nil {
		return err
	}
	if faults.Err != nil {
		return faults.Err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
	return nil
}

func (cloudClient) Manager() haven.Manager { return haven.ManagerNova }

func (k cloudClient) Check(ctx context.Context, _ []string) (problems []vmrestart.PlatformProblem, err error) {
	err = k.request(ctx, func() { problems = k.faults.Problems })
	return problems, err
}

func (k cloudClient) Host(ctx context.Context, name string) (state vmrestart.PlatformHost, err error) {
	h := k.c.Host(haven.HostID(name))
	if h == nil {
		return state, vmrestart.ErrUnknownHost
	}
	h.mu.Lock()
	cleaned := h.boot != "" && time.Since(h.onAt) >= cleanUpAfter
	h.mu.Unlock()
	err = k.request(ctx, func() {
		if cleaned && !h.frozen() {
			for _, vm := range k.left[h.ID] {
				h.Machine.UserUndefine(vm)
			}
			delete(k.left, h.ID)
		}
		state.Down, state.Marked = k.down[h.ID], k.down[h.ID]
		if !state.Down {
			state.DownStep = ForceDown
		} else if len(k.left[h.ID]) == 0 {
			state.UpStep = ForceUp
		}
	})
	return state, err
}

func (k cloudClient) Guests(ctx context.Context, host string) (guests []vmrestart.Guest, err error) {
	err = k.request(ctx, func() {
		for _, s := range k.servers {
			if string(s.host) == host {
				guests = append(guests, s.Guest)
			}
		}
	})
	return guests, err
}

func (k cloudClient) Progress(ctx context.Context, g vmrestart.Guest, from, _ string) (p vmrestart.Progress, err error) {
	err = k.request(ctx, func() {
		s := k.server(g.ID)
		p = vmrestart.Progress{Phase: vmrestart.PhaseStranded, Host: string(s.host), Attempt: strconv.Itoa(s.attempts), Stopped: s.Stopped}
		switch {
		case p.Host != from:
			p.Phase = vmrestart.PhaseDone
		case s.working:
			p.Phase = vmrestart.PhaseWorking
		case s.failed:
			p.Phase, p.Next, p.Detail = vmrestart.PhaseFailed, Evacuate, "No valid host was found"
		default:
			p.Next = Evacuate
		}
	})
	return p, err
}

var errNoReply = errors.New("no reply")

func (k cloudClient) Send(ctx context.Context, call vmrestart.Call) (string, error) {
	var transit func(vmrestart.Call) Transit
	if !k.l.dead() {
		k.checkRecorded(call)
	}
	if err := k.request(ctx, func() { transit = k.faults.Transit }); err != nil {
		return "", err
	}
	var t Transit
	if transit != nil {
		t = transit(call)
	}
	k.c.emit(Event{What: Call, Host: k.l.h.ID, Text: fmt.Sprintf("cloud: %s %s %s %+v", call.Step, call.Host, call.Guest.Name, t)})
	switch {
	case t.Lost:
	case t.Late > 0:
		k.c.After(t.Late, func() { _ = k.arrive(call) })
	case t.NoReply:
		_ = k.arrive(call)
	default:
		return "", k.arrive(call)
	}
	return "", errors.Join(errNoReply, k.l.pass(ctx, time.Hour))
}

// checkRecorded checks a call as it leaves, against its sender's ledger.
func (k cloudClient) checkRecorded(call vmrestart.Call) {
	a := k.l.h.Agent()
	if a == nil {
		return
	}
	var recorded, proved bool
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[haven.HostID(call.Host)]
		if h == nil || h.Platform == nil {
			return
		}
		proved = h.HasProof() && h.Proof.Kind != haven.ProofReboot
		last := h.Platform.Call
		if g := h.Takeover().Guest(call.Guest.ID); g != nil && call.Step == Evacuate {
			last = g.Call
		}
		for _, r := range h.Platform.Restarts {
			if r.VM == call.Guest.VM && call.Step == vmrestart.StepRestart {
				last = r.Call
			}
		}
		recorded = last.Open() && last.Step == string(call.Step)
	})
	if !recorded {
		k.c.check.violate("P7", "%s of %s %s leaves without a record", call.Step, call.Host, call.Guest.Name)
	}
	if !proved && (call.Step == ForceDown || call.Step == Evacuate) {
		k.c.check.violate("P2", "%s of %s %s leaves without a proof", call.Step, call.Host, call.Guest.Name)
	}
}
