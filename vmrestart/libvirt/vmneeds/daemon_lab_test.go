//go:build lab

package vmneeds

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// daemon is a real libvirtd.
type daemon struct{ *libvirttest.Daemon }

func startDaemon(t *testing.T) *daemon {
	t.Helper()
	return &daemon{libvirttest.StartDaemon(t)}
}

// client returns a client, once the daemon has answered it.
func (d *daemon) client(uri string, change ...func(*libvirt.Options)) *libvirt.Client {
	d.T.Helper()
	o := libvirt.Options{Socket: d.Socket, URI: uri, Host: "h1", Boot: "b1", SaveDir: filepath.Join(d.Dir, "config/libvirt/qemu/save"), ConfigDir: filepath.Join(d.Dir, "config/libvirt/qemu"), StateDir: filepath.Join(d.Dir, "run/libvirt/qemu/run")}
	for _, c := range change {
		c(&o)
	}
	c := libvirt.New(o)
	d.T.Cleanup(c.Close)
	d.AwaitAnswer(c, 20*time.Second)
	return c
}

// hypervisor returns a client that reads nothing again merely because it is old.
func (d *daemon) hypervisor() libvirt.Hypervisor {
	return libvirt.Hypervisor{Client: d.client("qemu:///session", func(o *libvirt.Options) { o.DefinitionAge = time.Hour }), AsideDir: filepath.Join(d.Dir, "aside")}
}

// mustStart starts a VM until the end of the test, and returns the notes as one text.
func mustStart(t *testing.T, h libvirt.Hypervisor, id haven.VMID, xml []byte, emptyDrives ...string) string {
	t.Helper()
	t.Cleanup(func() { _ = h.Destroy(context.WithoutCancel(t.Context()), id) })
	outcome, notes, err := h.StartAdapted(t.Context(), id, xml, libvirt.Adaptation{EmptyDrives: emptyDrives})
	if outcome != vmrestart.Started || err != nil {
		t.Fatalf("StartAdapted() = %v, %v", outcome, err)
	}
	return strings.Join(notes, "\n")
}

// polledDefinition returns a VM's definition, and checks that the next poll agrees with it.
func polledDefinition(t *testing.T, h libvirt.Hypervisor, id haven.VMID) string {
	t.Helper()
	inv, err := h.Poll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	xml, err := h.Definition(t.Context(), id)
	if vm, _ := inv.Find(id); err != nil || vm.DefinitionSHA != libvirt.DefinitionSHA(xml) {
		t.Fatalf("the inventory has %+v for this definition: %s, %v", vm, xml, err)
	}
	return string(xml)
}
