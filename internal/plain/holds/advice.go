package holds

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven"
)

// destroyCopy stops one of two users of a disk. "virsh destroy" would give the image to root,
// and the other one would lose access to it.
const destroyCopy = "havend --destroy-copy {vm}"

// Advice is what an operator should do. If it has a command, its text leads up to that.
type Advice struct{ Text, Command string }

func (a Advice) String() string {
	if a.Command == "" {
		return a.Text
	}
	return a.Text + ": " + a.Command
}

// For fills in the host and the VM, which must be quoted for a shell. If the command needs a name
// that is not known, it returns general advice instead.
func (a Advice) For(host haven.HostID, vm string) Advice {
	if vm == "" && a.Command == showVM {
		a.Command = "haven vms"
	}
	if a.Text == "" || (host == "" && strings.Contains(a.Command, "{host}")) || (vm == "" && strings.Contains(a.Command, "{vm}")) {
		return Advice{details, "haven status"}
	}
	if strings.HasPrefix(strings.TrimPrefix(vm, "'"), "-") && a.Command != destroyCopy { // It would be taken for a flag.
		a.Command = strings.ReplaceAll(a.Command, "{vm}", "-- {vm}")
	}
	fill := strings.NewReplacer("{host}", cmp.Or(string(host), "its host"), "{vm}", cmp.Or(vm, "the VM")).Replace
	return Advice{fill(a.Text), fill(a.Command)}
}

// What a command does. These values are part of the API, and select the dashboard's button.
const (
	StepConfirmOff  = "confirm-off"
	StepReleaseHost = "release-host"
	StepRetry       = "retry"
	StepVirsh       = "virsh"   // on the VM's host
	StepInspect     = "inspect" // no single command ends the hold
)

// Step names what the command does.
func (a Advice) Step() string {
	for _, s := range [][2]string{
		{"fence confirm", StepConfirmOff},
		{"host release", StepReleaseHost},
		{"vm retry", StepRetry},
		{"arm", "arm"},
		{"maintenance off", "end-maintenance"},
		{"fence on", "power-on"},
		{"fence off", "power-off"},
		{"fence release", "release"},
	} {
		if strings.HasPrefix(a.Command, "haven "+s[0]) {
			return s[1]
		}
	}
	if strings.HasPrefix(a.Command, "virsh ") || strings.HasPrefix(a.Command, strings.TrimSuffix(destroyCopy, "{vm}")) {
		return StepVirsh
	}
	return StepInspect
}

// DeclaresOff reports whether the command is safe only for a host that is off.
func (a Advice) DeclaresOff() bool { return a.Step() == StepConfirmOff || a.Step() == StepReleaseHost }

// ConfirmOff ends any hold that waits for a host that is off.
func ConfirmOff() Advice { return Advice{"Make sure that {host} is off, then run", confirm} }

// PowerOn is for VMs that no running host can take, while {host} is off.
func PowerOn() Advice {
	return Advice{"Make room on another host ('haven vms' shows what each one lacks), or check that {host} is fit to run and power it on", "haven fence on {host}"}
}

// Retry is for a VM that Haven no longer tries to start.
func Retry() Advice { return Advice{"Fix the cause, then run", "haven vm retry {vm}"} }

// RetryIfNotOutside is for a VM that may run on a host that Haven does not see.
func RetryIfNotOutside() Advice {
	return Advice{
		"Find out whether {vm} runs outside the cluster, because a second copy would corrupt its disks. If it does, unprotect it. If it runs nowhere, run",
		"haven vm retry {vm}",
	}
}

// ReleaseHost is for a host that has not reported since the ledger was restored.
func ReleaseHost() Advice {
	return Advice{"Start {host}, or make sure that it is off and run", "haven host release {host}"}
}

// RepairHost is for a host that holds VMs up, and may be running.
func RepairHost() Advice { return Advice{"Repair {host} or power it off. " + details, showHost} }

// RepairRunningHost is for a host that holds VMs up, and is known to be running.
func RepairRunningHost() Advice {
	return Advice{"Repair {host}, so that its agent reports its VMs again. " + details, showHost}
}

// StopWriter is for a second VM on {host} that writes to a disk.
func StopWriter() Advice {
	return Advice{"Stop the wrong VM now. Then undefine it, keeping the disk, and check the file systems. To stop the second one, run on {host}", destroyCopy}
}

// CompareDisks is for a second VM on {host} that may only seem to write to a disk.
func CompareDisks() Advice {
	return Advice{
		"These may be two different files, because their storage identifies them only by an inode number. " +
			"Compare the disks of both VMs before you stop either. To list those of the second one, run on {host}",
		"virsh domblklist {vm}",
	}
}

// ChangeAddress is the way to give a host another first address.
func ChangeAddress(address string) Advice {
	return Advice{"To change its address to " + address + ", run on a host whose agent works", "haven host set-address {host} " + address}
}

// ChangeRole is the way to change a host's role.
func ChangeRole() Advice {
	return Advice{
		"To change its role, remove {host} while its agent runs with the old one, and then use 'haven host add {host}' with the new role. To remove it, run on another host",
		"haven host remove {host} --drain",
	}
}

// ResetByHand is the advice for a host that has not reset itself after the revocation of its storage lease.
func ResetByHand() Advice {
	return Advice{"Reset {host} by hand, or power-cycle it, because an orderly reboot would hang. To see whether it has rejoined, run", "haven hosts {host}"}
}
