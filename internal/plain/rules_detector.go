package plain

import "slices"

// detectorRules render the detector's reasons, holds and evidence.
func detectorRules() []rule {
	return slices.Concat(verdictRules(), missingRules(), limitRules(), evidenceRules())
}

func verdictRules() []rule {
	return []rule{
		{"its agent lives on the network and its beat moves", "network and storage heartbeats are OK"},
		{"its agent lives on the network; it is not to write beats", "network heartbeat is OK; it has no heartbeat store"},
		{"its agent has come back on the network; its beat has not moved yet", "back on the network; waiting for its storage heartbeat"},
		{"its agent lives on the network and its beat stands still", "network heartbeat is OK, but the storage heartbeat has stopped"},
		{
			"its agent lives on the network and says itself that no beat of it reaches a store",
			"network heartbeat is OK, but it reports that it cannot write to any store",
		},
		{
			"its agent lives on the network; its beat stood still, and now nothing is known of it",
			"network heartbeat is OK; the storage heartbeat had stopped and cannot be read now",
		},
		{"its agent lives on the network; of its beats nothing is known", "network heartbeat is OK; the storage heartbeat cannot be checked"},
		{"no judgement by an observer that cannot trust its own paths: ", "cannot be evaluated, because "},
		{"its agent said that the host is shutting down", "its agent announced a shutdown"},
		{
			"its BMC said off %d times, nothing shows life since, and neighbours got no answer after the first",
			"its BMC reports power off, and nothing answers",
		},
		{"its agent left on purpose (%s)", "its agent was stopped on purpose"},
		{"its agent left on purpose (|uninstalled|)", "its agent was uninstalled"},
		{"^not heard yet", "no heartbeat received yet"},
		{"not silent for long enough to be suspected", "heartbeat is late, but within the limit"},
		{"nothing is known of it here", "this host has no information about it"},
		{"the ledger holds a proof that its last boot is over; no newer one has registered", notRejoined},
		{
			"no network to it; its beat moves and says that it is isolated",
			"no network heartbeat, but its storage heartbeat is OK and reports that it is isolated",
		},
		{
			"no network to it; its beat moves| and says that it sees others",
			"no network heartbeat, but its storage heartbeat is OK and reports that it reaches other hosts",
		},
		{"no network to it; its beat moves", "no network heartbeat, but its storage heartbeat is OK"},
		{"its agent is dead on every path; its helper or network stack lives", "its agent does not respond, but the host is still running"},
		{"its helper says: ", "its helper reports: "},
		{"no network, no beat, but its VMs' disks change", "no network or storage heartbeat, but its VMs still write to disk"},
		{
			"no network, no beat; its VMs' disks changed long after both were gone, and are not known to be idle now",
			"no network or storage heartbeat, but its VMs wrote to disk long after both stopped and may still be running",
		},
		{"it is a witness, and silent: its vote is missing, and nothing else", "this witness does not respond; only its vote is missing"},
		{"its agent is dead on every path; of its helper nothing is known", "its agent does not respond, and its helper cannot be checked"},
		{"silent, no store, and of its disks nothing is known", "no network heartbeat, and no store or disk activity to check"},
		{
			"no network to it; its beat changed at some time while a reader could not read it",
			"no network heartbeat; its storage heartbeat changed while the store was unreadable",
		},
		{"its VMs' disks changed, and are not known to be idle now", "its VMs wrote to disk and may still be running"},
		{"no network to it; of its beat nothing is known", "no network heartbeat, and its storage heartbeat cannot be checked"},
		{"no network to it, and no store works for any reader", "no network heartbeat, and shared storage is down"},
		{"dead on every path, all silent for %t", "no network or storage heartbeat for $1"},
		{
			"dead on every path for %t and %d rounds; power |unknown|: proof missing",
			"no heartbeat for $1. Cannot confirm that it is off: BMC unreachable or not configured",
		},
		{
			"dead on every path for %t and %d rounds; power |off|: proof missing",
			"no heartbeat for $1. Its BMC reports power off, which is not confirmed yet",
		},
		{"dead on every path for %t and %d rounds; power |on", "no heartbeat for $1, but its power is still on"},
		{"dead on every path for %t and %d rounds", "no heartbeat for $1"},
		{"no report and no answer from its agent, silent for %t", "no answer from its agent for $1"},
		{"it was found failed, and nothing shows life since; at this moment: ", "no activity since it failed; now: "},
	}
}

// missingRules render what the detector still waits for.
func missingRules() []rule {
	return []rule{
		{"for a proof by the BMC: ", "to confirm the power-off: "},
		{"^idle disks$", "evidence that its disks are idle"},
		{"helper and network stack silent for %t of %t", "no answer from its helper or kernel for $2 ($1 so far)"},
		{"the helper's silence, by a neighbour's probe and by its beat", "evidence that its helper is down too"},
		{"its next beat, or its beat's stillness for that reader", "another reading of its storage heartbeat"},
		{"its beat's stillness on a store whose reader can vouch for it", "a reliable reading of its storage heartbeat"},
		{"^round %d of %d$", "$2 failed {check|checks} ($1 so far)"},
		{"all paths silent for %t of %t", "no heartbeat for $2 ($1 so far)"},
		{"network silent for %t of %t", "no network heartbeat for $2 ($1 so far)"},
		{"gossip to notice", "confirmation by gossip"},
		{"a boot to recover: it never registered", "a registration (it never joined the cluster)"},
		{"a boot to prove dead: it never registered", "a registration (it never joined the cluster)"},
		{"a failing probe by every neighbour asked", "failed probes from other hosts"},
		{"fresh evidence that every path is dead", "a new check of all heartbeats"},
		{"power off read %d of %d times", "$2 power-off {reading|readings} ($1 so far)"},
		{"a trusted observer", "a master that passes its self-check"},
		{"a neighbour's failing probe after the first off", "a failed probe after the first power-off reading"},
		{"a neighbour's failing probe of the helper after the first off", "a failed probe of its helper after the first power-off reading"},
		{"its beats to be older than %t: %s on %s is not", "no heartbeat on store $3 for $1"},
		{"a reading of its %s on %s", "a reading of its heartbeat on store $2"},
		{"the detector withholds a power command: ", "not powered off yet: "},
		{"^it is not failed", "it has not failed"},
		{"not every path was found dead at this moment; missing: ", "the failure is not confirmed; waiting for "},
	}
}

// limitRules render the detector's holds, and why they ended.
func limitRules() []rule {
	return []rule{
		{
			"it fell from health %d times in %t; %d times within that is too often; released when |it has been healthy for %t",
			"unstable ($1 {dropout|dropouts} in $2): gets no VMs until stable for $4",
		},
		{"it fell from health %d times in %t", "unstable ($1 {dropout|dropouts} in $2)"},
		{"%d of %d hypervisors are bad at once", "$1 of $2 hypervisors failed at once"},
		{"%d of %d hypervisors are bad, and more than may be were until %t ago", "$1 of $2 hypervisors are down, and too many were until $3 ago"},
		{"^at most %d may be$", " (the limit is $1)"},
		{
			"released when |no more than that have been bad for %t, or an operator puts hosts that are known to be down in maintenance",
			". Failover resumes after $1 within the limit; hosts in maintenance do not count",
		},
		{"no store works for any reader (%d of %d say that theirs are dead)", "shared storage is down: $1 of $2 {host|hosts} cannot use any store"},
		{
			"this agent cannot vouch for any store, and no live agent can do it for it (of %d readers, %d say that theirs are dead)",
			"neither this agent nor another can read a store reliably",
		},
		{"one reader must see its own beat and another host's move; released when |one does again", ". Failover resumes when a store works again"},
		{"one reader must see its own beat and another host's move; released when |one does", ". Failover resumes when a store works again"},
		{"nothing is known about this agent's own paths", "this agent has no recent self-check"},
		{"its own word must be no older than %t; released when |it tells of them again", ""},
		{"this agent reaches a majority of the configured hosts: |no", "this agent does not reach a majority of the hosts"},
		{"this agent reaches a majority of the configured hosts: |unknown", "this agent may not reach a majority of the hosts"},
		{
			"it must reach more than half of those that are not proved dead,| %d of %d,| or half of them with most voters; released when |it does",
			" (it needs $1 of $2, or half of them with most of the voters)",
		},
		{"it must reach more than half of those that are not proved dead,| or half of them with most voters; released when |it does", ""},
		{"this agent's own loop is in time: %s", "this agent is overloaded or was paused"},
		{
			"it must be, or it takes its own deafness for the silence of others; released when |it has been in time for a while",
			", so it may have missed heartbeats",
		},
		{
			"the start was %t ago; no action for the first %t, which is another %t; released when |that time is over",
			"the cluster started $1 ago; fencing begins in $3",
		},
		{"the BMC says off, and the host shows signs of life", "the BMC reports power off, but the host is still active"},
		{"released when |either stops, or the BMC is distrusted", ""},
		{"the ledger holds a proof that this boot is over, and it shows signs of life", "it was confirmed down, but is still active"},
		{"released when |it shows none any more, or a newer boot registers", ". Haven waits until it stops or reboots"},
		{"a witness runs no VMs: there is nothing to fence it for; released when |it answers again", "a witness runs no VMs, so it is not fenced"},
		{"the host is in maintenance; released when |that ends", "the host is in maintenance, so it is not fenced"},
		{
			"it writes no beats, and of its disks nothing is known; without a store a host is failed only if its disks are explicitly idle",
			"without a store or disk activity, Haven cannot tell a failure from a network outage",
		},
		{
			"released when |there is evidence of its disks or a proof by its BMC, an operator confirms by name, or fence_without_store is set",
			". If the host is off, confirm that with 'haven fence confirm'",
		},
		{"another holds now, %h", "replaced by another hold: $1"},
		{"the host is now %V: ", "the host is now $1: "},
		{"what held is no longer so; the host is %V: ", "the host is $1: "},
		{"the mass-failure brake is open again", "the number of failed hosts is within the limit again"},
		{"no more hypervisors than may be were bad for long enough", "the number of failed hosts is within the limit again"},
		{"^its time is over", "the start-up grace period is over"},
		{"a reader sees its own beat and another host's again", "shared storage works again"},
		{"this agent cannot trust its own paths any more, so it cannot tell", "this agent fails its self-check, so it cannot check the storage"},
		{"this agent can vouch for its paths again", "this agent passes its self-check again"},
		{"the host is no longer among those judged", "the host is no longer monitored"},
	}
}

// evidenceRules render the details of observations, and a host's view of its own isolation.
func evidenceRules() []rule {
	return []rule{
		{"the same for %t of %t, repeated %d of %d times", tooEarly},
		{"all %d disks idle for %t", "$1 {disk|disks} unchanged for $2"},
		{"disk %* of VM %s changed", "$2 wrote to $1"},
		{"it has no disks that anybody could look at", "it has no disks that other hosts can check"},
		{"it has more disks than are looked at", "it has too many disks to check"},
		{"^not read lately", "not read recently"},
		{"host %s says that it has this VM", "it is on $1"},
		{"it ran there, and by the ledger it is not that host's to run", "it ran there, but is assigned to another host"},
		{"it is not a regular file, and of a device nobody can tell", "activity on a device cannot be checked"},
		{"^host-shutdown$", "the host is shutting down"},
		{"^agent-stopped$", "the agent was stopped"},
		{"^never heard$", "none received"},
		{"^majority %s, loop in time %s", "reaches a majority: $1; runs on time: $2"},
		{"refused, so its network stack lives", "connection refused, so its kernel is running"},
		{"it answers, and does not take this host's password", "it answers, but rejects this host's password"},
		{"stands still, but no other host's beat moves either", "stopped, as have those of all other hosts"},
		{"stands still; others' beats moved for only %t of that time", "stopped, but other hosts' heartbeats were seen for only $1 of that time"},
		{"not seen to move since this reader first read it", "unchanged since it was first read"},
		{"the beats of all other hosts stopped (%d)", "the heartbeats of all other hosts have stopped"},
		{"stood still for %t while other hosts' beats moved", "stopped for $1 while other hosts' heartbeats went on"},

		{"others answer, though no majority", "it reaches some hosts, but not a majority"},
		{"gossip still has others, though no majority", "gossip lists some hosts, but not a majority"},
		{"nobody is seen, not for long; there is nothing else to ask", "it has just lost all other hosts, and has no isolation address"},
		{"nobody is seen", "no other host answers"},
		{"there is no isolation address to ask", "no isolation address is configured"},
		{"isolation addresses cannot be asked", "the isolation addresses cannot be pinged"},
		{"an isolation address cannot be asked", "an isolation address cannot be pinged"},
		{"isolation addresses are being asked", "pinging the isolation addresses"},
		{"asking isolation address %s does not end", "the ping of isolation address $1 hangs"},
	}
}
