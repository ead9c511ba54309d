package firmware

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// OwnPath returns the path that a VM's UEFI variables get when another VM uses the file at path. It has the VM's
// UUID before the extension.
func OwnPath(path string, vm haven.VMID) string {
	extension := filepath.Ext(path)
	stem := strings.TrimSuffix(path, extension)
	if strings.HasSuffix(stem, "-"+string(vm)) {
		return path
	}
	return stem + "-" + string(vm) + extension
}

// For returns the state as the VM that xml defines would use it once it is restored. here is where that definition
// keeps its firmware state. The UEFI variables follow a definition to and from their [OwnPath], because the ledger
// gets a new definition and a new copy at different times. Any other change of a path is an error, because libvirt
// would create blank state at the new one.
func (s State) For(vm haven.VMID, here Location, xml []byte) (State, error) {
	parts := slices.Clone(s.parts())
	for i, p := range parts {
		now := here.TPMDir
		if p.Kind == kindNVRAM {
			now = here.NVRAM
		}
		switch {
		case now == "" || now == p.Path:
		case p.Kind == kindNVRAM && !p.Shared && OwnPath(p.Path, vm) == OwnPath(now, vm):
			parts[i].Path = now
		case bytes.Contains(xml, []byte(now)):
			return s, fmt.Errorf("the VM ran with %s, but its definition now names %s", p.Path, now)
		}
	}
	return newState(parts), nil
}

// Reserver keeps the VMs of a host from using each other's firmware state.
type Reserver interface {
	// ReserveFirmwarePath reserves a path for a VM, or names the other VM that uses it.
	ReserveFirmwarePath(id haven.VMID, path string) (otherVM string)
}

// Reserve reserves the location's paths for a VM. It fails if another VM of this host uses one.
func (l Location) Reserve(host Reserver, vm haven.VMID) error {
	for _, p := range l.parts() {
		if other := host.ReserveFirmwarePath(vm, p.Path); other != "" {
			return fmt.Errorf("the VM %s on this host also keeps its %s at %s", other, p.Kind, p.Path)
		}
	}
	return nil
}
