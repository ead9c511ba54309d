package libvirt

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// P1, P5: without libvirtd, a host lists its VMs only if no start can be queued and all its files are readable.
func TestDormantHostListsVMsOnlyIfNoStartCanBeQueued(t *testing.T) {
	store := func(dir string, id haven.VMID) error {
		return os.WriteFile(filepath.Join(dir, "vm.xml"), []byte("<domain><uuid>"+id+"</uuid></domain>"), 0o600)
	}
	listen := func(o Options, dies bool) error {
		ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: o.Socket})
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = ln.Close() })
		if ln.SetUnlinkOnClose(false); dies {
			return ln.Close()
		}
		return nil
	}
	all := []haven.VMID{libvirttest.VMNumber(1), libvirttest.VMNumber(2), libvirttest.VMNumber(3)}
	for _, tt := range []struct {
		name string
		do   func(Options) error
		want []haven.VMID // nil: an error
	}{
		{"never ran", func(o Options) error { return os.RemoveAll(o.StateDir) }, all[:2]},
		{"killed", func(o Options) error { return listen(o, true) }, all},
		{"hangs", func(o Options) error { return listen(o, false) }, nil},
		{"no definitions", func(o Options) error { return os.RemoveAll(o.ConfigDir) }, nil},
		{"torn file", func(o Options) error { return os.Truncate(filepath.Join(o.ConfigDir, "vm.xml"), 20) }, nil},
		{"odd UUID", func(o Options) error { return store(o.StateDir, "1") }, nil},
		{"no processes", func(o Options) error { return os.RemoveAll(o.ProcRoot) }, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o := Options{Socket: filepath.Join(t.TempDir(), "s"), ProcRoot: libvirttest.FakeProc(t, all[0]), ConfigDir: t.TempDir(), StateDir: t.TempDir()}
			for _, err := range []error{store(o.ConfigDir, all[1]), store(o.StateDir, all[2]), tt.do(o)} {
				if err != nil {
					t.Fatal(err)
				}
			}
			c := New(o)
			defer c.Close()
			if got, err := c.Dormant(t.Context()); !slices.Equal(got, tt.want) || (err != nil) != (tt.want == nil) {
				t.Errorf("%v, %v; want %v", got, err, tt.want)
			}
		})
	}
}
