package imageowner

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestOnlySharedTPMStateThatLibvirtDeletesIsReported(t *testing.T) {
	w := New(Deps{Machine: &Machine{Mounts: func() (fileid.Mounts, error) {
		return fileid.ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /nfs rw - nfs4 nas:/ rw\n"), nil
	}}})
	vm := func(name, tpm string) libvirt.ActiveVM {
		return libvirt.ActiveVM{VM: haven.VMID(name), Name: name, TPM: tpm}
	}
	protected := func(id haven.VMID) bool { return id != "unprotected" }
	w.findDeletableTPMs([]libvirt.ActiveVM{vm("local", "/swtpm/1"), vm("shared", "/nfs/2"), vm("persistent", ""), vm("unprotected", "/nfs/3")})
	if got := w.DeletableTPMs(protected); !slices.Equal(got, []string{"shared"}) {
		t.Errorf("got %q", got)
	}
	w.findDeletableTPMs([]libvirt.ActiveVM{vm("shared", "")})
	if got := w.DeletableTPMs(protected); len(got) > 0 {
		t.Errorf("after a start with persistent_state: %q", got)
	}
}
