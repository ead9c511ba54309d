package doctor

import (
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
)

// System holds the settings of a host's operating system that can defeat a failover.
type System struct {
	// SELinuxBlocks lists the NFS mount points on which SELinux denies QEMU access.
	SELinuxBlocks []string `json:"selinux_blocks,omitempty"`
	// FragileMounts lists the network mounts that stay unmounted if the host boots before their server.
	FragileMounts []mountpoint.Fragile `json:"fragile_mounts,omitempty"`
	// UnmountedStores maps the name of a store to its mount point, if nothing is mounted there.
	UnmountedStores map[string]string `json:"unmounted_stores,omitempty"`
	// Kdump is nil unless fencing.kdump is enabled and the host has RHEL's /etc/kdump.conf.
	Kdump *Kdump `json:"kdump,omitempty"`
	// NoCephConf lists the fence devices that rely on Ceph's default configuration file,
	// if the host has none.
	NoCephConf []string `json:"no_ceph_conf,omitempty"`
	// Tunnelled is set if the last migration from this host fell back to libvirt's tunnel.
	Tunnelled *TunnelledMigration `json:"tunnelled,omitempty"`
}

// TunnelledMigration is a migration that succeeded only through libvirt's tunnel.
type TunnelledMigration struct {
	To    haven.HostID `json:"to"`
	Cause string       `json:"cause"`
}

// Kdump describes the network of a crash kernel on RHEL and its rebuilds.
type Kdump struct {
	// Nodes is the value of fence_kdump_nodes, and Peers the addresses of the other hosts.
	Nodes []string `json:"nodes,omitempty"`
	Peers []string `json:"peers,omitempty"`
	// SenderInstalled reports whether fence_kdump_send is installed. Without it, kdump ignores Nodes.
	SenderInstalled bool `json:"sender"`
	// HasOtherNetwork reports whether the crash kernel has a network for another reason, such as its dump target.
	HasOtherNetwork bool `json:"remote"`
}

// checkSELinux reports the NFS mounts on which SELinux denies QEMU access. It looks on all hosts for
// disks on such a mount, because the affected host itself cannot be running a VM that uses it.
func checkSELinux(b *reportBuilder, s *Collected) {
	hasDisks := map[string]bool{}
	for i := range s.Facts {
		for _, d := range s.Facts[i].Disks {
			hasDisks[d.Mount.Point] = true
		}
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		for _, point := range f.System.SELinuxBlocks {
			weight := Warn
			if hasDisks[point] {
				weight = Fail
			}
			b.note(weight, hostList(f.Host), "SELinux does not let QEMU use the NFS mount "+point,
				"VMs with disks there cannot restart on this host.", "Run 'setsebool -P virt_use_nfs on'.")
		}
	}
}

func checkTunnel(b *reportBuilder, f *Facts) {
	if t := f.System.Tunnelled; t != nil {
		b.warn(f.Host, "its last migration, to "+string(t.To)+", fell back to libvirt's tunnel: "+t.Cause,
			"The tunnel is slower, so a busy VM may fail to migrate.",
			"Look on both hosts for denials by SELinux ('ausearch -m avc') or AppArmor ('journalctl -k'). The next direct migration clears this warning.")
	}
}

func checkKdump(b *reportBuilder, f *Facts) {
	k := f.System.Kdump
	if k == nil || len(k.Peers) == 0 {
		return
	}
	const why = "Without a message from it, a crashed host is powered off after fencing.kdump.wait. That delays its VMs and can lose the dump."
	var steps []string
	cause := "/usr/libexec/fence_kdump_send is not installed"
	if !k.SenderInstalled {
		steps = append(steps, "Run 'dnf install fence-agents-kdump'.")
	}
	if len(k.Nodes) == 0 {
		cause = "/etc/kdump.conf has no fence_kdump_nodes"
		steps = append(steps, "Add the line 'fence_kdump_nodes "+strings.Join(k.Peers, " ")+"' to /etc/kdump.conf.")
	}
	do := strings.Join(steps, " ") + " Then run 'kdumpctl rebuild && kdumpctl reload'."
	switch {
	case len(steps) == 0:
		b.ok(f.Host, "its crash kernel is configured to bring up the network")
	case k.HasOtherNetwork:
		b.warn(f.Host, "its crash kernel may not reach the other hosts: "+cause, why, do)
	default:
		b.fail(f.Host, "its crash kernel has no network: "+cause, why, do)
	}
}

func checkCephConf(b *reportBuilder, f *Facts) {
	for _, device := range f.System.NoCephConf {
		b.fail(f.Host, "fence device "+device+" needs /etc/ceph/ceph.conf, which is missing or empty",
			"This host cannot cut a failed host off from Ceph. VMs work without the file if their definitions name the monitors.",
			"Run 'ceph config generate-minimal-conf' on a Ceph node and save its output in that file, or name another file in the device's ceph.conf setting.")
	}
}
