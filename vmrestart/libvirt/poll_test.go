package libvirt

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const procListActive = 37

// P1, P5: an inventory is reused only while nothing indicates a change.
func TestPollReusesAnInventoryOnlyIfNothingChanged(t *testing.T) {
	touch := func(t *testing.T, dir string, ago time.Duration) {
		t.Helper()
		if err := os.Chtimes(dir, time.Time{}, time.Now().Add(-ago)); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		name     string
		repeated bool
		change   func(*testing.T, *libvirttest.Fake, *Client)
	}{
		{"nothing", true, func(*testing.T, *libvirttest.Fake, *Client) {}},
		{"some process begins", true, func(t *testing.T, _ *libvirttest.Fake, c *Client) {
			libvirttest.AddProcess(t, c.opts.ProcRoot, 7, "cron\x00")
		}},
		{"a VM's process begins", false, func(t *testing.T, _ *libvirttest.Fake, c *Client) {
			libvirttest.AddProcess(t, c.opts.ProcRoot, 7, "qemu\x00-uuid\x00"+string(libvirttest.VMNumber(2))+"\x00")
		}},
		{"a VM's process begins, and another scan finds it", false, func(t *testing.T, _ *libvirttest.Fake, c *Client) {
			libvirttest.AddProcess(t, c.opts.ProcRoot, 7, "qemu\x00-uuid\x00"+string(libvirttest.VMNumber(2))+"\x00")
			if _, err := c.Gone(t.Context(), libvirttest.VMNumber(1)); err != nil {
				t.Fatal(err)
			}
		}},
		{"a VM's process ends", false, func(t *testing.T, _ *libvirttest.Fake, c *Client) {
			if err := os.RemoveAll(filepath.Join(c.opts.ProcRoot, "100")); err != nil {
				t.Fatal(err)
			}
		}},
		{"another domain is active", false, func(_ *testing.T, f *libvirttest.Fake, _ *Client) { setActive(f, 8) }},
		{"libvirtd returns an error", false, func(_ *testing.T, f *libvirttest.Fake, _ *Client) { f.Fail(procListActive, lv.ErrInternalError, "no") }},
		{"an event", false, func(_ *testing.T, _ *libvirttest.Fake, c *Client) { c.signalChange() }},
		{"a state is written", false, func(t *testing.T, _ *libvirttest.Fake, c *Client) { touch(t, c.opts.StateDir, time.Minute) }},
		{"a definition is written", false, func(t *testing.T, _ *libvirttest.Fake, c *Client) { touch(t, c.opts.ConfigDir, time.Minute) }},
		{"it is old", false, func(_ *testing.T, _ *libvirttest.Fake, c *Client) {
			c.polled.Load().at = time.Now().Add(-2 * time.Hour)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := libvirttest.NewFake(t, libvirttest.Running(1))
			setActive(f, 7)
			c := newClient(t, f, func(o *Options) {
				o.ProcRoot, o.StateDir, o.ConfigDir, o.DefinitionAge = libvirttest.FakeProc(t, libvirttest.VMNumber(1)), t.TempDir(), t.TempDir(), time.Hour
				for _, dir := range []string{o.StateDir, o.ConfigDir, o.SaveDir} {
					touch(t, dir, time.Hour)
				}
			})
			poll := func() int {
				if inv, err := c.Poll(t.Context()); err != nil || !inv.Complete || len(inv.VMs) != 1 {
					t.Fatalf("%+v, %v", inv, err)
				}
				return f.Count(libvirttest.ProcList)
			}
			before := poll()
			tt.change(t, f, c)
			if repeated := poll() == before; repeated != tt.repeated {
				t.Errorf("repeated: %t", repeated)
			}
		})
	}
}

// setActive has the fake name one active domain.
func setActive(f *libvirttest.Fake, number uint32) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.More = map[uint32]func([]byte) []byte{procListActive: func([]byte) []byte { return libvirttest.Put32(libvirttest.Put32(nil, 1), number) }}
}
