package plain

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven"
)

// HoldTitle returns the cause of a hold as a short clause.
func HoldTitle(reason string) string { return cmp.Or(holdOf(reason).title, reason) }

// Hold renders a hold: its cause and its details. It returns "" for no hold.
func Hold(h haven.Hold, names Names) string {
	return opening(renderer{names: names}.hold(h.Reason, h.Detail))
}

func (r renderer) hold(reason, detail string) string {
	h := holdOf(reason)
	switch {
	case detail == "":
		return HoldTitle(reason)
	case h.vague:
		return h.title + ": " + r.render(detail)
	}
	return r.render(detail)
}

// HoldAdvice returns what an operator should do about a hold of a host, or of the named VM.
func HoldAdvice(reason string, host haven.HostID, vm string) string {
	advice := cmp.Or(holdOf(reason).advice, "For details, run: haven status")
	if host == "" {
		advice = strings.NewReplacer("haven explain {host}", "haven status", "If {host}", "If the host", "that {host}", "that the host", "on {host}", "on its host").Replace(advice)
	}
	if vm == "" {
		advice = strings.ReplaceAll(advice, "haven vms {vm}", "haven vms")
	}
	return strings.NewReplacer("{host}", cmp.Or(string(host), "HOST"), "{vm}", ShellWord(cmp.Or(vm, "VM"))).Replace(advice)
}

// holdWords is how one reason of a hold is shown.
type holdWords struct {
	title, advice string
	vague         bool // the details do not name the cause, so the title goes before them
}

const (
	confirmCommand = `haven fence confirm {host} --reason "how you know" --by NAME`
	confirmIfOff   = "If {host} is off, run: " + confirmCommand
	seeVM          = "For details, run: haven vms {vm}"
	seeHost        = "For details, run: haven explain {host}"
)

func holdOf(reason string) holdWords { return holds[reason] }

var holds = map[string]holdWords{
	haven.HoldDisarmed:       {"recovery is disarmed", "To resume failover, run: haven arm", false},
	haven.HoldGrace:          {"the cluster has just started", "Wait: fencing begins when the start-up grace period ends.", false},
	haven.HoldObserver:       {"the master cannot trust its own view", "Check the master's network, storage and load. For details, run: haven status", false},
	haven.HoldMassFailure:    {"too many hosts failed at once", "Check the network and the power. For each host that you know is down, run: haven maintenance on HOST --reason WHY", false},
	haven.HoldStorageOutage:  {"shared storage is down", "Repair the shared storage; failover then resumes by itself. For details, run: haven status", false},
	haven.HoldCap:            {"the power-off limit is reached", "Wait until fencing.limit allows the next one. " + confirmIfOff, true},
	haven.HoldFenceBlocked:   {"fencing failed", confirmIfOff, true},
	haven.HoldNoDevice:       {"the host has no fence device", confirmIfOff, false},
	haven.HoldContradiction:  {"the host was reported off but is still active", "Check that the BMC address belongs to this host. " + seeHost, false},
	haven.HoldActionNone:     {"automatic recovery is turned off", seeHost, false},
	haven.HoldMigrating:      {"the outcome of a migration is not known", "Check the hosts at both ends of the migration. " + seeVM, false},
	haven.HoldHostShutDown:   {"its host was shut down", "Power the host on. " + confirmIfOff, false},
	haven.HoldMaybeElsewhere: {"the VM may be running on another host", "Bring the silent hosts back, or confirm that they are off. " + seeVM, false},
	haven.HoldCapacity:       {"no host has enough capacity", "Free memory or add a host. For details, run: haven capacity", true},
	haven.HoldNoHost:         {"no suitable host", "To see what each host lacks, run: haven vms {vm}", true},
	haven.HoldOrderUnknown:   {"the outcome of a start is not known", "Check the host that was to start it. " + seeVM, false},
	haven.HoldRunsTwice:      {"the VM is running twice", "Stop the wrong copy now, then check the VM's file systems. On the host with that copy, run: virsh destroy {vm}", false},
	haven.HoldDiskInUse:      {"another VM writes to its disk", "Stop the other VM, or detach the disk from it. For the command, run: haven status", false},
	haven.HoldStartFailed:    {"the VM did not start", "Haven tries again by itself. To try now, run: haven vm retry {vm}", false},
	haven.HoldLocked:         {"the VM's disks are locked", "Wait for the lock to expire. On NFSv3 it lasts until the failed host boots or a lock_release step frees it. " + seeVM, false},
	haven.HoldOutdated:       {"the VM may have newer disks than Haven knows", "Bring its last host back, or give Haven the right definition. " + seeVM, false},
	haven.HoldStartAfter:     {"waiting for other VMs to start", "Wait: it starts when they are ready or their timeout ends.", false},
	haven.HoldNeedsOperator:  {"Haven cannot go on without an operator", "For the cause and the next step, run: haven status", false},
	haven.HoldGeneration:     {"not all hosts have reported since the ledger was restored", "Start them. For one that runs no VMs, run: haven host release HOST --by NAME", false},
	haven.HoldMaintenance:    {"the host is in maintenance", "To end the maintenance, run: haven maintenance off {host}", false},
	haven.HoldStoppedRunning: {"the VM is not confirmed stopped", confirmIfOff, false},
	haven.HoldNoQuorum:       {"the cluster has no quorum", "Bring the missing voters back. For details, run: haven status", false},
	haven.HoldFlapping:       {"the host is unstable", "Check its network and storage. Until it is stable, it is the last choice for VMs. " + seeHost, false},
	haven.HoldIdentity:       {"a fence device may belong to another host", "Check the device's address. If it is right, run: haven host trust-bmc {host}", false},
	haven.HoldIOError:        {"the VM is paused after a disk error", "Repair the storage, then run on {host}: virsh resume {vm}", false},
	haven.HoldGuestHung:      {"the guest is not responding", "To reset it, run on {host}: virsh reset {vm}", false},
	haven.HoldPaused:         {"the VM is paused unexpectedly", seeVM, false},
	haven.HoldRest:           {"a migration left a stale paused copy", "Never resume that copy. To remove it, run on {host}: virsh destroy {vm}", false},
	haven.HoldDumpWait:       {"waiting for a crash kernel to report", "Wait: fencing goes on when fencing.kdump.wait ends.", false},
	haven.HoldDump:           {"the host is writing a crash dump", "Wait for it to reboot. To give up the dump, run: haven fence off {host} --reason WHY", false},
	haven.HoldPlatform:       {"the cloud manager has not recovered the guests", "Check the cloud manager; Haven keeps trying. " + seeHost, false},
	haven.HoldRelease:        {"the host gets no VMs until it is released", "Check the host, then run: haven fence release {host} --reason WHY", false},
	haven.HoldStorageCut:     {"the host is cut off from shared storage", "Bring the host back; Haven then restores its access. " + seeHost, false},
	haven.HoldNotCovered:     {"storage fencing does not cover the VM", confirmIfOff, false},
}
