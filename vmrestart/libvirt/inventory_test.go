package libvirt

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// bulkCalls is the cost of an inventory in which nothing has changed: four lists, and the states.
const bulkCalls = 5

// crowdedDaemon is a fake with 500 shut-off domains, and a client that has read them and gets their events.
type crowdedDaemon struct {
	*libvirttest.Fake
	t *testing.T
	c *Client
}

func newCrowdedDaemon(t *testing.T) *crowdedDaemon {
	h := &crowdedDaemon{Fake: libvirttest.NewFake(t), t: t}
	for n := range 500 {
		h.Domains = append(h.Domains, libvirttest.ShutOff(n))
	}
	h.c = newClient(t, h.Fake, func(o *Options) {
		o.ConfigDir, o.StateDir, o.LogDir = t.TempDir(), t.TempDir(), t.TempDir()
		o.DefinitionAge = time.Hour
	})
	var run sync.WaitGroup
	run.Go(func() { h.c.Run(t.Context()) })
	t.Cleanup(run.Wait)
	<-h.c.Hints() // The connection for events is up.
	h.inventory()
	return h
}

func (h *crowdedDaemon) calls() (n int) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	for _, count := range h.Calls {
		n += count
	}
	return n
}

// inventory returns a complete inventory, and the number of calls that it took.
func (h *crowdedDaemon) inventory() (haven.Inventory, int) {
	h.t.Helper()
	before := h.calls()
	inv, err := h.c.Inventory(h.t.Context())
	if err != nil || !inv.Complete {
		h.t.Fatalf("the inventory is incomplete: %s, %v", inv.Why, err)
	}
	return inv, h.calls() - before
}

// edit gives a domain three vCPUs, and sends no event.
func (h *crowdedDaemon) edit(d *libvirttest.Domain) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	d.XML = strings.Replace(d.XML, "<vcpu>2", "<vcpu>3", 1)
}

func (h *crowdedDaemon) announce(d *libvirttest.Domain) {
	h.Event(d)
	<-h.c.Hints()
}

func (h *crowdedDaemon) write(dir, name, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h *crowdedDaemon) wantEdited(inv haven.Inventory, n int) {
	h.t.Helper()
	if vm, _ := inv.Find(libvirttest.VMNumber(n)); vm.VCPUs != 3 {
		h.t.Errorf("the inventory lacks the change: %+v", vm)
	}
}

func TestInventoryReadsOnlyWhatHasChanged(t *testing.T) {
	h := newCrowdedDaemon(t)
	job := libvirttest.ShutOff(900)
	setDomains := func(domains []*libvirttest.Domain) {
		h.Mu.Lock()
		defer h.Mu.Unlock()
		h.Domains = domains
	}
	for _, step := range []struct {
		name      string
		change    func()
		reads     int
		vms, edit int
	}{
		{name: "nothing", change: func() {}, vms: 500},
		{name: "a new VM", change: func() { setDomains(append(h.Domains, job)); h.announce(job) }, reads: 1, vms: 501},
		{name: "a deleted VM", change: func() { setDomains(h.Domains[:500]); h.announce(job) }, vms: 500},
		{name: "an edit", change: func() { h.edit(h.Domains[1]); h.announce(h.Domains[1]) }, reads: 1, vms: 500, edit: 1},
		{
			name: "an edit that shows only in the file", reads: 1, vms: 500, edit: 2,
			change: func() { h.edit(h.Domains[2]); h.write(h.c.opts.ConfigDir, "vm2.xml", "new") },
		},
	} {
		step.change()
		inv, calls := h.inventory()
		if calls != bulkCalls+step.reads || len(inv.VMs) != step.vms {
			t.Errorf("%s: %d calls for %d VMs, want %d for %d", step.name, calls, len(inv.VMs), bulkCalls+step.reads, step.vms)
		}
		if step.edit != 0 {
			h.wantEdited(inv, step.edit)
		}
	}
	if n := len(h.c.events); n != 500 {
		t.Errorf("the events of %d domains are counted, want 500", n)
	}
}

// P10: a change is noticed although its event was lost, or came while the definition was being read.
func TestNoChangeIsLostWithItsEvent(t *testing.T) {
	t.Run("the connection was lost", func(t *testing.T) {
		h := newCrowdedDaemon(t)
		h.edit(h.Domains[7])
		k := <-h.c.inventory.free
		h.Cut()
		<-k.s.g.dead
		h.c.inventory.free <- k
		<-h.c.Hints()
		inv, _ := h.inventory()
		h.wantEdited(inv, 7)
	})
	t.Run("the event cannot be decoded", func(t *testing.T) {
		h := newCrowdedDaemon(t)
		h.edit(h.Domains[7])
		h.c.handleEvent(procLifecycleEv, []byte{0, 0, 0, 1})
		inv, _ := h.inventory()
		h.wantEdited(inv, 7)
	})
	t.Run("the event came during the first read", func(t *testing.T) {
		h := newCrowdedDaemon(t)
		d := libvirttest.ShutOff(900)
		old := d.XML
		h.Mu.Lock()
		h.Domains = append(h.Domains, d)
		h.Hooks[libvirttest.ProcXML] = func() { h.edit(d); h.announce(d) }
		h.More = map[uint32]func([]byte) []byte{libvirttest.ProcXML: func([]byte) []byte { return libvirttest.PutString(nil, old) }}
		h.Mu.Unlock()
		h.inventory()
		h.Mu.Lock()
		clear(h.Hooks)
		clear(h.More)
		h.Mu.Unlock()
		inv, _ := h.inventory()
		h.wantEdited(inv, 900)
	})
}

func TestDefinitionsExpireInTimeButNotTogether(t *testing.T) {
	h := newCrowdedDaemon(t)
	const steps = 20
	reads := 0
	for range steps {
		for uuid, def := range h.c.defs {
			def.readAt = def.readAt.Add(-h.c.opts.DefinitionAge / steps)
			h.c.defs[uuid] = def
		}
		_, calls := h.inventory()
		if calls > 100 {
			t.Errorf("one inventory took %d calls", calls)
		}
		reads += calls - bulkCalls
	}
	if reads != 500 {
		t.Errorf("%d definitions were read within their age, want each of the 500", reads)
	}
}

func TestVMThatVanishesDuringAListingCostsNoMore(t *testing.T) {
	for name, before := range map[string]uint32{"its state": libvirttest.ProcStats, "its definition": libvirttest.ProcXML} {
		t.Run("before "+name+" is read", func(t *testing.T) {
			h := newCrowdedDaemon(t)
			h.Mu.Lock()
			h.Domains = append(h.Domains, libvirttest.ShutOff(900))
			h.Hooks[before] = func() {
				h.Mu.Lock()
				defer h.Mu.Unlock()
				h.Domains = h.Domains[:500]
			}
			h.Mu.Unlock()
			inv, calls := h.inventory()
			if has := inv.Has(libvirttest.VMNumber(900)); has != haven.No || calls != bulkCalls+1 {
				t.Errorf("the host has it: %v, after %d calls", has, calls)
			}
		})
	}
}

// P1: callers share a listing, but never one that began before their call.
func TestWaitingCallersShareTheNextListing(t *testing.T) {
	h := newCrowdedDaemon(t)
	before := h.Count(libvirttest.ProcStats)
	entered, release := h.Hang(libvirttest.ProcStats)
	var callers sync.WaitGroup
	callers.Go(func() { _, _ = h.c.Inventory(t.Context()) })
	<-entered
	h.Mu.Lock()
	h.Domains = append(h.Domains, libvirttest.Running(900))
	h.Mu.Unlock()
	for range 10 {
		ctx := &watchedContext{Context: t.Context(), waits: make(chan struct{})}
		callers.Go(func() {
			if inv, _ := h.c.Inventory(ctx); inv.Has(libvirttest.VMNumber(900)) != haven.Yes {
				t.Error("a caller got a list from before its call")
			}
		})
		<-ctx.waits
	}
	release()
	callers.Wait()
	if listings := h.Count(libvirttest.ProcStats) - before; listings != 2 {
		t.Errorf("%d listings for 11 callers, want 2", listings)
	}
}

// watchedContext closes waits when its user first waits for something.
type watchedContext struct {
	context.Context
	once  sync.Once
	waits chan struct{}
}

func (c *watchedContext) Done() <-chan struct{} {
	c.once.Do(func() { close(c.waits) })
	return c.Context.Done()
}

// libvirt answers a query about the job of a starting domain only when the start has ended.
func TestInventoryDoesNotWaitForAStart(t *testing.T) {
	h := newCrowdedDaemon(t)
	d := libvirttest.Running(900)
	d.State, d.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedStartingUp)
	h.write(h.c.opts.StateDir, "vm900.xml", "<domstatus>\n  <job type='none' async='start' flags='0x0'/>\n</domstatus>")
	h.Mu.Lock()
	h.Domains = append(h.Domains, d)
	h.Mu.Unlock()
	inv, _ := h.inventory()
	vm, _ := inv.Find(libvirttest.VMNumber(900))
	if queries := h.Count(libvirttest.ProcJob); queries != 0 || vm.State != haven.VMPaused || vm.Reason != "starting-up" {
		t.Errorf("%d queries of its job, and it is %+v", queries, vm)
	}
}

func TestLogOfAShutOffVMIsReadOnlyWhenItChanges(t *testing.T) {
	const stop = "2026-01-02 03:04:06.789+0000: shutting down, reason="
	h := newCrowdedDaemon(t)
	h.Mu.Lock()
	h.Domains[0].Reason = int32(lv.DomainShutoffUnknown)
	h.Mu.Unlock()
	wantReason := func(want string) {
		t.Helper()
		if inv, _ := h.inventory(); inv.VMs[0].Reason != want {
			t.Errorf("the reason is %q, want %q", inv.VMs[0].Reason, want)
		}
	}
	wantReason("")
	h.write(h.c.opts.LogDir, "vm0.log", stop+"shutdown\n")
	wantReason("shutdown")

	// Only a read would find this change.
	path := filepath.Join(h.c.opts.LogDir, "vm0.log")
	before := versionOf(path)
	h.write(h.c.opts.LogDir, "vm0.log", stop+"migrated\n")
	if err := os.Chtimes(path, time.Time{}, before.modified); err != nil {
		t.Fatal(err)
	}
	wantReason("shutdown")

	h.write(h.c.opts.LogDir, "vm0.log", stop+"shutdown\n"+stop+"destroyed\n")
	wantReason("destroyed")
}

// While a hook runs, libvirt answers no list and nothing about the starting domain.
func TestLookUpDoesNotWaitForAnotherVMsHook(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1), libvirttest.ShutOff(2), libvirttest.Running(4))
	c := newClient(t, f, func(o *Options) { o.ProcRoot = libvirttest.FakeProc(t, libvirttest.VMNumber(1)) })
	var blocked sync.WaitGroup
	defer blocked.Wait()
	listing, releaseList := f.Hang(libvirttest.ProcList)
	defer releaseList()
	reading, releaseRead := f.Hang(libvirttest.ProcXML)
	defer releaseRead()
	blocked.Go(func() { _, _ = c.Inventory(t.Context()) })
	blocked.Go(func() { _, _ = c.Definition(t.Context(), libvirttest.VMNumber(4)) })
	<-listing
	<-reading
	for n, want := range map[int]string{1: "running booted, 1", 2: "shutoff destroyed, 0", 3: " , 0"} {
		inv, err := c.LookUp(t.Context(), libvirttest.VMNumber(n))
		vm, _ := inv.Find(libvirttest.VMNumber(n))
		if got := fmt.Sprintf("%s %s, %d", vm.State, vm.Reason, len(inv.Processes)); err != nil || !inv.Complete || got != want {
			t.Errorf("VM %d: %q, %v; want %q", n, got, err, want)
		}
	}
}
