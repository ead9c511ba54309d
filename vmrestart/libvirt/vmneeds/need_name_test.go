package vmneeds

import (
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestVMDefinedDuringTheNameCheckIsNoConflict(t *testing.T) {
	const procLookupByName = 23
	vm := libvirttest.ShutOff(1)
	f := libvirttest.NewFake(t, vm)
	f.Fail(procLookupByName, lv.ErrNoDomain, "Domain not found")
	c := libvirt.New(libvirt.Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
	t.Cleanup(c.Close)
	for name, want := range map[string]haven.Tri{vm.Name: haven.Yes, "renamed": haven.No} {
		if got := (Needs{Client: c}).checkName(t.Context(), haven.Need{Kind: NeedName, Name: name, Value: string(libvirttest.VMNumber(1))}); got.Met != want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
