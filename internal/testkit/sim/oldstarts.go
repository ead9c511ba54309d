package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const (
	// oldStartEvery is the mean pause between two attempts to start from old state, and oldStartTakes
	// is the time that is left for the last one.
	oldStartEvery = 10 * time.Second
	oldStartTakes = 30 * time.Second
	// cloneKnownAfter is how long a host must be able to report a backing file until Haven has to know it.
	cloneKnownAfter = 6 * time.Second
	// templateNumber is the number of a VM whose disk is another VM's backing file.
	templateNumber = 999999
)

// StartDefined starts the n-th VM by hand from the definition and the saved memory that a host has, if
// the start guard allows that.
func (c *Cluster) StartDefined(h *Host, n int) error { return c.startThrough(h.hook, h, n, nil) }

// AskToStartTemplate returns the start guard's answer for an unprotected VM that would write to an image.
func (c *Cluster) AskToStartTemplate(h *Host, image string) error {
	info := haven.VMInfo{ID: VMID(templateNumber), Name: "template", MemoryMiB: 1, VCPUs: 1}
	xml := strings.Replace(string(world.XML(info.ID, info.Name, info.MemoryMiB)), "/shared/template.img", image, 1)
	err := h.hook(info, []byte(xml))
	c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: fmt.Sprintf("asks to start a template on %s: %q", image, fmt.Sprint(err))})
	return err
}

// startFromOldState is users who leave a definition, saved memory or a template behind, and start it (P10).
func (u *handStarter) startFromOldState() {
	c := u.c
	r := rand.New(rand.NewPCG(c.s.Seed, 1<<42)) // Its own, so that the seed's faults stay the same.
	mistakes := []func(n int, home, other *Host, pause time.Duration){u.startOldDefinition, u.startOldMemory, u.startTemplate}
	for {
		wait := time.Duration(r.ExpFloat64() * float64(oldStartEvery))
		if c.Now()+wait+oldStartTakes > u.until || c.ended.Load() {
			return
		}
		c.Sleep(wait)
		n := c.vms.any(r)
		if home := c.home(n); home != nil && !home.frozen() && u.covered(home, n) {
			mistakes[r.IntN(len(mistakes))](n, home, c.otherHypervisor(r, home), time.Duration(r.Int64N(int64(5*time.Second))))
		}
	}
}

func (u *handStarter) startOldDefinition(n int, home, other *Host, pause time.Duration) {
	c := u.c
	if other.frozen() || !other.Machine.UserDefine(c.definition(n)) || !c.ChangeDisk(n, world.Snapshot) {
		return
	}
	c.interrupt(n, "stops", func(*Host) bool { return true })
	c.Sleep(pause)
	u.start(other, n, nil)
	c.Sleep(time.Second)
	u.start(home, n, nil)
}

func (u *handStarter) startOldMemory(n int, home, other *Host, pause time.Duration) {
	c := u.c
	if !home.Up() || c.interrupt(n, "saves", func(h *Host) bool { return h.Machine.UserSave(VMID(n)) }) == nil {
		return
	}
	c.Sleep(2 * time.Second)
	home.Machine.KeepDefinition(VMID(n), true)
	defer home.Machine.KeepDefinition(VMID(n), false)
	u.start(other, n, c.definition(n))
	c.Sleep(3 * time.Second)
	c.interrupt(n, "stops", func(h *Host) bool { return h == other })
	c.Sleep(pause)
	u.start(home, n, nil)
	c.Sleep(time.Second)
	u.start(other, n, nil)
}

// startTemplate checks that no master allows a write to a backing file that it must know of.
func (u *handStarter) startTemplate(n int, home, other *Host, _ time.Duration) {
	c := u.c
	c.ChangeDisk(n, world.Snapshot)
	files, master, reporter := home.Machine.BackingFiles(VMID(n)), c.Master(), home.Agent()
	if len(files) == 0 || master == nil || reporter == nil {
		return
	}
	reported := func() bool {
		reaches := c.whole() && c.Master() == master && !master.frozen() && home.Agent() == reporter && !home.frozen()
		uses := slices.Contains(home.Machine.BackingFiles(VMID(n)), files[0])
		return reaches && uses && home.Machine.Lists(VMID(n))
	}
	known := true
	for end := c.Now() + cloneKnownAfter; c.Now() < end && !c.ended.Load(); c.Sleep(250 * time.Millisecond) {
		known = known && reported()
	}
	var granted atomic.Bool // Without an answer, an unprotected VM may start.
	off := c.On(func(e Event) {
		if claim, ok := e.Command.(ledger.ClaimStart); ok && claim.Claim.VM == VMID(templateNumber) && e.Refused == nil {
			granted.Store(true)
		}
	})
	defer off()
	if !other.frozen() && c.AskToStartTemplate(other, files[0]) == nil && granted.Load() && known && reported() {
		c.check.violate("P10", "%s may start a template on %s, which is a backing file of vm%d on %s", other.ID, files[0], n, home.ID)
	}
}

// noteGuardedStart records whether P10 covers a start by hand that the guard has just allowed. It does not
// for an unprotected VM, or if a user last ran the VM on a host that the ledger has not recorded; see
// docs/reference/start-guard.md.
func (c *Cluster) noteGuardedStart(h *Host, id haven.VMID) {
	lastHost, how := c.World.LastRun(id)
	covered := h.guardState().RefusesUncheckedStart(id)
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[id]
		covered = covered && vm != nil && !vm.Unprotected && (vm.LastHost == lastHost || how == world.ByOrder && s.Generation <= 1)
	})
	c.check.mu.Lock()
	defer c.check.mu.Unlock()
	c.check.guarded[id] = covered
}
