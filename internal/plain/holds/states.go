package holds

import "github.com/haven-ha/haven"

const (
	resumeVM  = "virsh resume {vm}"
	restartVM = "haven vm shutdown --force {vm} && haven vm start {vm}"
)

// ForState returns how to get a VM in any of libvirt's states running. It is empty for one that runs.
//
// libvirt refuses to resume a guest that sleeps, QEMU refuses after an internal error or a shutdown, and
// a guest that has crashed stays dead. A copy that a migration has paused may be outdated.
func ForState(vm haven.VMInfo) Advice {
	switch vm.StateClass() {
	case haven.ClassRuns:
		return Advice{}
	case haven.ClassPaused:
		return forPause(vm.Reason)
	case haven.ClassStuck:
		return forStuck(vm.Reason)
	case haven.ClassIOError:
		if vm.FullDisk != "" {
			return Advice{"Free space on that storage or enlarge it. Haven then resumes a protected VM. To resume it yourself, run on {host}", resumeVM}
		}
		return table[haven.HoldIOError].Advice
	case haven.ClassHung:
		return Advice{"To reset it, run on {host}", "virsh reset {vm} && " + resumeVM}
	case haven.ClassMoving:
		return Advice{"Wait for its migration to end. Do not resume it while another host may have a newer copy. To see the migration, run on {host}", "virsh domjobinfo {vm}"}
	case haven.ClassMoved:
		return Advice{"It has migrated away from {host}. To find it, run", "haven vms"}
	case haven.ClassStopped, haven.ClassFailed:
		return Advice{"If it should run, start it with", "haven vm start {vm}"}
	case haven.ClassUnknown:
	}
	return Advice{"To see what libvirt knows, run on {host}", "virsh domstate --reason {vm}"}
}

func forPause(reason string) Advice {
	switch reason {
	case "pm-suspended":
		return Advice{"Its guest has gone to sleep. To wake it, run on {host}", "virsh dompmwakeup {vm}"}
	case "save", "dump", "snapshot":
		return Advice{"Wait for libvirt's " + reason + " to end. If 'virsh domjobinfo' shows no job, run on {host}", resumeVM}
	case "starting-up", "shutting-down":
		return Advice{"That normally ends within seconds. If it lasts, restart it with", restartVM}
	}
	return Advice{"If it should run, resume it on {host} with", resumeVM}
}

func forStuck(reason string) Advice {
	switch reason {
	case "api-error":
		return Advice{"A call to libvirt failed and left it paused. To resume it, run on {host}", resumeVM}
	case "crashed":
		return Advice{"Its guest has crashed, so a resume does not help. Take a dump first if you need one. To restart it, run", restartVM}
	}
	return Advice{"Read QEMU's log on {host}, and try 'virsh resume' there. If QEMU refuses that, run", restartVM}
}
