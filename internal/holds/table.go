package holds

import "github.com/haven-ha/haven"

const (
	confirm  = "haven fence confirm {host}"
	details  = "For details, run"
	showVM   = "haven vms {vm}"
	showHost = "haven explain {host} --verbose"
)

// table is never modified.
var table = map[string]Row{
	haven.HoldActionNone: {
		Title:  "automatic recovery is turned off",
		Ends:   "the host's return, or a fence device or 'haven fence confirm' confirming that it is off",
		Advice: Advice{details, showHost},
		ForVM:  Advice{Text: "Haven is configured not to restart {vm}. Start it yourself if it should run."},
		Before: Before{"fencing-off", "fencing.action is none or blink, so a hung host is not powered off", "Set fencing.action to off or reboot, with 'haven config set' or in every haven.yaml"},
		Manual: Manual{"Host, VM", "`fencing.action` is `none` or `blink`, the host is a witness or in maintenance, or the VM's priority is `off`.", "If the host is off, confirm it."},
	},
	haven.HoldRelease: {
		Title:  "the host gets no VMs until it is released",
		Ends:   "'haven fence release'",
		Advice: Advice{"{host} gets no VMs until you release it. Find out why it failed, then run", "haven fence release {host}"},
		Manual: Manual{"Host", "It was fenced, and `fencing.release` is `manual`.", "Inspect it, then run `haven fence release`."},
	},
	haven.HoldCapacity: {
		Title: "no host has enough capacity", Vague: true,
		Ends:   "enough free memory on a host",
		Advice: Advice{"Make room on another host, or bring one back. To see what each host lacks, run", "haven vms"},
		Before: Before{"no-capacity", "no other host has room for {detail}", "Try 'haven rebalance', free memory or add a host. For details: haven plan --fail {host}"},
		Manual: Manual{"VM", "No host has enough memory or vCPUs.", "Free some, or bring a host back."},
	},
	haven.HoldPlatform: {
		Title:  "the cloud manager has not recovered the guests",
		Ends:   "a cloud manager that answers and accepts Haven's calls; they are retried",
		Advice: Advice{"Check the cloud manager; Haven keeps trying. " + details, showHost},
		Manual: Manual{"Host", "It is confirmed off, and its [cloud manager](cloud-managers.md#holds) does not answer or has not recovered a guest.", "Repair what the hold names. Haven retries."},
	},
	haven.HoldContradiction: {
		Title:  "the host was reported off but is still active",
		Ends:   "heartbeats that stop, a BMC that reports on, or 'haven host trust-bmc' if the BMC is the right one",
		Advice: Advice{"Assume that {host} is running. Its fence device may belong to another host; check its address with", "haven fence status {host}"},
		Manual: Manual{"Host", "It shows signs of life, although its BMC reports \"off\" or it was confirmed off.", "Assume that it runs. [Check the BMC's address](fencing.md#a-device-belongs-to-another-host)."},
	},
	haven.HoldDump: {
		Title:  "the host is writing a crash dump",
		Ends:   "the host's reboot after its dump, or 'haven fence off'",
		Advice: Advice{"Wait until {host} has written its crash dump and rebooted. To give up the dump, run", "haven fence off {host}"},
		Manual: Manual{"Host", "It reports a [crash dump](kdump.md), and the message is no proof.", "Wait for its reboot, or give up the dump with `haven fence off`."},
	},
	haven.HoldDumpWait: {
		Title:  "waiting for a crash kernel to report",
		Ends:   "the end of fencing.kdump.wait, or a message from the host's crash kernel",
		Advice: Advice{Text: "Nothing yet: fencing goes on when fencing.kdump.wait ends."}, Passes: true,
		Manual: Manual{"Host", "It has failed, and its power-off waits for a [crash kernel](kdump.md) to report.", "Nothing. It ends after `fencing.kdump.wait`."},
	},
	haven.HoldDisarmed: {
		Title:  "recovery is disarmed",
		Ends:   "'haven arm'",
		Advice: Advice{"When the reason for disarming is gone, run", "haven arm"},
		Before: Before{"disarmed", "recovery is disarmed", "Run: haven arm"},
		Manual: Manual{"Cluster", "An operator switched recovery off.", "Run `haven arm`."},
	},
	haven.HoldDiskInUse: {
		Title:  "another VM writes to its disk",
		Ends:   "the other VM stopping, or detaching the disk",
		Advice: Advice{"Stop the other VM, or detach the disk from it. " + details, showVM},
		Manual: Manual{"VM", "It is not started, because [another VM writes to its disk](disk-writers.md).", "Stop the other VM, or detach the disk from it. `haven status` prints the command."},
	},
	haven.HoldLocked: {
		Title:  "the VM's disks are locked",
		Ends:   "the end of the lock; a dead host's lock lasts for the storage's lease, and on NFSv3 until that host boots, unless a lock_release step frees it",
		Advice: Advice{"Wait for the lock to expire. On NFSv3 it lasts until the failed host boots or a lock_release step frees it. " + details, showVM},
		Before: Before{"disks-stay-locked", "its locks would keep {detail} from starting elsewhere", "Mount the storage with NFS 4.1 or later, or set up a lock_release step that passes its test. For details: haven plan --fail {host}"},
		Manual: Manual{"VM", "Its disks are locked, usually [by the dead host](storage-locks.md).", "Wait. `haven doctor` and `haven explain --verbose` say why they were not [released](nfs.md). NFSv3 keeps them until that host boots."},
	},
	haven.HoldFenceBlocked: {
		Title: "fencing failed", Vague: true,
		Ends:   "the host's return, or a fence device or 'haven fence confirm' confirming that it is off",
		Advice: ConfirmOff(),
		Before: Before{"power-loss-needs-operator", "after a power loss that includes the BMC, VMs stay down until an operator runs 'haven fence confirm'", "To recover without an operator, set up storage fencing, fencing.watchdog or a switched PDU. For the best one here: haven doctor"},
		Manual: Manual{"Host", "No device confirmed it off. Haven keeps trying.", "[Check the BMC](fencing.md#test-the-devices). If the host is off, confirm it."},
	},
	haven.HoldFlapping: {
		Title:  "the host is unstable",
		Ends:   "a period without dropouts",
		Advice: Advice{Text: "Check the cables, switch port and load of {host}. Until it is stable, it is the last choice for VMs."},
		Manual: Manual{"Host", "It became unhealthy three times in ten minutes, so it gets only the VMs that no other host can take.", "Check its cables, switch port and load."},
	},
	haven.HoldGeneration: {
		Title:  "not all hosts have reported since the ledger was restored",
		Ends:   "a report from each of these hosts, or 'haven host release'",
		Advice: Advice{"Start the hosts that have not reported. To see which they are, run", "haven hosts"},
		Manual: Manual{"VM", "After a restore, a host has not reported yet.", "Bring it back, confirm it, or run `haven host release`."},
	},
	haven.HoldGuestHung: {
		Title:  "the guest is not responding",
		Ends:   "a reset of the VM",
		Advice: Advice{"To reset it, run on {host}", "virsh reset {vm}"},
		Manual: Manual{"VM", "Its watchdog fired, or its guest agent went silent.", "Check its console. Run `virsh reset`, then `virsh resume` if it is paused."},
	},
	haven.HoldHostShutDown: {
		Title:  "its host was shut down",
		Ends:   "the host's return, or 'haven fence confirm' when it is off",
		Advice: Advice{"Power {host} on or, to start its VMs on other hosts, make sure that it is off and run", confirm},
		Before: Before{"host-silent", "it announced a shutdown, so its VMs wait for its return", "Power {host} on. For details: haven explain {host}"},
		Manual: Manual{"VM", "The VM went down with a host that [shut down cleanly](maintenance.md#shut-down-without-maintenance).", "Power the host on, or make sure that it is off and run `haven fence confirm`."},
	},
	haven.HoldIOError: {
		Title:  "the VM is paused after a disk error",
		Ends:   "storage that works, and 'virsh resume'; or the io_error action of its policy",
		Advice: Advice{"Repair the storage, then run on {host}", "virsh resume {vm}"},
		Manual: Manual{"VM", "It was paused because a disk failed or is full.", "Fix the storage, then run `virsh resume`."},
	},
	haven.HoldMaintenance: {
		Title:  "the host is in maintenance",
		Ends:   "'haven maintenance off', or 'haven fence confirm' when the host is off",
		Advice: Advice{"When the work is done, run", "haven maintenance off {host}"},
		ForVM:  Advice{"When the work on {host} is done, or to restart its VMs on other hosts, run", "haven maintenance off {host}"},
		Before: Before{"maintenance", "in maintenance, so the VMs that are still on the host would not be restarted", "Move them with 'haven maintenance on {host} --migrate', or run: haven maintenance off {host}"},
		Manual: Manual{"Host, VM", "The host is in maintenance.", "Run `haven maintenance off`, or confirm it if it is off."},
	},
	haven.HoldMassFailure: {
		Title:  "too many hosts failed at once",
		Ends:   "fewer failed hosts, or 'haven maintenance on' for those that are known to be down",
		Advice: Advice{"Look for a shared cause: a switch, the storage or the power. To see which hosts, run", "haven hosts"},
		Before: Before{"safety-limit", "one more failed host would reach the mass-failure limit, which stops fencing", "Bring the failed hosts back, or put them in maintenance. To see which they are: haven hosts"},
		Manual: Manual{"Fencing", "Too many hosts are in trouble at once.", "Look for a shared cause: switch, storage or power. Confirm hosts that are off."},
	},
	haven.HoldMaybeElsewhere: {
		Title:  "the VM may be running on another host",
		Ends:   "a report from each of these hosts, or confirmation that it is off",
		Advice: Advice{"Haven waits until a start is safe. If this lasts, repair the host that this names", showVM},
		Before: Before{"host-silent", "not reporting its VMs, so restarts would wait for it", "Start havend on {host}. If it is off: haven fence confirm {host}"},
		Manual: Manual{"VM", "Another host has not confirmed that it does not have the VM. A [host without power](vms.md#a-host-without-power) holds only VMs that it may have.", "Fix that host's agent or libvirtd, or power it off and confirm it."},
	},
	haven.HoldMigrating: {
		Title:  "the outcome of a migration is not known",
		Ends:   "a report from both hosts of the migration",
		Advice: Advice{"Check the hosts at both ends of the migration. " + details, showVM},
		Manual: Manual{"VM", "One end of its migration is silent, or a copy was left behind.", "Bring that host back or confirm it. For a copy, follow the hold's text."},
	},
	haven.HoldRest: {
		Title:  "a migration left a stale paused copy",
		Ends:   "'virsh destroy' of the paused copy; never 'virsh resume'",
		Advice: Advice{"Never resume that copy. To remove it, run on {host}", "virsh destroy {vm}"},
		Manual: Manual{"VM", "A manual migration left a stale paused copy on the old host.", "Run `virsh destroy` on that copy. **Never resume it.**"},
	},
	haven.HoldNeedsOperator: {
		Title:  "Haven cannot go on without an operator",
		Ends:   "an operator; for a VM 'haven vm retry', or a host that joins",
		Advice: Advice{details, showHost},
		ForVM:  Advice{details, showVM},
		Before: Before{"no-store", "without a heartbeat store its VMs' disks must be seen to be idle, which is not possible: {detail}", "Add a store with 'haven store add'"},
		Manual: Manual{"Host, VM", "Host: there is no store, and its disk activity is unknown. VM: it failed or hung too often, left the cluster, or exists only in a restored backup.", "Host: confirm it if it is off. VM: fix the cause, then run `haven vm retry`, or `haven vm unprotect` to drop it."},
	},
	haven.HoldNoDevice: {
		Title:  "the host has no fence device",
		Ends:   "the host's return, or a fence device or 'haven fence confirm' confirming that it is off",
		Advice: ConfirmOff(),
		Before: Before{"no-fence-device", "no fence device is configured", "Configure its BMC under fencing.devices, or enable fencing.watchdog"},
		Manual: Manual{"Host", "It has no fence device.", "If it is off, confirm it."},
	},
	haven.HoldNoHost: {
		Title: "no suitable host", Vague: true,
		Ends:   "a host that may run it and takes VMs",
		Advice: Advice{"Make a host suitable, or bring one back. To see what each host lacks, run", "haven vms"},
		Before: Before{"no-suitable-host", "no other host can start {detail}", "For the reasons: haven plan --fail {host}. To accept that a VM stays down: haven vm set {vm} priority=off"},
		Manual: Manual{"VM", "No host may run it.", "Read the reason for each host in `haven vms`."},
	},
	haven.HoldNoQuorum: {
		Title:  "the cluster has no quorum",
		Advice: Advice{"Bring the missing voters back. For details, run", "haven status"},
		Before: Before{"quorum-at-risk", "its failure would end the quorum: {detail}", "A cluster needs three voters that work; the third may be a witness, or the store of two hosts. Add hosts, or repair what is down"},
		Manual: Manual{"Cluster", "This side of the network has too few voters.", "Repair the network, or [bring voters back](#no-quorum)."},
	},
	haven.HoldNotCovered: {
		Title:  "storage fencing does not cover the VM",
		Ends:   "the host's return, or a fence device, its watchdog or 'haven fence confirm' confirming that it is down",
		Advice: ConfirmOff(),
		Before: Before{"not-covered-by-storage-cut", "a storage cut does not cover {detail}", "Move all their writable disks to covered storage, or extend covers; see docs/storage-fencing.md"},
		Manual: Manual{"VM", "Its host is cut off from its storage, but [that is no proof for this VM](storage-fencing.md#which-vms-restart).", "If the host is off, confirm it."},
	},
	haven.HoldObserver: {
		Title:  "the master cannot trust its own view",
		Ends:   "a master that reaches a majority, can use a store and is not overloaded",
		Advice: Advice{"Check the master's network, load and storage. To test them, run", "haven doctor"},
		Before: Before{"safety-limit", "without it, {detail}, so no failure would be confirmed", "Bring the missing hosts back. For their state: haven hosts"},
		Manual: Manual{"Cluster", "The master reaches no majority of hosts, is overloaded, or cannot verify a store.", "Check the master's network, load and stores."},
	},
	haven.HoldOrderUnknown: {
		Title:  "the outcome of a start is not known",
		Ends:   "a report from the target host, or confirmation that it is off",
		Advice: Advice{"Check the host that was to start it. " + details, showVM},
		Manual: Manual{"VM", "The host that was told to start it has not reported the result.", "Bring that host back, free space in its `data_dir`, or confirm it. After a lost data directory or a restore, check that the VM runs nowhere, then start it on that host by hand or reboot that host."},
	},
	haven.HoldOutdated: {
		Title:  "the VM may have newer disks than Haven knows",
		Ends:   "the newer definition from its last host, or 'haven vm retry' with --definition-from or --accept-old-disks",
		Advice: Advice{"Bring its last host back, or give Haven the right definition. " + details, showVM},
		Manual: Manual{"VM", "It has, or seems to have, newer disks than Haven recorded.", "Boot its last host, or [repair it](changed-disks.md#repair-a-waiting-vm)."},
	},
	haven.HoldStoppedRunning: {
		Title:  "the VM is not confirmed stopped",
		Ends:   "its host's report that the VM has stopped, or confirmation that the host is off",
		Advice: Advice{"Repair the storage or libvirt on {host}, or power it off. " + details, showVM},
		Manual: Manual{"VM", "It was stopped, but its process or a write may still be active.", "Fix the storage, or power the host off and confirm it."},
	},
	haven.HoldCap: {
		Title: "the power-off limit is reached", Vague: true,
		Ends:   "the end of the fencing.limit window, or 'haven fence confirm' if the host is off",
		Advice: Advice{"Wait until fencing.limit allows the next one. If {host} is off, run", confirm},
		Before: Before{"power-down-limit", "the power-off limit is reached", "Wait for the window of fencing.limit to pass, raise the limit, or run: haven fence cap reset"},
		Manual: Manual{"Host", "`fencing.limit` is reached.", "Find out why so many hosts failed. Then run `haven fence cap reset`, or confirm the host if it is off."},
	},
	haven.HoldRunsTwice: {
		Title:  "the VM is running twice",
		Ends:   "an operator who stops the wrong copy",
		Advice: Advice{"Stop the wrong copy now, then check the VM's file systems. On the host with that copy, run", "virsh destroy {vm}"},
		Manual: Manual{"VM", "It runs on two hosts, or [another VM writes to its disk](disk-writers.md). Haven never kills either copy.", "**Run `virsh destroy` on the wrong one now.** Then check its file systems."},
	},
	haven.HoldStartAfter: {
		Title:  "waiting for other VMs to start",
		Ends:   "these VMs becoming ready, or their timeout",
		Advice: Advice{Text: "Nothing yet: Haven starts the VMs in the order that their policies ask for."}, Passes: true,
		Manual: Manual{"VM", "Its policy makes it wait for other VMs.", "Wait; there is a timeout."},
	},
	haven.HoldStartFailed: {
		Title:  "the VM did not start",
		Ends:   "a start that succeeds; it is tried again by itself, and at once with 'haven vm retry'",
		Advice: Advice{"Haven tries again by itself. Fix the error that 'haven vms' shows; to try at once, run", "haven vm retry {vm}"},
		Manual: Manual{"VM", "Its last start failed. Haven [retries](reference/placement.md#failed-starts).", "Fix the error shown in `haven vms`. `haven vm retry` retries at once."},
	},
	haven.HoldGrace: {
		Title:  "the cluster has just started",
		Ends:   "the end of the start-up grace period",
		Advice: Advice{Text: "Nothing yet: fencing begins when the start-up grace period ends."}, Passes: true,
		Before: Before{"starting", "the start-up grace period is not over", ""},
		Manual: Manual{"Fencing", "The cluster has just started, and hosts may still be booting.", "Boot them, or wait: `haven status` says how long."},
	},
	haven.HoldStorageCut: {
		Title:  "the host is cut off from shared storage",
		Ends:   "the host's return: Haven stops its stale copies and restores its access",
		Advice: Advice{"Bring the host back; Haven then restores its access. " + details, showHost},
		Manual: Manual{"Host", "It is cut off from its storage, or may run stale copies of VMs.", "Bring it back; Haven [readmits it](storage-fencing.md#when-the-host-returns)."},
	},
	haven.HoldStorageOutage: {
		Title:  "shared storage is down",
		Ends:   "shared storage that works again",
		Advice: Advice{"Leave the hosts on, and repair the storage server or its network. Failover resumes by itself. To test the stores, run", "haven doctor"},
		Before: Before{"no-store", "shared storage is down for the remaining hosts", "Bring the heartbeat store back. To test it: haven doctor"},
		Manual: Manual{"Fencing", "No host can use any store.", "Fix the storage."},
	},
	haven.HoldPaused: {
		Title:  "the VM is paused unexpectedly",
		Ends:   "'virsh resume', or 'virsh destroy' and 'virsh start'",
		Advice: Advice{details, showVM},
		Manual: Manual{"VM", "It is paused after a guest crash, a QEMU error or an interrupted job or migration.", "Inspect it. Run `virsh resume`, or `virsh destroy` and `virsh start`."},
	},
	haven.HoldIdentity: {
		Title:  "a fence device may belong to another host",
		Ends:   "a device whose identity matches, 'haven host trust-bmc', or 'haven fence confirm' if the host is off",
		Advice: Advice{"Check the device's address; 'haven fence blink {host}' shows which machine it controls. If it is the right one, run", "haven host trust-bmc {host}"},
		Before: Before{"fence-device-untrusted", "a fence device seems to belong to another host", "Check the device's address. If it is right, run: haven host trust-bmc {host}"},
		Manual: Manual{"Host", "Its fence device may belong to another host.", "[Identify the device](fencing.md#a-device-belongs-to-another-host)."},
	},
}
