package config

// GuardMode selects how strictly manual VM starts are checked.
type GuardMode string

// The values of restart.start_guard and restart.admission.
const (
	GuardOff     GuardMode = "off"
	GuardWarn    GuardMode = "warn"
	GuardEnforce GuardMode = "enforce"
)

func (m GuardMode) unlessWarn() GuardMode {
	if m == GuardWarn {
		return ""
	}
	return m
}

func (r *Restart) keys() []field {
	return []field{
		enum("protect", &r.Protect, []string{"all", "opt-in"}, nil, "Which running persistent VMs are protected. all: every VM, except after \"haven vm unprotect\". opt-in: VMs named with \"haven vm protect\", and VMs with a haven element in their definition."),
		integer("max_starts_in_flight", &r.MaxStartsInFlight, 1, 64, "Number of VMs that one host starts at the same time. Higher values make each start slower on a busy host. At most 7 are passed to libvirt at once; the rest queue on the host."),
		integer("max_starts_total", &r.MaxStartsTotal, 1, 1024, "Number of VMs that the whole cluster starts at the same time, which limits the load on shared storage. Starts on hosts that do not answer are not counted."),
		integer("memory_reserve_mib", &r.MemoryReserveMiB, 0, 1<<20, "Memory reserved for the host itself, in MiB."),
		integer("memory_overhead_mib", &r.MemoryOverheadMiB, 0, 1<<16, "Memory that each VM needs in addition to its guest memory, in MiB. An idle QEMU needs about 40, plus video memory, devices and page tables."),
		integer("memory_percent", &r.MemoryPercent, 50, 400, "Percentage of a host's memory that its VMs may be given in total. Set more than 100 if you overcommit memory (KSM, balloons); otherwise a failover finds no room. It does not keep VMs from restarting on the host where they ran together."),
		integer("vcpu_ratio", &r.VCPURatio, 0, 256, "Maximum number of vCPUs per hardware thread of a host. A VM that would exceed it waits for another host. 0 means no limit."),
		integer("host_failures", &r.HostFailures, 0, 4, "Number of simultaneous host failures to keep spare capacity for. The master checks this continuously and sends a notification if VMs would not fit; see also admission. 0 turns the check off."),
		enum("admission", &r.Admission, []GuardMode{GuardWarn, GuardEnforce}, nil, "What happens to a start, by hand or with \"haven vm start\", that would leave too little room for host_failures. warn: it is reported. enforce: it is refused. Failovers and migrations are never refused. Starts by hand are checked only with start_guard."),
		enum("start_guard", &r.StartGuard, []GuardMode{GuardOff, GuardWarn, GuardEnforce}, nil, "Whether libvirt asks Haven before it starts a VM. warn and enforce refuse a VM that runs elsewhere or whose disk is in use. If the agent or the master does not answer, warn reports the start of a protected VM, and enforce refuses it. See docs/reference/start-guard.md."),
		boolean("wait_for_dark_hosts", &r.WaitForDarkHosts, "Whether every start waits for a host that shows no sign of life and is not confirmed off. false: only the VMs that this host may have wait. true also covers a VM that was started by hand on a host that Haven cannot see, but one host without power then blocks all restarts."),
		boolean("release_nfs_locks", &r.ReleaseNFSLocks, "Whether Haven ends a dead host's locks on NFS 4.1 and 4.2 servers. This needs no set-up on the server. If false, its VMs wait for the server's lease, usually 90 s, or for a lock_release step. fencing.lease needs it. See docs/recipes/nfs.md."),
		paths("shared_paths", &r.SharedPaths, maxSharedPaths, "Disks, or directories of disks, that you declare to hold the same data on every host. Before it starts a VM, Haven checks only that a block device there is not too short. List disks that appear only when a libvirt hook activates them, such as /dev/vg0 for shared LVM. A replica, as with DRBD, can be stale, and Haven cannot tell. A stale replica or a local directory in this list lets VMs start from outdated copies, and a live migration to a replica corrupts the disk."),
	}
}

// fingerprinted leaves out the same values as the former version, which compares fingerprints during an upgrade.
func (r *Restart) fingerprinted() any {
	return struct {
		*Restart
		KeepNFSLocks          bool      `json:",omitempty"`
		StartGuard, Admission GuardMode `json:",omitempty"`
	}{r, !r.ReleaseNFSLocks, r.StartGuard.unlessWarn(), r.Admission.unlessWarn()}
}
