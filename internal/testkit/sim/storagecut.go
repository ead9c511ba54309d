package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// With Scenario.Cuts every VM has a disk on the pool. Every third also has one on the LUN, which a
// host unfences itself, and every fourth has one that no device covers.
const (
	Pool = "/shared"
	LUN  = "/lun"
)

// Latencies of a storage device. A command that times out takes effect within another cutTimeout.
const (
	cutTakes   = 150 * time.Millisecond
	cutTimeout = 5 * time.Second
)

// CutFault is what is wrong with the storage devices.
type CutFault string

// The faults of storage devices.
const (
	CutFails    CutFault = "fail"                       // every call is refused
	CutLate     CutFault = "answer late"                // a command times out, and takes effect afterwards
	CutSlow     CutFault = "are slow"                   // a call takes 4 s
	CutForgets  CutFault = "accept and forget commands" // a command succeeds without effect
	CutNoStatus CutFault = "fail readings"              // commands work
	CutUnseen   CutFault = "see no client"              // a host that is not cut off has no state
)

// cutDevices is the state of all storage devices.
type cutDevices struct {
	mu    sync.Mutex
	fault CutFault
}

// BreakCuts sets the fault of all storage devices. An empty fault repairs them.
func (c *Cluster) BreakCuts(f CutFault) {
	c.recordFault(f != "", nil, "the storage devices "+string(f))
	c.cutDevices.mu.Lock()
	defer c.cutDevices.mu.Unlock()
	c.cutDevices.fault = f
}

func (c *Cluster) cutFault() CutFault {
	c.cutDevices.mu.Lock()
	defer c.cutDevices.mu.Unlock()
	return c.cutDevices.fault
}

// SetAccess gives a host access to a storage, or takes it, as the storage server does.
func (h *Host) SetAccess(dir string, on bool) {
	h.c.trace.add(Event{At: h.c.Now(), What: Access, Host: h.ID, Text: fmt.Sprintf("access to %s: %t", dir, on)})
	if !on && !h.Machine.IsCutOff(dir) {
		h.Machine.AbandonLocks()
	}
	h.Machine.CutOff(dir, !on)
	if dir == Pool && !h.c.s.PoolApart {
		h.c.stores[0].deny(h.ID, !on)
	}
}

func (c *Cluster) withCutDisks(xml []byte, n int) []byte {
	if c.s.Cuts && n%3 == 0 {
		xml = world.WithDisk(xml, fmt.Sprintf("%s/vm%d.img", LUN, n))
	}
	if c.s.Cuts && n%4 == 0 {
		xml = world.WithDisk(xml, fmt.Sprintf("%s-not/vm%d.img", Pool, n))
	}
	return xml
}

func withCutYAML(yaml string) string {
	const program = `driver: command, command: {program: /sim/%s, arguments: ["{action}", "{host}"], exit_off: 11, proves: storage, on_at_boot: %t}, covers: {paths: [%s]}`
	devices := fmt.Sprintf("  storage: [pool, lun]\n  devices: {pool: {"+program+"}, lun: {"+program+"}, ", "pool", false, Pool, "lun", true, LUN)
	return strings.Replace(yaml, "  devices: {", devices, 1)
}

// storageFences returns a host's storage devices as one agent reaches them.
func (h *Host) storageFences(l *processRun, f config.HostFencing) (all []power.Device) {
	for _, name := range f.Storage {
		conf := f.Devices[name]
		key, atBoot := string(h.ID)+"/"+name, conf.Command.UnfencesAtBoot()
		var driver fencing.Driver = cutDriver{h, l, conf.Covers.Paths[0], atBoot}
		if !atBoot {
			driver = poolDriver{cutDriver{h, l, conf.Covers.Paths[0], false}}
		}
		all = append(all, power.Device{
			Name: name, Key: key, Address: key, Storage: true, Session: cutTimeout, OnAtBoot: atBoot, Verifies: !atBoot,
			Driver: driver, Refreshes: !atBoot,
		})
	}
	return all
}

// cutDriver is one storage device of a host, as one agent reaches it.
type cutDriver struct {
	h      *Host
	l      *processRun
	dir    string
	atBoot bool
}

func (d cutDriver) session(ctx context.Context) (CutFault, error) {
	f, takes := d.h.c.cutFault(), cutTakes
	if f == CutSlow {
		takes = 4 * time.Second
	}
	if err := d.l.pass(ctx, takes); err != nil {
		return f, err
	}
	if f == CutFails {
		return f, errors.New("the storage server refuses")
	}
	return f, nil
}

// Power reads whether the host has access.
func (d cutDriver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	f, err := d.session(ctx)
	switch r.Finish = time.Now(); {
	case err != nil:
		return r, err
	case f == CutNoStatus:
		return r, errors.New("the storage server gives no status")
	case f == CutUnseen && !d.h.Machine.IsCutOff(d.dir):
		return r, fencing.ErrNoState
	}
	if r.State = haven.PowerOn; d.h.Machine.IsCutOff(d.dir) {
		r.State = haven.PowerOff
	}
	return r, nil
}

// Identity returns none.
func (cutDriver) Identity(context.Context) (fencing.GUID, error) { return "", nil }

// Set cuts the host off, or lets it back in.
func (d cutDriver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	c, on := d.h.c, action == haven.ActionOn
	f, err := d.session(ctx)
	if err != nil {
		return err
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	if d.l.dead() {
		return errGone
	}
	if on && d.atBoot && d.l.h != d.h {
		c.check.violate("P2", "%s ran the on command of %s for %s, which registers its own key", d.l.h.ID, d.dir, d.h.ID)
	}
	what := map[bool]What{false: CutSent, true: ReadmitSent}[on]
	sent := Event{
		What: what, Host: d.h.ID, By: d.l.h.ID, Boot: d.h.Boot(), Relayed: ctx.Value(http.ServerContextKey) != nil,
		Text: fmt.Sprintf("%s for %s", action, d.dir),
	}
	if err := d.l.send(sent); err != nil {
		return err
	}
	if sender := d.l.h; !on && d.atBoot && sender.Machine.IsCutOff(d.dir) {
		sender.SetAccess(d.dir, true) // fence_scsi 4.13 and later registers its caller's key first.
	}
	switch f {
	case CutForgets:
		c.latent("a fence device ignores a command")
	case CutLate:
		c.latent("a command to a fence device times out")
		boot := d.h.Boot()
		c.After(2*cutTimeout-time.Second, func() {
			if !on || !d.atBoot || d.h.bootIs(boot) {
				d.h.SetAccess(d.dir, on)
			}
		})
		return errors.Join(errors.New("no answer"), d.l.pass(ctx, 2*cutTimeout))
	default:
		d.h.SetAccess(d.dir, on)
	}
	return nil
}

// Refreshed is the event of a host that drops what it has cached of the pool.
const Refreshed What = "refreshed"

// poolDriver is a cutDriver with the traits of driver nfs.
type poolDriver struct{ cutDriver }

// Refresh drops the caches of the agent's own host.
func (d poolDriver) Refresh(context.Context) error {
	d.h.c.emit(Event{What: Refreshed, Host: d.l.h.ID, Text: d.dir})
	return nil
}

// cutOnRecord returns what a copy of the ledger has about a host's cut. The copy may be nil.
func cutOnRecord(store *ledger.Store, target haven.HostID) (inForce, staleCopies bool) {
	if store != nil {
		store.View(func(s *ledger.State, _ ledger.Position) {
			if t := s.Hosts[target]; t != nil {
				inForce, staleCopies = t.Cut != nil && !t.Cut.Readmitting, len(t.StaleCopies) > 0
			}
		})
	}
	return inForce, staleCopies
}

// cutSent checks a cut like a power-off. One that keeps stale copies cut off needs only a master.
func (k *checker) cutSent(e Event) {
	by := k.decider(e.By, func(m authority) bool {
		inForce, _ := cutOnRecord(m.ledger, e.Host)
		return e.Relayed && inForce
	})
	switch inForce, staleCopies := cutOnRecord(by.ledger, e.Host); {
	case !inForce:
		k.broken("P7", "%s cut %s off, and its ledger does not say so", by.host, e.Host)
	case staleCopies:
		k.superseded(e.Host, by)
	default:
		k.checkFencing(e, by)
	}
}

// checkFenced compares a proof that VMs cannot write with the truth (P2).
func (c *Cluster) checkFenced(cmd ledger.FreeFenced) {
	h := c.Host(cmd.Proof.Host)
	for _, f := range cmd.VMs {
		if h.bootIs(cmd.Proof.Boot) && h.Machine.MayWrite(f.VM) {
			c.check.violate("P2", "%s was freed by a storage cut, and can still write on %s", shortVM(f.VM), h.ID)
		}
	}
}

// stillCut describes a host that is still cut off from its storage, in fact or in the ledger.
func (c *Cluster) stillCut() (why string) {
	for _, h := range c.hosts {
		if h.Machine.IsCutOff(Pool) || h.Machine.IsCutOff(LUN) {
			return fmt.Sprintf("%s is cut off from its storage", h.ID)
		}
	}
	c.Ledger(func(s *ledger.State) {
		for _, h := range s.Hosts {
			if h.HasCutOrStaleCopies() {
				why = fmt.Sprintf("%s is not readmitted: %+v, stale copies %v", h.ID, h.Cut, h.StaleCopies)
			}
		}
	})
	return why
}

// cutChaos adds the faults around storage cuts to a chaos, from a random stream of its own.
func (c *Cluster) cutChaos(until time.Duration) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0xc07))
	c.After(time.Minute, c.TendForgottenCuts)
	for {
		if c.Sleep(time.Duration(5+r.IntN(40)) * time.Second); c.Now() >= until {
			return
		}
		begin := []func(*Cluster, *rand.Rand) func(){cutDeviceFault, stallFault, stallFault, returnFault}[r.IntN(4)]
		if undo := begin(c, r); undo != nil {
			c.After(time.Duration(10+r.IntN(50))*time.Second, c.undoOnce(undo))
		}
	}
}

// TendForgottenCuts simulates an operator who checks every minute for cuts that a ledger restore has lost.
// The operator readmits the host, and destroys the VM copies that Haven names.
func (c *Cluster) TendForgottenCuts() {
	var unknown, named []*Host
	unwanted := map[*Host]haven.VMID{}
	c.Ledger(func(s *ledger.State) {
		for _, h := range c.hosts {
			switch known := s.Hosts[h.ID]; {
			case s.Generation <= 1 || known == nil:
			case known.Cut == nil:
				unknown = append(unknown, h)
			case strings.Contains(known.Cut.Problem, "virsh destroy"):
				named = append(named, h)
				unwanted[h] = copyToDestroy(s, known.Cut.Problem)
			}
		}
	})
	for _, h := range unknown {
		if h.Machine.IsCutOff(Pool) || h.Machine.IsCutOff(LUN) {
			_ = c.Operate("/v1/hosts/"+string(h.ID)+"/fence/readmit", client.Act{Reason: "the ledger was restored"}) // Asked again next time.
		}
	}
	for _, h := range named {
		h.Machine.UserDestroyStale()
		h.Machine.UserDestroy(unwanted[h])
	}
	c.After(time.Minute, c.TendForgottenCuts)
}

// copyToDestroy returns the VM whose copy a cut's problem says to remove, stale or not, or "".
func copyToDestroy(s *ledger.State, problem string) haven.VMID {
	for id, vm := range s.VMs {
		if strings.Contains(problem, "its copy of "+vm.Name+" may be stale; reboot") {
			return id
		}
	}
	return ""
}

func cutDeviceFault(c *Cluster, r *rand.Rand) func() {
	c.BreakCuts([]CutFault{CutFails, CutLate, CutSlow, CutForgets}[r.IntN(4)])
	return func() { c.BreakCuts("") }
}

// stallFault silences a host whose BMC is dead, so that only a cut recovers its VMs. Half of the
// time it returns half-way: its agent reports, and its libvirt hangs for a while.
func stallFault(c *Cluster, r *rand.Rand) func() {
	h, hangs := c.anyHypervisor(r), time.Duration(r.IntN(2)*r.IntN(40))*time.Second
	if h.Boot() == "" || h.frozen() {
		return nil
	}
	Kill(h.BMC)
	c.recordFault(true, h, "is frozen")
	h.Freeze(true)
	return func() {
		c.recordFault(false, h, fmt.Sprintf("thaws; its VM manager hangs for %s", hangs))
		h.HangLibvirt(true)
		h.Freeze(false)
		h.BMC.repair()
		c.After(hangs, func() { h.HangLibvirt(false) })
	}
}

// returnFault waits for the next step of a cut or of a return, and then stalls the host again or
// kills the agent that took the step.
func returnFault(c *Cluster, r *rand.Rand) func() {
	step, again := r.IntN(4), r.IntN(2) == 0
	var hit atomic.Pointer[Host]
	off := c.On(func(e Event) {
		host := e.Host
		switch cmd := e.Command.(type) {
		case ledger.FreeFenced:
			host = cmd.Proof.Host
		case ledger.ClearStaleCopies:
			host = cmd.Host
		}
		_, freed := e.Command.(ledger.FreeFenced)
		_, cleared := e.Command.(ledger.ClearStaleCopies)
		if ![]bool{e.What == CutSent, freed, cleared, e.What == ReadmitSent}[step] {
			return
		}
		if h := c.Host(host); again && hit.CompareAndSwap(nil, h) {
			c.After(0, func() { c.recordFault(true, h, "is frozen again"); h.Freeze(true) })
		} else if m := c.Master(); !again && m != nil && hit.CompareAndSwap(nil, m) {
			c.latent("an agent dies during the recovery")
			m.KillAgent()
		}
	})
	return func() {
		off()
		if h := hit.Load(); h != nil {
			h.Freeze(false)
			h.StartAgent()
		}
	}
}
