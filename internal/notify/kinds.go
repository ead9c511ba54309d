package notify

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// Class groups event kinds, so that receivers can filter them. Each class has its own SNMP notification type.
type Class string

// The classes.
const (
	ClassIncident Class = "incident" // a host has failed or recovered
	ClassFence    Class = "fence"    // fencing actions and their results
	ClassHold     Class = "hold"     // recovery is paused
	ClassVM       Class = "vm"
	ClassHost     Class = "host"     // an agent's report about its own host or partition
	ClassDecision Class = "decision" // an operator's action
	ClassDevice   Class = "device"   // a fence device
	ClassSummary  Class = "summary"
	ClassTest     Class = "test"
)

// Classes lists all classes, in the order of their numbers in the MIB.
func Classes() []Class {
	return []Class{ClassIncident, ClassFence, ClassHold, ClassVM, ClassHost, ClassDecision, ClassDevice, ClassSummary, ClassTest}
}

// Kind holds the properties that all events of one kind share.
type Kind struct {
	Name     string
	Class    Class
	Severity Severity
	// Ongoing marks an ongoing condition, for which a repeated event is a reminder. For other kinds, a
	// repeated event is a new occurrence.
	Ongoing bool
	// Title and Advice are the defaults of Event.Title and Event.Do. See Complete for their placeholders.
	Title  string
	Advice string
}

const (
	seeIncident = "For details, run: haven explain {incident}"
	seeStatus   = "For details, run: haven status"
	seeVM       = "For details, run: haven vms {vm}"
	checkUplink = "Check the cable, the switch port and the VLANs of {host}. " + seeStatus
)

// adviceOf returns the advice for a hold reason, with its placeholders unexpanded.
func adviceOf(reason string) string { return holds.Of(reason).Advice.String() }

// ImpostorAdvice says what to do about another machine that uses the name of {host}.
const ImpostorAdvice = "Stop havend and haven-helper on the refused machine. If it replaces {host}, make sure instead that the old machine is off, " +
	"then run: haven fence confirm {host}"

// The kinds of a roll and of a cluster shutdown.
const (
	KindRollPaused    = "roll-paused"
	KindRollDone      = "roll-done"
	KindClusterStarts = "cluster-starts"
)

// The kinds of the start guard.
const (
	KindAdmission      = "admission-warning"
	KindUncheckedStart = "unchecked-start"
)

// The event kinds that do not come from notices of package recovery.
const (
	KindTest                = "test"
	KindSummary             = "summary"
	KindOperator            = "operator-acted"
	KindIsolated            = "isolated"
	KindCutOff              = "cut-off"
	KindRejoined            = "not-isolated"
	KindNoQuorum            = "no-quorum"
	KindQuorum              = "quorum-again"
	KindStoppingVMs         = "stops-its-vms"
	KindNoLongerStoppingVMs = "stops-no-vms"
	KindHoldAlarm           = "hold-alarm"
	KindDeviceBad           = "fence-device-failed"
	KindDeviceGood          = "fence-device-works"

	KindClusterOutage = "cluster-outage"
	KindClusterBack   = "cluster-outage-over"

	KindLockReleaseFailed = "lock-release-failed"

	KindAutostartLost = "vm-autostart-lost"
	// KindNeedsFullBackup says that a VM lost its backup checkpoints.
	KindNeedsFullBackup = "vm-needs-full-backup"
	// KindImageTaken says that a file of a running VM was given to root.
	KindImageTaken = "vm-image-taken"

	KindWatchdogTrouble    = "watchdog-trouble"
	KindWatchdogWorks      = "watchdog-works"
	KindReloadBad          = "reload-failed"
	KindCertificateExpires = "certificate-ends"
	KindDataDir            = "data-dir-unwritable"
	KindDataDirLow         = "data-dir-nearly-full"
	KindDataDirOK          = "data-dir-ok"
	KindHardwareFault      = "hardware-fault"
	KindHardwareFaultOver  = "hardware-fault-over"
	KindPathLost           = "path-lost"
	KindPathsOK            = "paths-ok"

	KindLedgerDiffers = "ledger-differs"
	KindImpostor      = "host-impostor"

	KindCapacityLost = "capacity-lost"
	KindCapacityBack = "capacity-back"

	KindNotReady = "failover-not-ready"
	KindReady    = "failover-ready"
)

// catalogue lists every kind that is sent.
func catalogue() []Kind { return slices.Concat(recoveryKinds(), vmKinds(), hostKinds()) }

func recoveryKinds() []Kind {
	return []Kind{
		{"incident-opened", ClassIncident, Critical, true, "{host} has a problem", seeIncident},
		{"verdict-changed", ClassIncident, Info, false, "The state of {host} has changed", seeIncident},
		{
			"host-proved-dead", ClassIncident, Critical, true, "{host} went down",
			"Nothing: Haven restarts its protected VMs on other hosts. " + seeIncident,
		},
		{"incident-closed", ClassIncident, Info, false, "The incident of {host} is closed", ""},
		{KindClusterOutage, ClassIncident, Critical, false, "The whole cluster went down", seeIncident},
		{KindClusterBack, ClassIncident, Info, false, "The cluster has recovered from its outage", ""},
		{"response", ClassIncident, Critical, true, "{host} is stopping its VMs for a restart elsewhere", seeIncident},

		{"fencing", ClassFence, Critical, false, "Haven is fencing {host}", "Nothing yet: its VMs restart once it is confirmed off. " + seeIncident},
		{"fence-blocked", ClassFence, Critical, true, "Fencing of {host} failed", adviceOf(haven.HoldFenceBlocked)},

		{"storage-cut", ClassFence, Critical, false, "Haven is cutting {host} off from shared storage", seeIncident},
		{
			"storage-cut-failed", ClassFence, Critical, true, "Storage fencing of {host} failed",
			"Haven keeps trying. To test the device, run: haven fence test {host}",
		},
		{
			"vms-fenced", ClassFence, Critical, true, "The VMs of {host} are cut off from their disks",
			"Nothing: Haven restarts them on other hosts. " + seeIncident,
		},
		{
			"readmit-failed", ClassFence, Warning, true, "{host} could not be readmitted to shared storage",
			"Haven keeps trying. To see what it waits for, run: haven hosts {host}",
		},
		{"host-readmitted", ClassFence, Info, false, "{host} has access to shared storage again", ""},

		{"awaits-release", ClassFence, Warning, true, "{host} is back, but gets no VMs until you release it", adviceOf(haven.HoldRelease)},
		{"fence-device-mismatch", ClassFence, Critical, true, "A fence device of {host} may belong to another host", adviceOf(haven.HoldIdentity)},

		{
			KindLockReleaseFailed, ClassFence, Warning, true, "The disk locks of {host} could not be released",
			"Its VMs may wait until these locks expire. If you have a lock_release step and {host} is certainly off, run its command by hand. " + seeIncident,
		},

		{"power-on", ClassFence, Info, false, "Haven is powering {host} on again", ""},
		{"power-on-over", ClassFence, Info, false, "{host} is powered on again", ""},
		{"power-on-withheld", ClassFence, Info, true, "{host} stays powered off", seeIncident},
		{
			"power-on-failed", ClassFence, Warning, true, "{host} could not be powered on",
			"Haven retries for some minutes, and for as long as a VM waits for it. To try now, run: haven fence on {host}",
		},
		{"blink", ClassFence, Critical, true, "{host} has failed and must be powered off by hand", adviceOf(haven.HoldFenceBlocked)},

		{"action-required", ClassHold, Critical, true, "Action required", seeStatus},
		{"held", ClassHold, Warning, true, "Failover of {host} paused: {cause}", seeIncident},
		{"brake-holds", ClassHold, Critical, true, "Failover paused: {cause}", seeStatus},
		{"hold-lasts", ClassHold, Critical, true, "{subject} is still on hold: {cause}", seeStatus},
		{KindHoldAlarm, ClassHold, Critical, true, "{subject} is still on hold: {cause}", seeStatus},
		{"hold-over", ClassHold, Info, false, "{subject} is no longer on hold (was: {cause})", ""},
		{"vm-held", ClassHold, Warning, true, "{subject} is on hold: {cause}", seeVM},
		{"disarm-pending", ClassHold, Warning, true, "Recovery is being disarmed", adviceOf(haven.HoldDisarmed)},
		{"disarmed", ClassHold, Warning, true, "Recovery is disarmed", adviceOf(haven.HoldDisarmed)},
	}
}

func vmKinds() []Kind {
	return []Kind{
		{"vm-ordered", ClassVM, Info, false, "{subject} is being restarted on {host}", ""},
		{"vm-started", ClassVM, Info, false, "{subject} is running on {host}", ""},
		{"vm-not-awaited", ClassVM, Info, false, "{subject} starts without waiting for another VM", "To check its start_after, run: haven vm show {vm}"},
		{"vm-failed", ClassVM, Warning, false, "{subject} did not start on {host}", "Haven tries again by itself. " + seeVM},
		{"vm-refused", ClassVM, Warning, false, "{subject} was refused by {host}", "Haven tries another host. " + seeVM},
		{"vm-moves", ClassVM, Info, false, "{subject} is migrating to {host}", ""},
		{"vm-moved", ClassVM, Info, false, "{subject} has moved to {host}", ""},
		{"vm-move-waits", ClassVM, Warning, true, "{subject} cannot leave {host} yet", "To see which host could take it, run: haven vms {vm}"},
		{"vm-move-failed", ClassVM, Warning, false, "{subject} could not migrate from {host}", "It keeps running on its host, or is restarted. " + seeVM},
		{KindNeedsFullBackup, ClassVM, Warning, false, "The next backup of {subject} must be full", "Take a full backup. Incremental backups fail until then."},
		{"vm-released", ClassVM, Warning, false, "{subject} was stopped on {host}", ""},
		{"vm-stopped", ClassVM, Info, false, "{subject} was stopped by its user", ""},
		{"vm-treated", ClassVM, Warning, false, "Remediation of {subject} has started", seeVM},
		{"vm-treatment-over", ClassVM, Info, false, "Remediation of {subject} has ended", ""},
		{"vm-undefined", ClassVM, Info, false, "{subject} was undefined", ""},
		{KindAdmission, ClassVM, Warning, false, "A start on {host} leaves too little room for a failover", "For details, run: haven capacity"},
		{KindUncheckedStart, ClassVM, Warning, false, "A start on {host} was not checked", seeStatus},
		{"vm-unprotected", ClassVM, Info, false, "{subject} is no longer protected", "If it should be protected, run: haven vm show {vm}"},
		{
			"vm-autostart-waits", ClassVM, Warning, true, "The autostart of {subject} is still off",
			"Resolve what it waits for. Until then, after each boot of {host}, run: haven vm start {vm}",
		},
		{
			KindAutostartLost, ClassVM, Warning, false, "The autostart of {subject} stays off",
			"If 'haven vms' shows it on no other host, run on {host}: virsh autostart {vm} && virsh start {vm}",
		},
		{"vm-disk-errors", ClassVM, Critical, true, "Disk requests of VMs on {host} are failing", seeStatus},
		{"vm-disk-errors-over", ClassVM, Info, false, "The disk errors of VMs on {host} have ended", "Check the file systems of those guests."},
		{"vm-storage-low", ClassVM, Warning, true, "The storage of VMs is nearly full", "Free space there or enlarge it."},
		{"vm-storage-low-over", ClassVM, Info, false, "The storage of VMs has enough space again", ""},
		{
			KindImageTaken, ClassVM, Critical, false, "An image was taken from {subject}",
			"Check the guest's log for I/O errors. If it has any, reboot it and check its file systems.",
		},
		{"vm-not-working", ClassVM, Warning, true, "VMs on {host} do not work", seeStatus},
		{"vm-not-working-over", ClassVM, Info, false, "The alarm about VMs on {host} has ended", ""},
		{"vm-network-lost", ClassVM, Critical, true, "VMs on {host} are cut off from their network", checkUplink},
		{"host-network-lost", ClassVM, Warning, true, "A guest network is down on {host}", checkUplink},
		{"host-network-back", ClassVM, Info, false, "The guest networks of {host} work again", ""},
		{"vm-firmware-replaced", ClassVM, Warning, false, "The UEFI and TPM state of {subject} was replaced", seeVM},
		{"vm-ended", ClassVM, Warning, false, "{subject} stopped unexpectedly", seeVM},
		{"runs-twice", ClassVM, Critical, true, "{subject} is running twice", adviceOf(haven.HoldRunsTwice)},
		{
			KindCapacityLost, ClassVM, Warning, true, "Not all VMs could be restarted after a host failure",
			"Try 'haven rebalance', free memory or add a host. For details, run: haven capacity",
		},
		{KindCapacityBack, ClassVM, Info, false, "There is enough capacity for a failover again", ""},
		{
			KindNotReady, ClassVM, Critical, true, "Failover would not work now",
			"Fix this before a host fails. For all problems and their fixes, run: haven status",
		},
		{KindReady, ClassVM, Info, false, "Failover works again", ""},
	}
}

func hostKinds() []Kind {
	return []Kind{
		{
			KindIsolated, ClassHost, Critical, true, "{host} is cut off from the network",
			"Check the network of {host}. For details, run there: haven status",
		},
		{
			KindCutOff, ClassHost, Critical, true, "{host} reaches no other host",
			"Check the other hosts and the network between them and {host}. For details, run there: haven status",
		},
		{KindRejoined, ClassHost, Info, false, "{host} is back on the network", ""},
		{
			KindNoQuorum, ClassHost, Critical, true, "Failover paused: {host} sees no quorum",
			"Bring the missing voters back. To see which they are, run on {host}: haven status",
		},
		{KindQuorum, ClassHost, Info, false, "The quorum alarm of {host} has ended", ""},

		{
			KindStoppingVMs, ClassHost, Critical, false, "{host} is isolated and is stopping its VMs",
			"Check the network of {host}. Haven restarts its VMs on other hosts once they are confirmed stopped.",
		},
		{KindNoLongerStoppingVMs, ClassHost, Info, false, "{host} is no longer stopping its VMs", ""},

		{KindImpostor, ClassHost, Critical, true, "Another machine uses the name {host}", ImpostorAdvice},
		{
			KindLedgerDiffers, ClassHost, Critical, true, "The ledger on {host} differs from the master's",
			"Save the logs and data directories of both, and report a bug. Then stop havend on {host}, remove its data_dir/raft and start it again: it fetches the master's copy.",
		},
		{
			KindReloadBad, ClassHost, Warning, false, "{host} could not reload its configuration",
			"Fix the problem; the previous configuration stays in use. Then run on {host}: systemctl reload havend",
		},
		{
			KindCertificateExpires, ClassHost, Warning, true, "A certificate needs to be renewed",
			"Copy it to {host}.pem beside the CA's key, run 'haven pki renew {host}.pem' there, and copy it back to {host}, which loads it by itself.",
		},
		{
			KindDataDir, ClassHost, Critical, true, "{host} cannot write to its data directory",
			"Free space in data_dir on {host}, or repair its disk; it then takes VMs again. To check, run: haven hosts {host}",
		},
		{
			KindDataDirLow, ClassHost, Warning, true, "The data directory of {host} is nearly full",
			"Free space on the file system of data_dir on {host}. When it is full, the host can neither vote nor take VMs.",
		},
		{KindDataDirOK, ClassHost, Info, false, "The data directory of {host} is OK again", ""},
		{KindHardwareFault, ClassHost, Warning, true, "{host} has a faulty part", "Repair {host}. For its faults and what Haven does about them, run: haven hosts {host}"},
		{KindHardwareFaultOver, ClassHost, Info, false, "A fault of a part of {host} has ended", ""},
		{KindPathLost, ClassHost, Warning, true, "A network path between hosts has failed", "Repair that network. To see which hosts cannot reach each other, run: haven doctor"},
		{KindPathsOK, ClassHost, Info, false, "All network paths between hosts work again", ""},
		{
			KindWatchdogTrouble, ClassHost, Critical, true, "The watchdog of {host} needs attention",
			"The watchdog resets {host} if its heartbeats stop. For details, run there: haven status; journalctl -u havend",
		},
		{KindWatchdogWorks, ClassHost, Info, false, "The watchdog of {host} works again", ""},

		{KindOperator, ClassDecision, Warning, false, "An operator acted", ""},
		{KindRollPaused, ClassDecision, Warning, false, "The roll is paused at {host}", "For what to do next, run: haven roll status"},
		{KindRollDone, ClassDecision, Info, false, "The roll is done", ""},
		{KindClusterStarts, ClassDecision, Info, false, "The cluster is starting its VMs after a shutdown", seeStatus},

		{
			KindDeviceBad, ClassDevice, Warning, true, "A fence device of {host} fails its test",
			"Check the device's address, user name and password before it is needed. For details, run: haven hosts {host}",
		},
		{KindDeviceGood, ClassDevice, Info, false, "A fence device of {host} works again", ""},

		{KindSummary, ClassSummary, Warning, false, "Several events in a short time", seeStatus},
		{KindTest, ClassTest, Info, false, "This is a test notification from {host}", ""},
	}
}

// Catalogue finds kinds by name.
type Catalogue map[string]Kind

// NewCatalogue returns the catalogue of all kinds.
func NewCatalogue() Catalogue {
	c := Catalogue{}
	for _, k := range catalogue() {
		c[k.Name] = k
	}
	return c
}

// Lookup returns the kind with the given name. An unknown name yields a generic warning of
// ClassIncident, so that its events are still delivered.
func (c Catalogue) Lookup(name string) Kind {
	if k, ok := c[name]; ok {
		return k
	}
	return Kind{Name: name, Class: ClassIncident, Severity: Warning, Title: "Haven reports " + name, Advice: seeStatus}
}
