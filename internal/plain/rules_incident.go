package plain

import "slices"

// incidentRules render the time line, holds and outcome of an incident.
func incidentRules() []rule { return slices.Concat(timelineRules(), hostHoldRules(), storageRules()) }

func timelineRules() []rule {
	return []rule{
		{"^%V after %t of suspicion: ", "it is $1: "},
		{"^now %V: ", "it is now $1: "},
		{"^confirmed: ", "failure detected: "},
		{"^held, %H", "recovery paused. $1"},
		{"^%H", "$1"},
		{"no longer held, %h|: after %t", "hold ended after $2 (was: $1)"},
		{"no longer held, %h", "hold ended (was: $1)"},
		{"power-off decided", "fencing started"},
		{"power-off over", "fencing ended"},
		{"^proved dead: ", "confirmed down: "},
		{"^proved off: ", "confirmed off: "},
		{"^proved: boot %b is over: ", "confirmed rebooted: "},
		{"it runs in boot %b, says its helper; its agent does not register", "its helper reports a new boot, but its agent has not joined"},
		{"look at havend there", "check havend on it"},
		{"^boot %b registered", "it rebooted and rejoined"},
		{"host came back with a new boot: the old one is over", "it rebooted and rejoined"},
		{"another proof came first", "it was confirmed down in another way"},
		{"it had VMs without its agent, and is off", "it ran VMs without its agent, and is now off"},
		{"it shut down, and its BMC says that it is off", "it shut down, and its BMC reports power off"},
		{
			"it shut down with %d VMs that were to be started elsewhere, and its BMC says that it is off",
			"it shut down with $1 {VM|VMs} to restart elsewhere, and its BMC reports power off",
		},
		{
			"it shut down with %d VMs that were to be started elsewhere, and its BMC proved it off at",
			"it shut down with $1 {VM|VMs} to restart elsewhere, and its BMC reported power off at",
		},
		{"%d VMs want a host", "$1 {VM needs|VMs need} a new host"},
		{"%d VMs are being started", "$1 {VM is|VMs are} being started"},
		{"^closed: ", "incident closed: "},
		{"^host is healthy again", "it is healthy again"},
		{
			"host is healthy again and has no stale copies; %d VMs were fenced on it",
			"it is healthy again and has no stale copies; $1 {VM was|VMs were} fenced on it",
		},
		{"fencing was given up", "fencing was cancelled"},
		{"all %d VMs run again", "$1 {VM|VMs} restarted"},
		{
			"%d of %d VMs run again; the others were lost once more, given up by their users, may run outside the cluster, or are not to be started",
			"$1 of $2 {VM|VMs} restarted; the rest failed again, were stopped, may run outside the cluster or are set not to restart",
		},

		{"power-on decided: it is proved off, and its VMs are handed over", "powering it on again: it is confirmed off and its VMs are reassigned"},
		{"it is proved off and its VMs are handed over: it is switched on again", "it is being powered on again; its VMs are reassigned"},
		{"its power is on|: %s: |on$", "its power is on"},
		{"power-on over|: %s: |on$", "powered on"},
		{"^cut off through", "it is cut off from storage through"},
		{"power-on over", "powered on"},
		{"it was not switched on", "it could not be powered on"},
		{"its VMs are handed over; 'haven fence on %s' tries again", ". Its VMs are reassigned. To try again, run: haven fence on $1 --reason WHY"},
		{"'haven fence on %s' switches it on", ". To power it on, run: haven fence on $1 --reason WHY"},
		{"it is tried again in %t", "next attempt in $1"},
		{"it reached its own limit", "it reached its own limit on power-offs"},

		{
			"response to isolation: its beat says that it stops its VMs, so that they may be started elsewhere",
			"it is isolated and is stopping its VMs, so that they can restart elsewhere",
		},
		{
			"response to lost storage after %t: its %d VMs are stopped there, to be started elsewhere",
			"it lost its storage $1 ago: stopping $2 {VM|VMs} for a restart elsewhere",
		},
		{"its agent does not report: nobody can stop its VMs and prove them gone", "its agent does not report, so its VMs cannot be stopped"},
	}
}

func hostHoldRules() []rule {
	return []rule{
		{"it is a witness: it runs no VMs, and nothing is won by powering it off", "a witness runs no VMs, so it is not fenced"},
		{
			"fencing.action is blink for this host: its identify light is made to blink, and nothing else",
			"fencing.action is blink for this host, so Haven only blinks its identify light",
		},
		{"^of this host, ", "for this host, "},
		{"it goes on by itself when the limit allows", "fencing resumes when the limit allows"},
		{"to give up the dump, run: haven fence off %s", ". To give up the dump, run: haven fence off $1 --reason WHY"},
		{"but the message is no proof", "but the message cannot be verified"},
		{
			"it is back after it was fenced in incident %s (%s); it is given no VMs until 'haven fence release %s'",
			"it is back after fencing (incident $1), and gets no VMs until you run: haven fence release $3 --reason WHY",
		},
		{
			"nothing is powered off on a guess: 'haven host trust-bmc %s' when the device is its own, 'haven fence confirm %s' when the host is off",
			". Haven will not fence $1. If the device is the right one, run: haven host trust-bmc $1",
		},
		{"its fence device is distrusted", "its fence device is not trusted"},
		{"disarmed recovery| (%r)", "disarmed recovery ($1)"},
		{"'haven arm' ends it", ". To resume failover, run: haven arm"},
		{"^pending: ", "still in progress: "},
		{
			"what was under way is finished: nothing is fenced or started until 'haven arm'",
			"recovery is now fully disarmed: Haven fences and restarts nothing",
		},
		{
			"after the restore of the ledger no word yet from [%l]; 'haven host release' lets one go",
			"no report from $1 since the ledger was restored. To stop waiting for a host, run: haven host release HOST",
		},
		{
			"host is in maintenance by %* (%r); 'haven maintenance off %s' or 'haven fence confirm %s' releases its VMs",
			"$1 put $3 into maintenance ($2). To restart its VMs elsewhere, run: haven maintenance off $3",
		},
		{
			"host is in maintenance by %*; 'haven maintenance off %s' or 'haven fence confirm %s' releases its VMs",
			"$1 put $2 into maintenance. To restart its VMs elsewhere, run: haven maintenance off $2",
		},
		{"shows signs of life and may run its guests", "is still active and may be running its guests"},
		{"proved dead", "confirmed down"},
		{"proved off", "confirmed off"},
	}
}

// storageRules render storage fencing, and recovery by a cloud manager.
func storageRules() []rule {
	return []rule{
		{"storage cut decided, through", "storage fencing started through"},
		{
			"%d VMs are cut off from all their disks, and restart elsewhere",
			"$1 {VM is cut off from its disks and restarts|VMs are cut off from their disks and restart} elsewhere",
		},
		{"it may still run stale copies of %d VMs", "it may still run $1 stale VM {copy|copies}"},
		{"its stale copies of %d VMs are stopped", "$1 stale VM {copy was|copies were} stopped"},
		{"%d VMs can no longer write on", "$1 {VM|VMs} can no longer write on"},
		{"%d stale copies are gone", "$1 stale VM {copy is|copies are} gone"},
		{"the cut through", "storage fencing through"},
		{"the cut of %s through", "storage fencing of $1 through"},
		{"so a storage cut would not stop it", "so storage fencing would not stop it"},
		{"the host cannot tell which VMs it has", "the host cannot list its VMs"},
		{"takeover over: ", "recovery by the cloud manager ended: "},
		{"recovered %d of %d guests", "recovered $1 of $2 {guest|guests}"},
		{"%d guests are beyond the limit; recover them by hand", "$1 {guest is|guests are} beyond the limit and must be recovered by hand"},
		{"has %s as down", "has marked $1 down"},
		{"does not have the host as down yet", "has not marked the host down yet"},
		{"is down after %d restarts", "is down after $1 {restart|restarts}"},
		{"it does not run after %d restarts", "it is still down after $1 {restart|restarts}"},
	}
}
