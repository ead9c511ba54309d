//go:build lab

package libvirt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// startProxy puts a stand-in for virtproxyd, which Debian 12 does not ship, in front of a
// daemon. It is made as virtproxyd is: libvirt's daemon without any driver but the remote
// one, which forwards each client over a connection of its own. Unlike virtproxyd it
// must be given the other daemon's socket, in the URI. It returns a client of the proxy.
func startProxy(t *testing.T, behind *daemon) Hypervisor {
	t.Helper()
	p := &daemon{&libvirttest.Daemon{T: t, Dir: filepath.Join(behind.Dir, "proxy")}}
	p.Socket = filepath.Join(p.Dir, "libvirt-sock")
	if err := os.Mkdir(p.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(p.Dir, 0o777); err != nil {
		t.Fatal(err)
	}
	conf := p.Put("proxy.conf", fmt.Sprintf("auth_unix_rw = \"none\"\nunix_sock_dir = %q\n", p.Dir))
	p.Cmd = exec.Command("libvirtd", "--config", conf, "--pid-file", filepath.Join(p.Dir, "pid"))
	p.Cmd.Env = append([]string{"LIBVIRT_DRIVER_DIR=" + p.Dir, "LIBVIRT_AUTOSTART=0"}, behind.Cmd.Env...)
	p.Cmd.SysProcAttr = behind.Cmd.SysProcAttr
	if err := p.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return Hypervisor{Client: p.client("qemu+unix:///session?socket=" + behind.Socket)}
}

// Calls and events work again after the daemon behind the proxy has restarted, although the proxy keeps Haven's
// connections open.
func TestLabClientReconnectsThroughAProxy(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	direct := d.client("qemu:///session")
	h := startProxy(t, d)
	id, xml := d.GuestWith(1, "")
	mustStart(t, h, id, xml)
	runEvents(t, h.Client)

	// This connection has no close callback, so only its errors show what happened.
	plain, err := h.opts.connect(t.Context(), time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.close()
	if err := plain.l.ConnectUnregisterCloseCallback(); err != nil {
		t.Fatal(err)
	}
	d.Kill()
	if gone, err := h.Gone(t.Context(), libvirttest.VMNumber(2)); gone != haven.Unknown {
		t.Errorf("without the daemon Gone() = %v, %v", gone, err)
	}
	d.Run("libvirtd")
	d.AwaitAnswer(direct, time.Minute)
	began := time.Now()
	_, _, err = plain.l.ConnectListAllDomains(1, lv.ConnectListDomainsActive)
	if t.Logf("an old connection answers: %v", err); !lostDaemon(err) || plain.alive() {
		t.Errorf("the old connection: %v, alive: %v", err, plain.alive())
	}
	awaitHint(t, h.Client) // The events are registered again.
	d.awaitVM(h.Client, id, "runs on", func(vm haven.VMInfo) bool { return vm.State == haven.VMRunning })
	t.Logf("back after %v", time.Since(began))
	select {
	case <-h.Hints():
	default:
	}
	d.Virsh("destroy", "vm1")
	awaitHint(t, h.Client)
	mustStart(t, h, id, xml)
}

// P1: when the daemon behind the proxy dies during a start, the proxy's error is no proof
// that the start failed.
func TestLabStartLostBehindAProxyIsUnclear(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	d.client("qemu:///session")
	// QEMU reads its kernel while it starts. From a FIFO that takes until the test closes it.
	fifo := filepath.Join(d.Dir, "kernel")
	if err := syscall.Mkfifo(fifo, 0o644); err != nil {
		t.Fatal(err)
	}
	h := startProxy(t, d)
	id, xml := d.GuestWith(1, "", "</os>", "<kernel>"+fifo+"</kernel></os>")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	opened := make(chan *os.File, 1)
	go func() {
		f, _ := os.OpenFile(fifo, os.O_WRONLY, 0) // It returns when QEMU has opened its end.
		_ = d.Cmd.Process.Kill()
		opened <- f
	}()
	outcome, err := h.Start(ctx, id, xml)
	if outcome != vmrestart.Unclear || ctx.Err() != nil {
		t.Errorf("Start() = %v, %v", outcome, err)
	}
	if f, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil { // In case QEMU never came.
		defer f.Close()
	}
	_ = (<-opened).Close() // QEMU finds no kernel and exits.
}
