package plain

import "slices"

// vmRules render the holds, placement and history of VMs.
func vmRules() []rule {
	return slices.Concat(restartRules(), placementRules(), migrationRules(), troubleRules())
}

func restartRules() []rule {
	const confirm = ". If its host is off, confirm that with 'haven fence confirm'"
	return []rule{
		{"no word that it is not there from [%l]", "waiting for $1 to confirm that the VM is not running there"},
		{"no word that it is not there from [%l]| and %d more", "waiting for $2 more {host|hosts} besides $1 to confirm that the VM is not running there"},
		{"no report has come yet from [%l]", "no report has come yet from $1"},
		{"cannot tell which VMs it has", "cannot list its VMs"},
		{"if the host is off, say so: haven fence confirm %s", ". If $1 is off, run: haven fence confirm $1"},
		{
			"shut down, and no device proves that it is off; if it is, say so, and its own VMs start elsewhere too: haven fence confirm %s",
			"shut down, but is not confirmed off. If it is off, run this, which also restarts its own VMs elsewhere: haven fence confirm $1",
		},
		{"shows no sign of life, but the start waits for it because", "does not respond, but the start waits for it because"},
		{"no sign of life, and no record of the VM there", "no response, and no record of the VM there"},
		{
			"a beat of %s was read late, and may be younger than the proof of its death; it goes on when that beat stands still",
			"a heartbeat of $1 arrived after it was confirmed down; the restart waits until its heartbeats have stopped",
		},
		{
			"its process is gone from its host, but store %s hangs there: a write of it may still be under way; it goes on when the store answers again",
			"it has stopped, but store $1 hangs on its host, so a write may still be pending; the restart waits for that store",
		},
		{"it was to be stopped on its host, and is not proved gone: ", "it is not confirmed stopped on its host: "},
		{"it is asked again; when the host is off, say so: haven fence confirm", "Haven keeps trying" + confirm},
		{"when the host is off, say so: haven fence confirm", confirm},
		{"goes to %s", "is being restarted on $1"},
		{"^order %s is at %s, ", "its start was ordered on $2, "},
		{
			"whose agent lost its data directory since; a start of the VM there by hand, or a reboot of the host, ends this",
			"whose agent has since lost its data directory. Start the VM there by hand, or reboot that host",
		},
		{
			"which does not answer; it stays there until the host answers or is proved dead",
			"which does not answer. Haven waits until that host answers or is confirmed down",
		},
		{"which answers, but has not taken it", "which has not accepted the order"},
		{
			"which has not learnt what became of a start from before the ledger was restored; a reboot of the host ends this, or, when the VM runs nowhere, a start there by hand",
			"which does not know the outcome of a start from before the ledger was restored. Reboot that host or, if the VM runs nowhere, start it there by hand",
		},
		{"which does not know what became of it", "which does not know the outcome"},
		{"%d starts failed", "$1 {start|starts} failed"},
		{"it ended by itself %d times, and |0| starts failed", "it stopped unexpectedly $1 {time|times}"},
		{"it ended by itself %d times", "it stopped unexpectedly $1 {time|times}"},
		{
			"it ended by itself again (%*), and is started %t after that; at once with 'haven vm retry %r'",
			"it stopped unexpectedly again ($1), and restarts after $2. To start it now, run: haven vm retry $3",
		},
		{"ended by itself", "stopped unexpectedly"},
		{
			"it is tried again when a host joins, or now with 'haven vm retry %r'",
			". Haven tries again when a host joins. To try now, run: haven vm retry $1",
		},
		{"starts it from the ledger's definition", "starts it from the recorded definition"},
		{"another process holds a lock on its disks, says %s: ", "its disks are locked by another process, according to $1: "},
		{"^stopped in trouble: ", "stopped by remediation: "},
		{"say which by its UUID", "use its UUID"},
	}
}

func placementRules() []rule {
	return []rule{
		{"%d MiB free, %d VMs, %d starting", "$1 MiB free, $2 {VM|VMs} running, $3 starting"},
		{"a VM that it is kept apart from is there, group", "runs another VM of anti-affinity group"},
		{"the VMs that it is kept together with are elsewhere, group", "does not run the other VMs of affinity group"},
		{"%d vCPUs on %d CPUs, %d needed, %s for each are allowed", "$1 {vCPU|vCPUs} on $2 {CPU|CPUs}, $3 more needed, limit $4 per CPU"},
		{"%d starts in flight", "$1 {start|starts} in progress"},
		{"no host is there", "no host is available"},
		{"and %d more hosts", "and $1 more {host|hosts}"},
		{"is not there$", "is missing"},
		{"it waits for a start on %s to end: that is where it belongs", "it waits for its turn to start on $1"},
		{"it is to leave that host", "the VM is leaving that host"},
		{"^it is |storage-lost", "it is cut off from its storage"},
		{"^it is |agent-down", "its agent is down"},
		{"^it is |suspect$", "it is not responding"},
		{"^it is |shutdown$", "it is shutting down"},
		{"and is not released: haven fence release %s", "and gets no VMs until you run: haven fence release $1 --reason WHY"},
		{"it is quarantined: ", "it is "},
		{"its VM manager does not run", "libvirt is not running there"},
		{"its VM manager does not answer in full", "libvirt does not answer completely there"},
		{"which it is kept together with", "which is in its affinity group"},
		{"it may run on [%l] only", "it may run only on $1"},
		{"the policy in its definition counts for nothing", "the policy in its definition is ignored"},
		{"never took part in the cluster", "never joined the cluster"},
		{"between them the rule does not count", "the rule is ignored between them"},
	}
}

func migrationRules() []rule {
	return []rule{
		{"moves from %s to %s", "is migrating from $1 to $2"},
		{"did not move to", "could not migrate to"},
		{"is to leave %s and does not: ", "cannot leave $1 yet: "},
		{"runs on %s now", "is now running on $1"},
		{"is on its way from", "is migrating from"},
		{"and %s does not say how that stands", "and $1 does not report the progress"},
		{
			"it was on its way from %s to %s, and not both have said who has it",
			"it was migrating from $1 to $2, and one of them has not reported the outcome",
		},
		{"it was on the move; no word from [%l]", "it was migrating; no report from $1"},
		{
			"its host died while it moved to %s, which does not say whether it has it",
			"its host failed during its migration to $1, which has not reported whether it arrived",
		},
		{"it is not wanted any more", "the migration is no longer requested"},
		{"neither end has it any more", "it is on neither host"},
		{"it is where it was", "it is still on its host"},
		{"it is tried again and again", "Haven keeps trying"},
		{
			"^paused: |a VM that arrives is let run, and this one is paused; virsh resume or virsh shutdown ends that",
			"it is paused, and a migration would resume it. Resume it or shut it down first",
		},
		{"^going down|: |its guest was asked to shut down", "its guest was asked to shut down"},
		{"^treated|: %s for %h is under way", "remediation ($1) is in progress, because $2"},
		{
			"has a copy of it, paused, which a migration left; 'virsh destroy' there has it started anew, 'virsh resume' has the copy go on: only when it had arrived whole",
			"has a paused copy, left by a migration. Run 'virsh destroy' there to have the VM restarted, or 'virsh resume' only if the migration had completed",
		},
		{
			"its migration broke off half-way, and each end has a part of its memory: end neither; virsh migrate --postcopy-resume goes on with it",
			"its post-copy migration was interrupted, and each host has part of its memory. Stop neither copy; continue with 'virsh migrate --postcopy-resume'",
		},
		{
			"its migration broke off and left it paused; when no other host has a copy of it: virsh resume %r",
			"its migration was interrupted and left it paused. If no other host has a copy, run: virsh resume $1",
		},
		{"it went on on another host, and is not seen there any more", "it continued on another host, and is no longer seen there"},
		{
			"what %s has, paused, |is an old rest of its migration: virsh destroy it there, and never resume it",
			"the paused copy on $1 is stale. Remove it with 'virsh destroy'; never resume it",
		},
		{"Destroy it and start it anew", "Destroy it and start it again"},
		{"its migration is over, and both ends have something of it", "its migration has ended, but both hosts have a copy"},
		{
			"it is transient: a migration would define it for good, a shutdown would leave nothing of it",
			"it is transient: a migration would make it persistent, and a shutdown would remove it",
		},
		{"not all hosts have a version that takes such VMs along", "not all hosts have a version that migrates unprotected VMs"},
		{"its host died; it is not protected, and nobody starts it", "its host failed; it is not protected, so it is not restarted"},
		{"seen running on [%l]; stop the wrong one by hand", "running on $1 at the same time. Stop the wrong copy by hand"},
	}
}

func troubleRules() []rule {
	return []rule{
		{"when the storage is back: virsh resume %r", ". When the storage is back, run: virsh resume $1"},
		{
			"its watchdog fired, and paused it; virsh reset and virsh resume let it go on",
			"its watchdog fired and paused it. Run 'virsh reset', then 'virsh resume'",
		},
		{"QEMU stopped it by itself, after an error that its log on the host may tell", "QEMU paused it after an error; see its log on the host"},
		{"look at it, then: virsh resume, or virsh destroy and virsh start", ". Check it, then run 'virsh resume', or 'virsh destroy' and 'virsh start'"},
		{
			"it runs, but its guest agent does not answer any more, and it uses neither its disks nor its networks; virsh reset lets it go on",
			"its guest agent does not answer, and it has no disk or network activity. To reset it, run 'virsh reset'",
		},
		{"^%h, again: it was treated %d times within the hour", "$1 again, after $2 {remediation|remediations} within an hour"},
		{"^%s, as its policy says: %h", "remediation started ($1), because $2"},
		{"^%s for %h |done", "remediation ($1) succeeded"},
		{"^%s for %h |failed", "remediation ($1) failed"},
		{"as its policy says", "as its policy requires"},
		{"^it goes on$", "it is running again"},
		{"was stopped by a response on its host", "was stopped by its host"},
		{"the isolated host's beat says that it stopped it", "its isolated host reports that it stopped the VM"},
		{"and nobody chose it", "and the VM has not opted in"},
		{"is not protected any more: %* said so", "is no longer protected, at the request of $1"},
		{"is not protected any more", "is no longer protected"},
	}
}
