package libvirt

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// recordedDials opens no socket. It returns one error for every dial.
type recordedDials struct {
	netx.Stack
	err    error
	dialed []string
}

func (r *recordedDials) DialContext(_ context.Context, _, addr string) (net.Conn, error) {
	r.dialed = append(r.dialed, addr)
	return nil, r.err
}

func TestVirtqemudIsPreferred(t *testing.T) {
	const legacy, direct = "/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"
	for _, tt := range []struct {
		socket, uri string
		err         error
		want        []string
	}{
		{legacy, "", nil, []string{direct}},
		{legacy + "-ro", "", nil, []string{direct + "-ro"}},
		{"/var" + legacy, "", nil, []string{"/var" + direct}},
		{legacy, "", syscall.ENOENT, []string{direct, legacy}},
		{legacy, "", syscall.ECONNREFUSED, []string{direct, legacy}},
		{legacy, "", syscall.EAGAIN, []string{direct}}, // It hangs; the proxy would too.
		{legacy, "test:///default", nil, []string{legacy}},
		{"/srv/libvirt-sock", "", nil, []string{"/srv/libvirt-sock"}},
	} {
		stack := &recordedDials{err: tt.err}
		o := Options{Socket: tt.socket, URI: tt.uri, Net: stack}.withDefaults()
		if _, err := o.dial(t.Context()); !errors.Is(err, tt.err) || !slices.Equal(stack.dialed, tt.want) {
			t.Errorf("%s with %v: dialed %v, %v", tt.socket, tt.err, stack.dialed, err)
		}
	}
}

// P1: a request may wait at virtqemud although nobody listens on the proxy's socket.
func TestNotDormantWhileVirtqemudListens(t *testing.T) {
	dir := filepath.Dir(libvirttest.NewFake(t).Socket)
	c := New(Options{Socket: filepath.Join(dir, "libvirt-sock"), ProcRoot: libvirttest.FakeProc(t), ConfigDir: t.TempDir(), StateDir: t.TempDir()})
	defer c.Close()
	if _, err := c.Dormant(t.Context()); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("unix", filepath.Join(dir, "virtqemud-sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if ids, err := c.Dormant(t.Context()); err == nil {
		t.Errorf("Dormant() = %v", ids)
	}
}

// P5: a proxy's error about the daemon behind it is no answer about a VM.
func TestLostDaemonIsNoAnswer(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f)
	f.Fail(libvirttest.ProcXML, lv.ErrInternalError, "internal error: client socket is closed")
	f.Fail(libvirttest.ProcDestroy, lv.ErrSystemError, "End of file while reading data: Input/output error")
	if inv, _ := c.Inventory(t.Context()); inv.Complete {
		t.Errorf("Inventory() = %+v", inv)
	}
	if _, err := c.Definition(t.Context(), libvirttest.VMNumber(1)); !errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("Definition() = %v", err)
	}
	if err := c.Destroy(t.Context(), libvirttest.VMNumber(1)); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Destroy() = %v", err)
	}
	if quoted := (lv.Error{Code: uint32(lv.ErrInternalError), Message: "internal error: qemu unexpectedly closed the monitor: Cannot write data"}); lostDaemon(quoted) {
		t.Errorf("%q counts as a lost daemon", quoted.Message)
	}
}
