package diagnose

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/explain/doctor"
)

const storeOwnerTimeout = time.Second

// markStoresOfQEMU marks the stores that belong to QEMU's user, as on an NFS export that maps root to that user.
func (dr *Doctor) markStoresOfQEMU(ctx context.Context, stores []doctor.Store, qemuUID uint32) {
	if qemuUID == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeOwnerTimeout)
	defer cancel()
	for i, s := range stores {
		if s.Mount == nil || s.Error != "" || s.HungFor > 0 {
			continue
		}
		found := dr.d.Disks.Stat(ctx, []string{s.Place})[0]
		stores[i].OwnedByQEMU = found.Err == nil && found.Attr.Owner == qemuUID
	}
}

// qemuUID returns the ID of the user as which libvirt runs QEMU, or 0 if that is root or unknown.
func (m *Machine) qemuUID() uint32 {
	names := []string{"libvirt-qemu", "qemu"} // the defaults of Debian and RHEL
	configured := setting(m.readText("etc/libvirt/qemu.conf"), "user")
	if configured != "" {
		names = []string{configured}
	}
	id := strings.TrimPrefix(configured, "+") // It may be a number.
	for line := range strings.Lines(m.readText("etc/passwd")) {
		if fields := strings.Split(line, ":"); len(fields) > 2 && slices.Contains(names, fields[0]) {
			id = fields[2]
		}
	}
	uid, _ := strconv.ParseUint(id, 10, 32) // The name of an unknown user gives 0.
	return uint32(uid)
}
