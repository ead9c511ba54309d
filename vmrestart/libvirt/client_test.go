package libvirt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// newClient returns a client of the fake, with its own process table.
func newClient(t *testing.T, f *libvirttest.Fake, change ...func(*Options)) *Client {
	t.Helper()
	o := Options{
		Socket: f.Socket, Host: "h1", Boot: "b1",
		ProcRoot: libvirttest.FakeProc(t), SaveDir: t.TempDir(),
	}
	for _, c := range change {
		c(&o)
	}
	c := New(o)
	t.Cleanup(c.Close)
	return c
}

// shortContext returns a context that ends soon, for calls that are meant to hang.
func shortContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func TestInventoryTranslatesEachDomainState(t *testing.T) {
	withJob := func(d *libvirttest.Domain, op lv.DomainJobOperation) *libvirttest.Domain { d.Job = int32(op); return d }
	in := func(n int, s lv.DomainState, reason int32, active bool) *libvirttest.Domain {
		d := libvirttest.ShutOff(n)
		d.State, d.Reason, d.Active = int32(s), reason, active
		return d
	}
	transient := libvirttest.Running(3)
	transient.Persistent = false
	flagged := libvirttest.ShutOff(4)
	flagged.Autostart, flagged.Saved = true, true
	tests := []struct {
		name   string
		domain *libvirttest.Domain
		state  haven.VMState
		reason string
		also   func(haven.VMInfo) bool
	}{
		{"running", libvirttest.Running(1), haven.VMRunning, "booted", func(v haven.VMInfo) bool { return v.Persistent && !v.Autostart && !v.ManagedSave }},
		{"shut off by destroy", libvirttest.ShutOff(2), haven.VMShutOff, "destroyed", nil},
		{"transient", transient, haven.VMRunning, "booted", func(v haven.VMInfo) bool { return !v.Persistent }},
		{"autostart and saved", flagged, haven.VMShutOff, "destroyed", func(v haven.VMInfo) bool { return v.Autostart && v.ManagedSave }},
		{"paused on I/O error", in(5, lv.DomainPaused, int32(lv.DomainPausedIoerror), true), haven.VMPaused, "io-error", nil},
		{"incoming", withJob(in(6, lv.DomainPaused, int32(lv.DomainPausedMigration), true), lv.DomainJobOperationStrMigrationIn), haven.VMIncoming, "migration", nil},
		{"incoming, not listening yet", withJob(in(18, lv.DomainPaused, int32(lv.DomainPausedStartingUp), true), lv.DomainJobOperationStrMigrationIn), haven.VMIncoming, "starting-up", nil},
		{"arrived, in its job's last moment", withJob(in(19, lv.DomainRunning, int32(lv.DomainRunningMigrated), true), lv.DomainJobOperationStrMigrationIn), haven.VMRunning, "migrated", nil},
		{"incoming without a job", in(7, lv.DomainPaused, int32(lv.DomainPausedMigration), true), haven.VMIncoming, "migration", nil},
		{"leaving", withJob(libvirttest.Running(8), lv.DomainJobOperationStrMigrationOut), haven.VMMigrating, "booted", nil},
		{"leaving, already paused", withJob(in(9, lv.DomainPaused, int32(lv.DomainPausedMigration), true), lv.DomainJobOperationStrMigrationOut), haven.VMMigrating, "migration", nil},
		{"shutting down", in(10, lv.DomainShutdown, 1, true), haven.VMStopping, "user", nil},
		{"shut off by itself", in(11, lv.DomainShutoff, int32(lv.DomainShutoffShutdown), false), haven.VMShutOff, "shutdown", nil},
		{"migrated away", in(12, lv.DomainShutoff, int32(lv.DomainShutoffMigrated), false), haven.VMShutOff, "migrated", nil},
		{"killed", in(13, lv.DomainShutoff, int32(lv.DomainShutoffCrashed), false), haven.VMShutOff, "crashed", nil},
		{"crashed", in(14, lv.DomainCrashed, 1, false), haven.VMCrashed, "panicked", nil},
		{"crashed and preserved", in(15, lv.DomainCrashed, 1, true), haven.VMPaused, "crashed", nil},
		{"an unknown state", in(16, 42, 9, true), haven.VMUnknown, "state 42", nil},
		{"an unknown reason", in(17, lv.DomainRunning, 99, true), haven.VMRunning, "reason 99", nil},
	}
	for _, noStats := range []bool{false, true} {
		f := libvirttest.NewFake(t)
		f.NoStats = noStats
		for _, tt := range tests {
			f.Domains = append(f.Domains, tt.domain)
		}
		inv, err := newClient(t, f).Inventory(t.Context())
		if err != nil || !inv.Complete || inv.Host != "h1" || inv.Boot != "b1" || len(inv.VMs) != len(tests) {
			t.Fatalf("Inventory() = %+v, %v", inv, err)
		}
		for _, tt := range tests {
			t.Run(fmt.Sprintf("%s (one by one: %v)", tt.name, noStats), func(t *testing.T) {
				vm, ok := inv.Find(haven.VMID(VMIDOf(tt.domain.UUID)))
				if !ok || vm.State != tt.state || vm.Reason != tt.reason {
					t.Errorf("got %+v, want %s (%s)", vm, tt.state, tt.reason)
				}
				if vm.MemoryMiB != 65 || vm.VCPUs != 2 || vm.DefinitionSHA != DefinitionSHA([]byte(tt.domain.XML)) {
					t.Errorf("definition was not read: %+v", vm)
				}
				if tt.also != nil && !tt.also(vm) {
					t.Errorf("flags are wrong: %+v", vm)
				}
			})
		}
	}
}

// P5: an inventory that was not read completely never shows that a VM is absent.
func TestIncompleteInventoryRulesOutNoVM(t *testing.T) {
	t.Run("libvirtd hangs", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
		_, release := f.Hang(libvirttest.ProcList)
		c := newClient(t, f, func(o *Options) { o.ProcRoot = libvirttest.FakeProc(t, libvirttest.VMNumber(9)) })
		inv, err := c.Inventory(shortContext(t))
		if err != nil || inv.Complete || inv.Why == "" || inv.Has(libvirttest.VMNumber(1)) != haven.Unknown || inv.Has(libvirttest.VMNumber(9)) != haven.Yes {
			t.Errorf("Inventory() = %+v, %v", inv, err)
		}
		release()
		inv, err = c.Inventory(t.Context())
		if err != nil || !inv.Complete || inv.Has(libvirttest.VMNumber(1)) != haven.No {
			t.Errorf("after the hang Inventory() = %+v, %v", inv, err)
		}
	})
	t.Run("no libvirtd", func(t *testing.T) {
		f := libvirttest.NewFake(t)
		f.Stop()
		inv, err := newClient(t, f).Inventory(t.Context())
		if err != nil || inv.Complete || inv.Why == "" {
			t.Errorf("Inventory() = %+v, %v", inv, err)
		}
	})
	t.Run("no process table", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
		inv, err := newClient(t, f, func(o *Options) { o.ProcRoot = t.TempDir() }).Inventory(t.Context())
		if err != nil || inv.Complete || inv.Has(libvirttest.VMNumber(1)) != haven.Unknown {
			t.Errorf("Inventory() = %+v, %v", inv, err)
		}
	})
	t.Run("neither", func(t *testing.T) {
		f := libvirttest.NewFake(t)
		f.Stop()
		if _, err := newClient(t, f, func(o *Options) { o.ProcRoot = t.TempDir() }).Inventory(t.Context()); err == nil {
			t.Error("Inventory() gave no error")
		}
	})
}

// P8: a domain whose job hangs is unknown, and hides no other domain. It is not queried again until it has answered.
func TestDomainWithAHungJobIsUnknown(t *testing.T) {
	d := libvirttest.Running(1)
	f := libvirttest.NewFake(t, d, libvirttest.ShutOff(2))
	_, release := f.Hang(libvirttest.ProcJob)
	c := newClient(t, f)
	for range 3 {
		inv, err := c.Inventory(t.Context())
		vm, _ := inv.Find(libvirttest.VMNumber(1))
		if err != nil || !inv.Complete || len(inv.VMs) != 2 || vm.State != haven.VMUnknown || inv.Has(libvirttest.VMNumber(1)) != haven.Unknown {
			t.Fatalf("Inventory() = %+v, %v", inv, err)
		}
	}
	if n := f.Count(libvirttest.ProcJob); n != 1 {
		t.Errorf("asked %d times, want once", n)
	}
	release()
	c.jobs.callGoroutines.Wait()
	inv, err := c.Inventory(t.Context())
	if vm, _ := inv.Find(libvirttest.VMNumber(1)); err != nil || vm.State != haven.VMRunning {
		t.Errorf("after the hang: %+v, %v", vm, err)
	}
}

// A definition is read again when an event came, and not at every poll.
func TestDefinitionsAreReadOnHints(t *testing.T) {
	d := libvirttest.ShutOff(1)
	f := libvirttest.NewFake(t, d)
	c := newClient(t, f, func(o *Options) { o.DefinitionAge = time.Hour })
	var run sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	run.Go(func() { c.Run(ctx) })
	defer run.Wait()
	defer cancel()
	<-c.Hints() // The connection for events is up.
	for range 3 {
		if _, err := c.Inventory(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.Count(libvirttest.ProcXML); n != 1 {
		t.Errorf("%d reads of the definition in 3 polls, want 1", n)
	}
	f.Mu.Lock()
	d.XML = strings.Replace(d.XML, "<vcpu>2", "<vcpu>3", 1)
	f.Mu.Unlock()
	f.Event(d)
	<-c.Hints()
	inv, err := c.Inventory(t.Context())
	if vm, _ := inv.Find(libvirttest.VMNumber(1)); err != nil || vm.VCPUs != 3 {
		t.Errorf("after the event: %+v, %v", vm, err)
	}
}

func TestInventoryHasMACAddresses(t *testing.T) {
	d := libvirttest.ShutOff(1)
	d.XML = strings.Replace(d.XML, "</domain>", `<devices><interface type='user'><mac address='52:54:00:AB:00:01'/></interface>
		<interface type='user'/><interface type='user'><mac address='52:54:00:ab:00:02'/></interface></devices></domain>`, 1)
	inv, err := newClient(t, libvirttest.NewFake(t, d)).Inventory(t.Context())
	if vm, _ := inv.Find(libvirttest.VMNumber(1)); err != nil || vm.MACs != "52:54:00:ab:00:01 52:54:00:ab:00:02" {
		t.Errorf("got %+v, %v", vm, err)
	}
}

// Events are coalesced and never block, and a lost event connection is opened again.
func TestHintsCoalesceAndSurviveAReconnect(t *testing.T) {
	d := libvirttest.Running(1)
	f := libvirttest.NewFake(t, d)
	c := newClient(t, f)
	var run sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	run.Go(func() { c.Run(ctx) })
	<-c.Hints()
	for range 1000 {
		f.Event(d)
	}
	<-c.Hints()
	for drained := false; !drained; {
		select {
		case <-c.Hints():
		case <-time.After(50 * time.Millisecond):
			drained = true
		}
	}
	f.Cut()
	<-c.Hints() // Reconnected: something may have been missed.
	cancel()
	run.Wait()
}

// P8: a hung libvirtd costs one connection per pool, not one per query. Queries work again as soon as it is back.
func TestHungLibvirtdCostsLittle(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f)
	if _, err := c.Running(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := runtime.NumGoroutine()
	_, releaseList := f.Hang(libvirttest.ProcList)
	_, releaseLookup := f.Hang(libvirttest.ProcLookup)
	for range 25 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		if _, err := c.Running(ctx); !errors.Is(err, haven.ErrUnavailable) {
			t.Errorf("Running() = %v, want unavailable", err)
		}
		if gone, err := c.Gone(ctx, libvirttest.VMNumber(1)); gone != haven.Unknown || err == nil {
			t.Errorf("Gone() = %v, %v, want unknown", gone, err)
		}
		cancel()
	}
	f.Mu.Lock()
	opened, most := f.Opened, f.MaxInFlight
	f.Mu.Unlock()
	if opened > 2 || most > 2 {
		t.Errorf("50 queries made %d connections and %d calls at once, want at most 2 of each", opened, most)
	}
	if n := runtime.NumGoroutine(); n > before+20 {
		t.Errorf("%d goroutines, %d before", n, before)
	}
	releaseList()
	releaseLookup()
	if names, err := c.Running(t.Context()); err != nil || len(names) != 1 {
		t.Errorf("after the hang Running() = %v, %v", names, err)
	}
}

// A call that exceeds its hold limit loses its connection, and its slot in the pool is reused.
func TestCallPastItsHoldLimitFreesItsConnection(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	_, release := f.Hang(libvirttest.ProcList)
	defer release()
	c := newClient(t, f, func(o *Options) { o.ReadHold = 20 * time.Millisecond })
	for f.Count(libvirttest.ProcList) < 3 {
		if _, err := c.Running(t.Context()); err == nil {
			t.Fatal("Running() succeeded")
		}
	}
}

func TestLostConnectionIsReplaced(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f)
	for range 5 {
		// The first call after a cut may still find the old connection; one
		// that fails is replaced.
		if names, err := c.Running(t.Context()); err != nil || len(names) != 1 {
			t.Fatalf("Running() = %v, %v", names, err)
		}
		k := <-c.inventory.free
		f.Cut()
		<-k.s.g.dead
		c.inventory.free <- k
	}
}

// A peer that breaks the framing must not crash the process or hang a call.
func TestBrokenFramingFailsTheCall(t *testing.T) {
	for _, size := range []uint32{0, 4, headerLen - 1, maxPacket + 1, 1<<32 - 1} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			f := libvirttest.NewFake(t, libvirttest.Running(1))
			f.Raw[libvirttest.ProcList] = libvirttest.Put32(nil, size)
			f.Raw[libvirttest.ProcList] = append(f.Raw[libvirttest.ProcList], make([]byte, 64)...)
			if _, err := newClient(t, f).Running(t.Context()); !errors.Is(err, haven.ErrUnavailable) {
				t.Errorf("Running() = %v, want unavailable", err)
			}
		})
	}
}

// P1: a VM is gone only if libvirt reports that, and it has no process.
func TestGoneNeedsBothLibvirtAndTheProcessTable(t *testing.T) {
	tests := []struct {
		name           string
		domain         *libvirttest.Domain
		process        bool
		noProcessTable bool // no process table
		hang           bool
		want           haven.Tri
	}{
		{name: "shut off", domain: libvirttest.ShutOff(1), want: haven.Yes},
		{name: "not known", want: haven.Yes},
		{name: "running", domain: libvirttest.Running(1), process: true, want: haven.No},
		{name: "shut off, process remains", domain: libvirttest.ShutOff(1), process: true, want: haven.No},
		{name: "not known, process remains", process: true, want: haven.No},
		{name: "running, no process table", domain: libvirttest.Running(1), noProcessTable: true, want: haven.No},
		{name: "shut off, no process table", domain: libvirttest.ShutOff(1), noProcessTable: true, want: haven.Unknown},
		{name: "libvirtd hangs", domain: libvirttest.ShutOff(1), hang: true, want: haven.Unknown},
		{name: "libvirtd hangs, process remains", domain: libvirttest.ShutOff(1), hang: true, process: true, want: haven.No},
		{name: "an unknown state", domain: &libvirttest.Domain{UUID: libvirttest.UUIDOf(libvirttest.VMNumber(1)), State: 77}, want: haven.Unknown},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t)
			if tt.domain != nil {
				f.Domains = []*libvirttest.Domain{tt.domain}
			}
			root := libvirttest.FakeProc(t)
			if tt.process {
				root = libvirttest.FakeProc(t, libvirttest.VMNumber(1))
			}
			if tt.noProcessTable {
				root = t.TempDir()
			}
			ctx := t.Context()
			if tt.hang {
				f.Hang(libvirttest.ProcLookup)
				ctx = shortContext(t)
			}
			got, err := newClient(t, f, func(o *Options) { o.ProcRoot = root }).Gone(ctx, libvirttest.VMNumber(1))
			if got != tt.want || (err != nil) != (tt.want == haven.Unknown) {
				t.Errorf("Gone() = %v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

func TestStartClassifiesEachFailure(t *testing.T) {
	other := libvirttest.ShutOff(1)
	other.XML = strings.Replace(other.XML, "<vcpu>2", "<vcpu>1", 1)
	saved := libvirttest.ShutOff(1)
	saved.Saved = true
	tests := []struct {
		name    string
		domain  *libvirttest.Domain
		xml     string
		code    lv.ErrorNumber
		message string
		want    error
		defines int
	}{
		{name: "unknown here", want: nil, defines: 1},
		{name: "known here", domain: libvirttest.ShutOff(1), want: nil},
		{name: "another definition", domain: other, want: nil, defines: 1},
		{name: "running", domain: libvirttest.Running(1), want: ErrAlreadyRunning},
		{name: "saved", domain: saved, want: ErrSavedImage},
		{name: "definition of another VM", xml: libvirttest.NumberedXML(2), want: ErrConflict},
		{name: "no definition", xml: "<domain", want: ErrUnsuitable},
		{name: "locked", domain: libvirttest.ShutOff(1), code: lv.ErrInternalError, message: `process exited while connecting to monitor: Failed to get "write" lock`, want: ErrLocked},
		{name: "leased", domain: libvirttest.ShutOff(1), code: lv.ErrResourceBusy, message: "resource busy: Lockspace resource 'x' is locked", want: ErrLocked},
		{name: "P1: another start holds it", domain: libvirttest.ShutOff(1), code: lv.ErrOperationTimeout, message: "Timed out during operation: cannot acquire state change lock (held by monitor=remoteDispatchDomainCreateWithFlags)", want: ErrOutcomeUnknown},
		{name: "no network", domain: libvirttest.ShutOff(1), code: lv.ErrNoNetwork, message: "Network not found", want: ErrNoNetwork},
		{name: "idle network", domain: libvirttest.ShutOff(1), code: lv.ErrOperationInvalid, message: "Requested operation is not valid: network 'default' is not active", want: ErrNoNetwork},
		{name: "no bridge", domain: libvirttest.ShutOff(1), code: lv.ErrSystemError, message: "Cannot get interface MTU on 'br7': No such device", want: ErrNoNetwork},
		{name: "no disk", domain: libvirttest.ShutOff(1), code: lv.ErrSystemError, message: "Cannot access storage file '/srv/x.img': No such file or directory", want: ErrNoDisk},
		{name: "no memory", domain: libvirttest.ShutOff(1), code: lv.ErrInternalError, message: "cannot set up guest memory 'pc.ram': Cannot allocate memory", want: ErrNoMemory},
		{name: "other CPU", domain: libvirttest.ShutOff(1), code: lv.ErrCPUIncompatible, message: "the CPU is incompatible with host CPU", want: ErrUnsuitable},
		{name: "anything else", domain: libvirttest.ShutOff(1), code: lv.ErrInternalError, message: "etwas anderes", want: ErrFailed},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t)
			if tt.domain != nil {
				d := *tt.domain
				f.Domains = []*libvirttest.Domain{&d}
			}
			if tt.code != 0 {
				f.Fail(libvirttest.ProcCreate, tt.code, tt.message)
			}
			xml := tt.xml
			if xml == "" {
				xml = libvirttest.NumberedXML(1)
			}
			err := newClient(t, f).Start(t.Context(), libvirttest.VMNumber(1), []byte(xml), StartOptions{})
			if !errors.Is(err, tt.want) || (tt.want == nil && err != nil) {
				t.Fatalf("Start() = %v, want %v", err, tt.want)
			}
			if errors.Is(err, ErrOutcomeUnknown) != errors.Is(tt.want, ErrOutcomeUnknown) {
				t.Errorf("a definite failure is called unknown, or the reverse: %v", err)
			}
			if n := f.Count(libvirttest.ProcDefine); n != tt.defines {
				t.Errorf("%d definitions were stored, want %d", n, tt.defines)
			}
			if d := f.Find(libvirttest.UUIDOf(libvirttest.VMNumber(1))); tt.want == nil && (!d.Active || d.XML != libvirttest.NumberedXML(1)) {
				t.Errorf("it does not run as defined: %+v", d)
			}
		})
	}
}

// A VM that a shutdown saved must not stay down, and its memory may be older than its
// disks: it boots, and the memory is kept.
func TestStartBootsAndSetsSavedMemoryAside(t *testing.T) {
	f := libvirttest.NewFake(t)
	d := libvirttest.ShutOff(1)
	d.Saved = true
	f.Domains = []*libvirttest.Domain{d}
	c := newClient(t, f)
	image := filepath.Join(c.opts.SaveDir, "vm1.save")
	if err := os.WriteFile(image, []byte("memory"), 0o600); err != nil {
		t.Fatal(err)
	}
	h := Hypervisor{Client: c, AsideDir: filepath.Join(t.TempDir(), "aside")}
	if out, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1))); out != vmrestart.Started || err != nil {
		t.Fatalf("Start() = %v, %v", out, err)
	}
	if kept, _ := filepath.Glob(h.AsideDir + "/vm1-*.save"); len(kept) != 1 {
		t.Errorf("its memory is kept as %v", kept)
	}
}

// P1, P5: a start without an answer may have succeeded. Its outcome is unknown, and the VM stays claimed until the call
// ends.
func TestStartTimeoutIsUnknown(t *testing.T) {
	f := libvirttest.NewFake(t)
	_, release := f.Hang(libvirttest.ProcCreate)
	c := newClient(t, f)
	err := c.Start(shortContext(t), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{})
	if !errors.Is(err, ErrOutcomeUnknown) {
		t.Fatalf("Start() = %v, want unknown", err)
	}
	if err := c.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("second Start() = %v, want unknown", err)
	}
	if gone, err := c.Gone(t.Context(), libvirttest.VMNumber(1)); gone != haven.Unknown || err == nil {
		t.Errorf("Gone() = %v, %v while the start is under way", gone, err)
	}
	if n := f.Count(libvirttest.ProcCreate); n != 1 {
		t.Fatalf("%d creates were sent, want 1", n)
	}
	release() // The storage is back, so libvirtd continues the start.
	c.control.callGoroutines.Wait()
	if gone, err := c.Gone(t.Context(), libvirttest.VMNumber(1)); gone != haven.No || err != nil {
		t.Errorf("Gone() = %v, %v after the late start", gone, err)
	}
}

func TestStartLostConnectionIsUnknown(t *testing.T) {
	f := libvirttest.NewFake(t)
	entered, release := f.Hang(libvirttest.ProcCreate)
	c := newClient(t, f)
	done := make(chan error)
	go func() {
		done <- c.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{})
	}()
	<-entered
	f.Cut()
	if err := <-done; !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start() = %v, want unknown", err)
	}
	release()
}

// An error from a proxy daemon says nothing about the VM.
func TestStartErrorIsUnknownIfTheVMRuns(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	f.Mu.Lock()
	f.Hooks[libvirttest.ProcCreate] = func() {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		f.Domains[0].Active, f.Domains[0].State = true, int32(lv.DomainRunning)
	}
	f.Mu.Unlock()
	f.Fail(libvirttest.ProcCreate, lv.ErrInternalError, "client socket is closed")
	err := newClient(t, f).Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{})
	if !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start() = %v, want unknown", err)
	}
}

// A caller that gives up before the request is sent gets a definite error, and nothing is sent afterwards.
func TestCancelledStartIsNeverSent(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	_, release := f.Hang(libvirttest.ProcSaved)
	c := newClient(t, f)
	if err := c.Start(shortContext(t), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{}); !errors.Is(err, haven.ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start() = %v, want unavailable and definite", err)
	}
	release()
	c.control.callGoroutines.Wait()
	if n := f.Count(libvirttest.ProcCreate); n != 0 {
		t.Errorf("%d creates were sent, want none", n)
	}
	if err := c.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{}); err != nil {
		t.Errorf("the next Start() = %v", err)
	}
}

// The control pool is bounded, and a start that gets no slot has not begun.
func TestStartsAreBounded(t *testing.T) {
	f := libvirttest.NewFake(t)
	entered, release := f.Hang(libvirttest.ProcCreate)
	defer release()
	c := newClient(t, f, func(o *Options) { o.Starts = 2 })
	for n := 1; n <= 2; n++ {
		go func() {
			_ = c.Start(t.Context(), libvirttest.VMNumber(n), []byte(libvirttest.NumberedXML(n)), StartOptions{})
		}()
		<-entered
	}
	if err := c.Start(shortContext(t), libvirttest.VMNumber(3), []byte(libvirttest.NumberedXML(3)), StartOptions{}); !errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("third Start() = %v, want unavailable", err)
	}
	if inv, err := c.Inventory(t.Context()); err != nil || !inv.Complete {
		t.Errorf("Inventory() = %+v, %v while starts hang", inv, err)
	}
}

func TestAutostartDefineAndDestroyTakeEffect(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	c := newClient(t, f)
	for _, on := range []bool{true, false} {
		if err := c.SetAutostart(t.Context(), libvirttest.VMNumber(1), on); err != nil || f.Domains[0].Autostart != on {
			t.Errorf("SetAutostart(%v) = %v", on, err)
		}
	}
	if err := c.SetAutostart(t.Context(), libvirttest.VMNumber(2), true); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("SetAutostart of an unknown VM = %v", err)
	}
	if err := c.Define(t.Context(), []byte(libvirttest.NumberedXML(2))); err != nil {
		t.Errorf("Define() = %v", err)
	}
	if xml, err := c.Definition(t.Context(), libvirttest.VMNumber(2)); err != nil || string(xml) != libvirttest.NumberedXML(2) {
		t.Errorf("Definition() = %q, %v", xml, err)
	}
	if _, err := c.Definition(t.Context(), libvirttest.VMNumber(3)); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("Definition of an unknown VM = %v", err)
	}
	if err := c.Start(t.Context(), libvirttest.VMNumber(2), []byte(libvirttest.NumberedXML(2)), StartOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := c.Destroy(t.Context(), libvirttest.VMNumber(2)); err != nil {
		t.Errorf("Destroy() = %v", err)
	}
	if gone, err := c.Gone(t.Context(), libvirttest.VMNumber(2)); gone != haven.Yes || err != nil {
		t.Errorf("Gone() = %v, %v", gone, err)
	}
}

func TestSetAsideKeepsDefinitionAndSavedImage(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	f.Domains[0].Autostart = true
	dir := filepath.Join(t.TempDir(), "aside")
	c := newClient(t, f)
	image := filepath.Join(c.opts.SaveDir, "vm1.save")
	if err := os.WriteFile(image, []byte("memory"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.SetAside(t.Context(), libvirttest.VMNumber(1), dir); err != nil {
		t.Fatalf("SetAside() = %v", err)
	}
	if len(f.Domains) != 0 {
		t.Error("the domain is still defined")
	}
	if got := lv.DomainUndefineFlagsValues(f.Flags[libvirttest.ProcUndefine]); got != lv.DomainUndefineKeepNvram {
		t.Errorf("undefined with flags %d, want only to keep the NVRAM", got)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(files) != 2 {
		t.Fatalf("kept %v, want a definition and an image", files)
	}
	for _, p := range files {
		want := "memory"
		if strings.HasSuffix(p, ".xml") {
			want = libvirttest.NumberedXML(1)
		}
		if b, err := os.ReadFile(p); err != nil || string(b) != want {
			t.Errorf("%s holds %q, %v", p, b, err)
		}
		if info, err := os.Stat(p); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s can be read by others: %v", p, info.Mode())
		}
	}
	if _, err := os.Stat(image); err == nil {
		t.Error("the image is still where libvirt finds it")
	}
	if err := c.SetAside(t.Context(), libvirttest.VMNumber(1), dir); err != nil {
		t.Errorf("the second SetAside() = %v", err)
	}
}

func TestSetAsideRefusesWhenItIsUnsafe(t *testing.T) {
	t.Run("running", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.Running(1))
		if err := newClient(t, f).SetAside(t.Context(), libvirttest.VMNumber(1), t.TempDir()); !errors.Is(err, ErrAlreadyRunning) || len(f.Domains) != 1 {
			t.Errorf("SetAside() = %v", err)
		}
	})
	t.Run("started meanwhile", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
		c, dir, done := newClient(t, f), t.TempDir(), make(chan error, 1)
		entered, release := f.Hang(libvirttest.ProcXML)
		go func() { done <- c.SetAside(t.Context(), libvirttest.VMNumber(1), dir) }()
		<-entered
		f.Mu.Lock()
		f.Domains[0].Active = true
		f.Mu.Unlock()
		release()
		if err := <-done; !errors.Is(err, ErrAlreadyRunning) || f.Count(libvirttest.ProcUndefine) != 0 {
			t.Errorf("SetAside() = %v, undefined %d times", err, f.Count(libvirttest.ProcUndefine))
		}
	})
	t.Run("snapshots", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
		f.Domains[0].Autostart = true
		f.Fail(libvirttest.ProcUndefine, lv.ErrOperationInvalid, "cannot delete inactive domain with 1 snapshots")
		err := newClient(t, f).SetAside(t.Context(), libvirttest.VMNumber(1), t.TempDir())
		if !errors.Is(err, ErrKept) || f.Domains[0].Autostart {
			t.Errorf("SetAside() = %v, autostart %v", err, f.Domains[0].Autostart)
		}
	})
	t.Run("nowhere to write", func(t *testing.T) {
		f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := newClient(t, f).SetAside(t.Context(), libvirttest.VMNumber(1), file); !errors.Is(err, ErrKept) || len(f.Domains) != 1 {
			t.Errorf("SetAside() = %v", err)
		}
	})
}

// Saved images can be as large as a guest's memory: the latest two are kept.
func TestOnlyTwoSavedImagesAreKept(t *testing.T) {
	save, dir := t.TempDir(), t.TempDir()
	other := filepath.Join(dir, "vm1-"+string(libvirttest.VMNumber(2))+"-20200101T000000.save")
	if err := os.WriteFile(other, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for n, want := range []string{"old", "old new", "new newest"} {
		image := filepath.Join(save, "vm1.save")
		if err := os.WriteFile(image, []byte(strings.Fields(want)[len(strings.Fields(want))-1]), 0o600); err != nil {
			t.Fatal(err)
		}
		at := time.Date(2026, 1, 1, 0, 0, n, 0, time.UTC)
		if err := os.Chtimes(image, at, at); err != nil {
			t.Fatal(err)
		}
		if err := setSavedImageAside(save, dir, "vm1", libvirttest.VMNumber(1)); err != nil {
			t.Fatal(err)
		}
		var kept []string
		files, _ := filepath.Glob(filepath.Join(dir, "vm1-"+string(libvirttest.VMNumber(1))+"-*.save"))
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			kept = append(kept, string(b))
		}
		if got := strings.Join(kept, " "); got != want {
			t.Errorf("after %d images these are kept: %s, want %s", n+1, got, want)
		}
	}
	if _, err := os.Stat(other); err != nil {
		t.Errorf("another VM's image: %v", err)
	}
}

// Secrets of a definition reach neither logs nor errors.
func TestNoSecretInLogs(t *testing.T) {
	var log bytes.Buffer
	f := libvirttest.NewFake(t)
	_, release := f.Hang(libvirttest.ProcCreate)
	c := newClient(t, f, func(o *Options) {
		o.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	xml := strings.Replace(libvirttest.NumberedXML(1), "</domain>", "<devices><graphics type='vnc' passwd='s3cret'/></devices></domain>", 1)
	err := c.Start(shortContext(t), libvirttest.VMNumber(1), []byte(xml), StartOptions{})
	release()
	c.control.callGoroutines.Wait()
	if s := log.String() + err.Error(); strings.Contains(s, "s3cret") || !strings.Contains(s, "late answer") {
		t.Errorf("logged: %s", s)
	}
}

func TestCloseEndsEverything(t *testing.T) {
	before := runtime.NumGoroutine()
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	f.Hang(libvirttest.ProcCreate)
	c := newClient(t, f)
	_, _ = c.Inventory(t.Context())
	_ = c.Start(shortContext(t), libvirttest.VMNumber(2), []byte(libvirttest.NumberedXML(2)), StartOptions{})
	c.Close()
	c.Close()
	if _, err := c.Running(t.Context()); !errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("Running() on a closed client = %v", err)
	}
	buf := make([]byte, 1<<20)
	buf = buf[:runtime.Stack(buf, true)]
	if n := strings.Count(string(buf), "libvirt.(*pool)"); n != 0 {
		t.Errorf("%d frames of the pool remain (%d goroutines before):\n%s", n, before, buf)
	}
}
