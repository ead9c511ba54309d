package fakehost

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// NFSMount is a mount of the one simulated NFS server.
type NFSMount struct {
	Dir string
	// Version is 3 or 4.2.
	Version string
	// Client is the host's address towards the server. It may be zero.
	Client netip.Addr
	// LeaseTime is how long the server keeps a silent client's locks.
	LeaseTime time.Duration
}

// KernelFiles returns the files below /proc in which a kernel shows its host name and its NFS mounts.
func KernelFiles(hostname string, mounts []NFSMount) fstest.MapFS {
	root := fstest.MapFS{"proc/sys/kernel/hostname": {Data: []byte(hostname)}}
	if len(mounts) == 0 {
		return root
	}
	var info, stats []byte
	for i, m := range mounts {
		dir := strings.ReplaceAll(m.Dir, " ", `\040`)
		kind, client := "nfs4", ""
		if m.Version == "3" {
			kind = "nfs"
		}
		if m.Client.IsValid() {
			client = "clientaddr=" + m.Client.String() + ","
		}
		info = fmt.Appendf(info, "%d 22 0:%d / %s rw - %s nas:%[3]s rw,vers=%[5]s,proto=tcp,sec=sys,%saddr=10.9.0.5\n", 30+i, 40+i, dir, kind, m.Version, client)
		stats = fmt.Appendf(stats, "device nas:%s mounted on %[1]s with fstype %s statvers=1.1\n\tnfsv4:\tsessions,lease_time=%.0f,lease_expired=0\n",
			dir, kind, m.LeaseTime.Seconds())
	}
	root["proc/self/mountinfo"] = &fstest.MapFile{Data: info}
	root["proc/self/mountstats"] = &fstest.MapFile{Data: stats}
	return root
}

// NFSOwner returns the name by which the NFS server knows the kernel of a host.
func NFSOwner(hostname string) string { return "Linux NFSv4.2 " + hostname }

// NFSGate is the kernel's side of the storage lease in one boot. Like the real filters, it reads only the deadline,
// and needs no process.
type NFSGate struct {
	Machine *world.Machine
	// Uptime is the boot's clock. It counts while the kernel is frozen.
	Uptime func() time.Duration
	State  lease.State

	mu       sync.Mutex
	filtered []haven.VMID // the VMs whose taps have the filter
}

// Closed reports whether the kernel drops NFS traffic. It takes no lock.
func (g *NFSGate) Closed() bool {
	deadline := g.State.Deadline()
	return deadline != 0 && g.Uptime() >= deadline
}

// Filter puts the filter on the taps of the protected VMs that run here, and on no others.
func (g *NFSGate) Filter(vms selffence.GatedVMs) {
	here := g.protectedHere(vms)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.filtered = here
}

// Missed returns an error if a protected VM runs here without the filter.
func (g *NFSGate) Missed(vms selffence.GatedVMs) error {
	if missed := g.Unfiltered(g.protectedHere(vms)); len(missed) > 0 {
		return fmt.Errorf("the protected VM %s may have no filter", missed[0])
	}
	return nil
}

// Unfiltered returns those of the VMs whose taps have no filter.
func (g *NFSGate) Unfiltered(vms []haven.VMID) []haven.VMID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(vms), func(vm haven.VMID) bool { return slices.Contains(g.filtered, vm) })
}

func (g *NFSGate) protectedHere(vms selffence.GatedVMs) []haven.VMID {
	return slices.DeleteFunc(g.Machine.Present(), func(vm haven.VMID) bool { return !slices.Contains(vms.Protected, vm) })
}
