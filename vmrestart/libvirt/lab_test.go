//go:build lab

package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

// daemon is a real libvirtd.
type daemon struct{ *libvirttest.Daemon }

func startDaemon(t *testing.T) *daemon {
	t.Helper()
	return &daemon{libvirttest.StartDaemon(t)}
}

// client returns a client, once the daemon has answered it.
func (d *daemon) client(uri string, change ...func(*Options)) *Client {
	d.T.Helper()
	o := Options{Socket: d.Socket, URI: uri, Host: "h1", Boot: "b1", SaveDir: filepath.Join(d.Dir, "config/libvirt/qemu/save"), ConfigDir: filepath.Join(d.Dir, "config/libvirt/qemu"), StateDir: filepath.Join(d.Dir, "run/libvirt/qemu/run")}
	for _, c := range change {
		c(&o)
	}
	c := New(o)
	d.T.Cleanup(c.Close)
	d.AwaitAnswer(c, 20*time.Second)
	return c
}

func openFiles(t *testing.T) int {
	t.Helper()
	e, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(e)
}

// P8: a real libvirtd is stopped while fifty queries time out. No goroutine or file is left over.
func TestLabStoppedDaemonLeaksNothing(t *testing.T) {
	d := startDaemon(t)
	c := d.client("test:///default")
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { c.Run(ctx) })
	<-c.Hints()
	inv, err := c.Inventory(ctx)
	if err != nil || !inv.Complete || len(inv.VMs) != 1 || inv.VMs[0].State != haven.VMRunning {
		t.Fatalf("Inventory() = %+v, %v", inv, err)
	}
	id := inv.VMs[0].ID
	if _, err := c.Gone(ctx, id); err != nil {
		t.Fatal(err)
	}
	goroutines, files := runtime.NumGoroutine(), openFiles(t)
	d.Signal(syscall.SIGSTOP)
	for i := range 50 {
		short, cancel := context.WithTimeout(ctx, 40*time.Millisecond)
		inv, err := c.Inventory(short)
		if err == nil && inv.Complete {
			t.Fatalf("a stopped daemon answered: %+v", inv)
		}
		if gone, _ := c.Gone(short, id); gone != haven.Unknown {
			t.Fatalf("Gone() = %v of a stopped daemon", gone)
		}
		if err := c.SetAutostart(short, id, true); err == nil {
			t.Fatal("a stopped daemon did something")
		}
		cancel()
		if g, f := runtime.NumGoroutine(), openFiles(t); g > goroutines+30 || f > files+8 {
			t.Fatalf("after %d rounds %d goroutines (%d before), %d files (%d before)", i+1, g, goroutines, f, files)
		}
	}
	t.Logf("while stopped: %d goroutines (%d before), %d files (%d before)", runtime.NumGoroutine(), goroutines, openFiles(t), files)
	d.Signal(syscall.SIGCONT)
	began := time.Now()
	d.AwaitAnswer(c, 5*time.Second)
	t.Logf("answers %v after it continues", time.Since(began))
	c.control.callGoroutines.Wait()
	c.lookups.callGoroutines.Wait()
	if inv, err := c.Inventory(ctx); err != nil || !inv.Complete {
		t.Errorf("Inventory() = %+v, %v", inv, err)
	}
	cancel()
	run.Wait()
	c.Close()
	// The library's goroutines end by themselves once their connection is closed.
	for limit := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		g, f := runtime.NumGoroutine(), openFiles(t)
		if g <= goroutines && f <= files {
			break
		}
		if time.Now().After(limit) {
			t.Fatalf("at the end %d goroutines (%d before), %d files (%d before)", g, goroutines, f, files)
		}
	}
}

// A daemon that is restarted is found again, by calls and by events.
func TestLabClientReconnectsToARestartedDaemon(t *testing.T) {
	d := startDaemon(t)
	c := d.client("test:///default")
	ctx, cancel := context.WithCancel(t.Context())
	var run sync.WaitGroup
	defer run.Wait()
	defer cancel()
	run.Go(func() { c.Run(ctx) })
	<-c.Hints()
	for range 3 {
		d.Kill()
		d.Run("libvirtd")
		d.AwaitAnswer(c, 10*time.Second)
		select {
		case <-c.Hints():
		case <-time.After(20 * time.Second):
			t.Fatal("no hint after the restart")
		}
	}
}

// A real VM is started, destroyed and started again, and the client reports each state.
func TestLabEachLifecycleStepIsReported(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	ctx := t.Context()
	id, xml := d.Guest(1)
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if gone, err := c.Gone(ctx, id); gone != haven.Yes {
		t.Fatalf("before it exists Gone() = %v, %v", gone, err)
	}
	began := time.Now()
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatalf("Start() = %v", err)
	}
	t.Logf("define and start took %v", time.Since(began))
	inv, err := c.Inventory(ctx)
	vm, _ := inv.Find(id)
	if err != nil || !inv.Complete || vm.State != haven.VMRunning || !vm.Persistent || vm.MemoryMiB != 16 || inv.Has(id) != haven.Yes || len(inv.Processes) == 0 {
		t.Fatalf("Inventory() = %+v, %v", inv, err)
	}
	if gone, err := c.Gone(ctx, id); gone != haven.No || err != nil {
		t.Errorf("while it runs Gone() = %v, %v", gone, err)
	}
	def, err := c.Definition(ctx, id)
	if err != nil || !strings.Contains(string(def), "s3cret") || DefinitionSHA(def) != vm.DefinitionSHA {
		t.Errorf("Definition() = %s, %v", def, err)
	}
	if err := c.Start(ctx, id, xml, StartOptions{}); !errors.Is(err, ErrAlreadyRunning) {
		t.Errorf("second Start() = %v", err)
	}
	if err := c.SetAside(ctx, id, t.TempDir()); !errors.Is(err, ErrAlreadyRunning) {
		t.Errorf("SetAside of a running VM = %v", err)
	}
	if err := c.Destroy(ctx, id); err != nil {
		t.Fatalf("Destroy() = %v", err)
	}
	if gone, err := c.Gone(ctx, id); gone != haven.Yes {
		t.Errorf("after its end Gone() = %v, %v", gone, err)
	}
	inv, _ = c.Inventory(ctx)
	if vm, _ := inv.Find(id); vm.State != haven.VMShutOff || vm.Reason != "destroyed" {
		t.Errorf("after its end: %+v", vm)
	}
	// A definition given back to libvirt stays the same, so that a move of the
	// VM does not look like a change of it.
	if err := c.Start(ctx, id, def, StartOptions{}); err != nil {
		t.Fatalf("Start with libvirt's own definition = %v", err)
	}
	if again, err := c.Definition(ctx, id); err != nil || string(again) != string(def) {
		t.Errorf("the definition has changed:\n%s\n%s", def, again)
	}
}

// Two daemons share one disk. QEMU's lock refuses the second copy, and the error is recognised. A killed process is
// reported as crashed.
func TestLabStartFailuresAndKillsAreClassified(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d1, d2 := startDaemon(t), startDaemon(t)
	c1, c2 := d1.client("qemu:///session"), d2.client("qemu:///session")
	ctx := t.Context()
	id, xml := d1.Guest(1)
	t.Cleanup(func() { _ = c1.Destroy(context.WithoutCancel(ctx), id) })
	if err := c1.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := c2.Start(ctx, id, xml, StartOptions{}); !errors.Is(err, ErrLocked) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start of a second copy = %v, want locked and definite", err)
	}
	// Both daemons share one process table, so the VM is not gone for the second host, although its libvirt reports shut
	// off.
	if gone, err := c2.Gone(ctx, id); gone != haven.No || err != nil {
		t.Errorf("Gone() = %v, %v beside a running process", gone, err)
	}
	missing := strings.Replace(string(xml), "vm1.img", "nothing.img", 1)
	missing = strings.Replace(missing, string(id), string(libvirttest.VMNumber(2)), 1)
	missing = strings.Replace(missing, "<name>vm1", "<name>vm2", 1)
	if err := c1.Start(ctx, libvirttest.VMNumber(2), []byte(missing), StartOptions{}); !errors.Is(err, ErrNoDisk) {
		t.Errorf("Start without a disk = %v", err)
	}
	taken := strings.Replace(string(xml), string(id), string(libvirttest.VMNumber(3)), 1)
	if err := c1.Start(ctx, libvirttest.VMNumber(3), []byte(taken), StartOptions{}); !errors.Is(err, ErrConflict) {
		t.Errorf("Start under a taken name = %v", err)
	}
	netless := strings.Replace(strings.Replace(string(xml), string(id), string(libvirttest.VMNumber(4)), 1), "<name>vm1", "<name>vm4", 1)
	netless = strings.Replace(netless, "<controller", "<interface type='bridge'><source bridge='nobridge0'/></interface><controller", 1)
	err := c1.Start(ctx, libvirttest.VMNumber(4), []byte(netless), StartOptions{})
	t.Logf("start without a bridge: %v", err)
	if err == nil || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start without a bridge = %v, want a definite failure", err)
	}
	pid := qemuPIDs(t, id)[0]
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for {
		inv, err := c1.Inventory(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if vm, _ := inv.Find(id); vm.State == haven.VMShutOff {
			if vm.Reason != "crashed" {
				t.Errorf("a killed VM is %s (%s)", vm.State, vm.Reason)
			}
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func qemuPIDs(t *testing.T, id haven.VMID) (pids []int) {
	t.Helper()
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if got, err := qemuproc.VMOf(dir, make([]byte, qemuproc.CmdlineBufferSize)); err == nil && got == id {
			var pid int
			if _, err := fmt.Sscan(filepath.Base(dir), &pid); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	if len(pids) == 0 {
		t.Fatalf("no process of %s", id)
	}
	return pids
}

// A VM that a host shutdown saved is booted, and its saved memory is set aside.
func TestLabSavedVMBootsAndKeepsItsImage(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	h := Hypervisor{Client: c, AsideDir: t.TempDir()}
	ctx := t.Context()
	id, xml := d.Guest(1)
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if _, err := call(ctx, c.control, "managed save", func(_ context.Context, l *lv.Libvirt) (struct{}, error) {
		dom, err := LookupDomain(l, id)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, l.DomainManagedSave(dom, 0)
	}); err != nil {
		t.Fatal(err)
	}
	if out, err := h.Start(ctx, id, xml); out != vmrestart.Started || err != nil {
		t.Fatalf("Start() = %v, %v", out, err)
	}
	inv, err := c.Inventory(ctx)
	if vm, _ := inv.Find(id); err != nil || vm.State != haven.VMRunning || vm.Reason != "booted" || vm.ManagedSave {
		t.Errorf("it is %+v, %v", vm, err)
	}
	if kept, _ := filepath.Glob(h.AsideDir + "/*.save"); len(kept) != 1 {
		t.Errorf("its memory is kept as %v", kept)
	}
}

// A stale VM on a returning host: its definition and its managed-save image go
// aside, and can be brought back.
func TestLabSetAsideVMCanBeStartedAgain(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	ctx := t.Context()
	id, xml := d.Guest(1)
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if err := c.SetAutostart(ctx, id, true); err != nil {
		t.Fatal(err)
	}
	if _, err := call(ctx, c.control, "managed save", func(_ context.Context, l *lv.Libvirt) (struct{}, error) {
		dom, err := LookupDomain(l, id)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, l.DomainManagedSave(dom, 0)
	}); err != nil {
		t.Fatal(err)
	}
	inv, err := c.Inventory(ctx)
	if vm, _ := inv.Find(id); err != nil || !vm.ManagedSave || !vm.Autostart || vm.State != haven.VMShutOff || vm.Reason != "saved" {
		t.Fatalf("after a managed save: %+v, %v", vm, err)
	}
	image := filepath.Join(c.opts.SaveDir, "vm1.save")
	if _, err := os.Stat(image); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(ctx, id, xml, StartOptions{}); !errors.Is(err, ErrSavedImage) {
		t.Errorf("Start beside an old image = %v", err)
	}
	def, err := c.Definition(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(d.Dir, "aside")
	if err := c.SetAside(ctx, id, dir); err != nil {
		t.Fatalf("SetAside() = %v", err)
	}
	if _, err := os.Stat(image); err == nil {
		t.Error("the image is still where libvirt finds it")
	}
	if inv, err := c.Inventory(ctx); err != nil || len(inv.VMs) != 0 {
		t.Errorf("Inventory() = %+v, %v", inv, err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(files) != 2 {
		t.Fatalf("kept %v", files)
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil || strings.HasSuffix(f, ".xml") && string(b) != string(def) || strings.HasSuffix(f, ".save") && !strings.HasPrefix(string(b), "LibvirtQemudSave") {
			t.Errorf("%s is not what it should be (%d bytes), %v", f, len(b), err)
		}
	}
	if err := c.Start(ctx, id, def, StartOptions{}); err != nil {
		t.Errorf("Start with the kept definition = %v", err)
	}
}

// The test also logs what polling costs.
func TestLabInventoryHandlesManyDomains(t *testing.T) {
	d := startDaemon(t)
	c := d.client("test:///default")
	for n := 1; n <= 200; n++ {
		xml := strings.Replace(libvirttest.NumberedXML(n), "type='qemu'", "type='test'", 1)
		if err := c.Define(t.Context(), []byte(xml)); err != nil {
			t.Fatal(err)
		}
	}
	measure := func(name string) {
		began := time.Now()
		inv, err := c.Inventory(t.Context())
		if err != nil || len(inv.VMs) != 201 {
			t.Fatalf("%d domains, %v", len(inv.VMs), err)
		}
		t.Logf("%s: 201 domains in %v", name, time.Since(began))
	}
	measure("with definitions")
	measure("without")
	began := time.Now()
	if _, err := c.procs.Scan(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Logf("process table: %v", time.Since(began))
}

// A VM whose monitor does not answer does not hide the others, nor itself.
func TestLabStoppedQEMUStaysInTheInventory(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	ctx := t.Context()
	id, xml := d.Guest(1)
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	pid := qemuPIDs(t, id)[0]
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	for range 5 {
		began := time.Now()
		inv, err := c.Inventory(ctx)
		if vm, _ := inv.Find(id); err != nil || !inv.Complete || vm.State != haven.VMRunning {
			t.Errorf("Inventory() = %+v, %v", inv, err)
		}
		t.Logf("inventory beside a stopped QEMU took %v", time.Since(began))
	}
}

// P1: during a live migration both hosts list the VM, and neither reports it as simply running.
func TestLabBothHostsListAMigratingVM(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	d1, d2 := startDaemon(t), startDaemon(t)
	c1, c2 := d1.client("qemu:///session"), d2.client("qemu:///session")
	ctx := t.Context()
	// QEMU skips empty pages. With 32 MiB of other data at 1 MiB/s, the migration lasts until the limit is raised.
	memory := d1.Put("memory", strings.Repeat("x", 32<<20))
	id, xml := d1.GuestWith(1, "", "<memory unit='MiB'>16<", "<memory unit='MiB'>64<", "</domain>",
		`<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-device'/>
		<arg value='loader,force-raw=on,addr=0x1000000,file=`+memory+`'/></commandline></domain>`)
	if err := c1.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	d1.Virsh("migrate-setspeed", "vm1", "1")
	source := qemuPIDs(t, id)[0]
	t.Cleanup(func() {
		_ = c1.Destroy(context.WithoutCancel(ctx), id)
		_ = c2.Destroy(context.WithoutCancel(ctx), id)
	})
	// From here on its job is queried only when libvirt rewrites its state file. The migration is still detected.
	if _, err := c1.Inventory(ctx); err != nil || len(c1.jobless) != 1 {
		t.Fatalf("the domain is not known to have no job: %v, %v", c1.jobless, err)
	}
	virsh := exec.Command("virsh", "-c", "qemu+unix:///session?socket="+d1.Socket, "migrate", "--live", "--p2p", "--unsafe", "--persistent", "vm1",
		"qemu+unix:///session?socket="+d2.Socket, "unix://"+d2.Dir+"/migrate")
	done := make(chan error, 1)
	go func() {
		b, err := virsh.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, b)
		}
		done <- err
	}()
	inspect := func(c *Client) (haven.VMInfo, haven.Inventory) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		inv, err := c.Inventory(ctx)
		for err == nil && !inv.Complete && ctx.Err() == nil { // A process that is starting or exiting is briefly unidentified.
			inv, err = c.Inventory(ctx)
		}
		if err != nil || !inv.Complete {
			t.Fatalf("in a migration Inventory() = %+v, %v", inv, err)
		}
		vm, _ := inv.Find(id)
		return vm, inv
	}
	awaitState := func(c *Client, state haven.VMState, reason string) {
		for limit := time.Now().Add(20 * time.Second); ; {
			if vm, _ := inspect(c); vm.State == state && vm.Reason == reason {
				return
			} else if time.Now().After(limit) {
				t.Fatalf("got %s (%s), want %s (%s)", vm.State, vm.Reason, state, reason)
			}
			select {
			case err := <-done:
				t.Fatalf("the migration ended too early: %v", err)
			default:
			}
		}
	}
	awaitState(c2, haven.VMIncoming, "migration") // no longer "starting-up"
	awaitState(c1, haven.VMMigrating, "booted")
	// libvirtd asks QEMU about a job only once the transfer has begun.
	for limit := time.Now().Add(20 * time.Second); !strings.Contains(d1.Virsh("domjobinfo", "vm1"), "Data processed"); {
		if time.Now().After(limit) {
			t.Fatal("the transfer does not begin")
		}
	}
	// A sender that hangs makes libvirtd hang on its job: then it is unknown,
	// and costs one connection.
	_ = syscall.Kill(source, syscall.SIGSTOP)
	awaitState(c1, haven.VMUnknown, "its job could not be read")
	for range 20 {
		if vm, inv := inspect(c1); vm.State != haven.VMUnknown || inv.Has(id) != haven.Yes {
			t.Errorf("beside a hanging sender: %+v", vm)
		}
	}
	_ = syscall.Kill(source, syscall.SIGCONT)
	d1.Virsh("migrate-setspeed", "vm1", "1000")
	select {
	case err := <-done:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(60 * time.Second):
		t.Fatal("the migration does not end")
	}
	i1, _ := c1.Inventory(ctx)
	i2, _ := c2.Inventory(ctx)
	v1, _ := i1.Find(id)
	v2, _ := i2.Find(id)
	if v1.State != haven.VMShutOff || v1.Reason != "migrated" || v2.State != haven.VMRunning {
		t.Errorf("afterwards source %+v, target %+v", v1, v2)
	}
}

// P1, P5: a start that hangs inside a real libvirtd is unknown while it hangs, hides no VM, and succeeds in the end
// without a second request.
func TestLabHungStartStaysUnknown(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	ctx := t.Context()
	other, otherXML := d.Guest(2)
	if err := c.Start(ctx, other, otherXML, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), other) })
	// An emulator that gets no further than its start, as on hung storage.
	gate, emulator := filepath.Join(d.Dir, "gate"), filepath.Join(d.Dir, "emulator")
	script := "#!/bin/sh\ncase \"$*\" in *guest=vm1*) while [ ! -e " + gate + " ]; do sleep 0.1; done;; esac\nexec /usr/bin/qemu-system-x86_64 \"$@\"\n"
	if err := os.WriteFile(emulator, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	id, xml := d.Guest(1)
	xml = []byte(strings.Replace(string(xml), "/usr/bin/qemu-system-x86_64", emulator, 1))
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if err := c.Define(ctx, xml); err != nil { // This tries the emulator, which takes a while.
		t.Fatal(err)
	}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := c.Start(brief, id, xml, StartOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Fatalf("Start() = %v, want unknown", err)
	}
	seen := false
	for i := range 25 { // More queries than libvirtd has workers.
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if err := c.Start(brief, id, xml, StartOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("Start() again = %v", err)
		}
		if gone, _ := c.Gone(brief, id); gone == haven.Yes {
			t.Error("it is called gone while its start hangs")
		}
		inv, _ := c.Inventory(brief)
		if inv.Has(id) == haven.No || inv.Has(other) == haven.No {
			t.Errorf("a VM is called absent: %+v", inv)
		}
		seen = seen || inv.Has(id) == haven.Yes && inv.Has(other) == haven.Yes
		if i == 0 {
			vm, _ := inv.Find(id)
			t.Logf("the inventory meanwhile: complete %v (%s), the VM is %s", inv.Complete, inv.Why, vm.State)
		}
		cancel()
	}
	if !seen {
		t.Error("the process table never showed both VMs")
	}
	if err := os.WriteFile(gate, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	c.control.callGoroutines.Wait()
	if inv, err := c.Inventory(ctx); err != nil || inv.Has(id) != haven.Yes {
		t.Errorf("after the late start Inventory() = %+v, %v", inv, err)
	}
	if gone, err := c.Gone(ctx, id); gone != haven.No || err != nil {
		t.Errorf("after the late start Gone() = %v, %v", gone, err)
	}
}

// The capabilities of a real libvirtd and QEMU include what its own definitions name. A query to a guest without an
// agent fails at once.
func TestLabCapabilitiesMatchLibvirtsDefinitions(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	ctx := t.Context()
	for range 2 {
		began := time.Now()
		o, err := c.Capabilities(ctx)
		t.Logf("the capabilities took %v: %d machine types, CPU models %q, networks %q, %v", time.Since(began), len(o.MachineTypes), o.CPUModels, o.Networks, err)
		if !slices.Contains(o.MachineTypes, "pc") || !slices.Contains(o.MachineTypes, "q35") || o.Networks == nil {
			t.Errorf("capabilities %+v", o)
		}
	}
	id, xml := d.Guest(1)
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	def, err := c.Definition(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	facts, err := Facts(def)
	if o, _ := c.Capabilities(ctx); err != nil || !strings.HasPrefix(facts.Needs.MachineType, "pc-i440fx-") || !slices.Contains(o.MachineTypes, facts.Needs.MachineType) {
		t.Errorf("libvirt made %q of the machine type pc, and does not offer it: %v", facts.Needs.MachineType, err)
	}
	began := time.Now()
	if err := c.AskAgent(ctx, id); err == nil || errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("a guest without an agent: %v", err)
	} else {
		t.Logf("%v after %v", err, time.Since(began))
	}
	if err := c.TryPort(ctx, id, 80); err == nil {
		t.Error("a guest without a network takes connections")
	} else {
		t.Log(err)
	}
}
