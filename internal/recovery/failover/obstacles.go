package failover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery"
)

// describe turns a predicted obstacle into a finding.
func describe(o recovery.Obstacle) finding {
	x := holdFinding(o.Host, o.Hold)
	switch o.Fault {
	case recovery.FaultUsual:
		x.advisesConfirm = o.Hold.Reason == haven.HoldMaybeElsewhere
		if o.Pending && o.Hold.Reason == haven.HoldStorageOutage {
			x.detail = "the other hosts have not read their heartbeats back from a store yet"
		}
	case recovery.FaultUnreliable:
		return blocking(client.CauseUnreliable, o.Host, o.Hold.Detail+", so a failover may be late or fail",
			"Check the network and storage connections of {host} and of the master. For details: haven hosts {host}").asOpenOutcome()
	case recovery.FaultJoining:
		x.detail, x.fix = "it is joining, and has not caught up with the ledger yet", ""
	case recovery.FaultProofMayBeLate:
		x.detail = "too few hosts would be left on the heartbeat store, so the failure is confirmed only if the BMC reports it within seconds"
	case recovery.FaultDevice:
		x = deviceFinding(o.Host, o.Device)
	case recovery.FaultRouter:
		x = routerFinding(o.Host, o.Hold.Detail)
	case recovery.FaultRouterUnknown:
		x = blocking(client.CauseRouterVM, o.Host, "no other host knows its next hop to fence device "+o.Device.Name+" yet, which may be a VM on this host",
			"If this lasts, check that the device's program really contacts the address in its settings")
	case recovery.FaultServer:
		x = serverFinding(o.Host, o.Hold.Detail)
	case recovery.FaultLibvirt:
		x = blocking(client.CauseLibvirtDown, o.Host, "libvirt cannot list the VMs, so restarts would wait: "+o.Hold.Detail, fixLibvirt)
	case recovery.FaultAgentStopped:
		x = blocking(client.CauseHostSilent, o.Host, "its agent is stopped, so it would not be fenced if it hung", "On {host}: systemctl start havend")
		x.agentStopped = true
	case recovery.FaultShuttingDown:
		return blocking(client.CauseHostSilent, o.Host, "it announced a shutdown, so its VMs may wait for its return if it fails now",
			"Wait for the shutdown to end. For details: haven explain {host}").asOpenOutcome()
	case recovery.FaultDisksActive:
		x = blocking(client.CauseHostSilent, o.Host, "its agent does not report, so its VMs' disks must be seen to be idle, which is not possible: "+o.Hold.Detail,
			"Check the network of {host}, and there: systemctl status havend")
	case recovery.FaultDisksChanged:
		return blocking(client.CauseHostSilent, o.Host,
			"the disks of "+o.Hold.Detail+" changed while the agent did not report, so it restarts only if Haven finds the new ones",
			"Check the network of {host}, and there: systemctl status havend").asOpenOutcome()
	case recovery.FaultBlockCopy:
		return blocking(client.CauseBlockCopy, o.Host,
			o.Hold.Detail+" has a block copy running, so it restarts only if Haven can tell which image is current",
			"Pivot or abort the copy on {host} with 'virsh blockjob'").asOpenOutcome()
	case recovery.FaultDataDiskFull:
		x = blocking(client.CauseDataDiskFull, o.Host, "its data disk is full, so its agent would exit if the master failed, and restarts would wait for it",
			"Free space in data_dir on {host}")
	case recovery.FaultLoneReader:
		x = blocking(client.CauseNoStore, o.Host, "its failure would leave too few hosts on the heartbeat store to confirm the failure",
			"Bring back the other hosts, or their access to the store. To see which they are: haven hosts")
		x.tooFewHosts = true
	case recovery.FaultWatchdogStore:
		x = blocking(client.CauseNoStore, o.Host, "its watchdog would prove nothing, because no other host can use store "+o.Hold.Detail,
			"On another host: haven store check "+plain.ShellQuote(o.Hold.Detail))
	case recovery.FaultLeaseStore:
		x = blocking(client.CauseNoStore, o.Host, "its storage lease would prove nothing, because no other host can use store "+o.Hold.Detail,
			"On another host: haven store check "+plain.ShellQuote(o.Hold.Detail))
	case recovery.FaultLeaseFallsShort:
		x = blocking(client.CauseNoLease, o.Host, "its storage lease would prove nothing, because "+o.Hold.Detail, fixLease)
	case recovery.FaultLeaseAwaited:
		x = blocking(client.CauseStarting, o.Host, "no storage lease is declared yet", "")
	}
	switch {
	case x.cause != client.CausePowerLoss && x.cause != client.CauseNoFenceDevice:
	case o.LeaseStandby != "" && x.cause == client.CauseNoFenceDevice:
		x.detail, x.fix = "its storage lease is on standby because "+o.LeaseStandby, "The lease begins again when that changes"
	case o.LeaseStandby != "":
		x.fix = "The storage lease is on standby because " + o.LeaseStandby + ", and begins again when that changes"
	case o.WatchdogStandby != "":
		x.fix = "The watchdog is on standby because " + o.WatchdogStandby + ", and is armed again when that changes"
	}
	if o.Pending {
		x.level = client.LevelPending
	}
	return x
}

// holdFinding returns the finding for a hold that the failure of host would lead to. If host is empty, the hold is
// already in force for the whole cluster.
func holdFinding(host haven.HostID, hold haven.Hold) finding {
	row := holds.Of(hold.Reason).Predicted
	cause := cmp.Or(client.Cause(row.Cause), client.CauseSafetyLimit)
	if row.Problem == "" || (host == "" && cause == client.CauseSafetyLimit) {
		return blocking(cause, host, "recovery is paused: "+plain.HoldTitle(hold.Reason)+" ("+hold.Detail+")",
			strings.TrimSuffix(plain.HoldAdvice(hold.Reason, "", "").String(), "."))
	}
	return blocking(cause, host, strings.ReplaceAll(row.Problem, "{detail}", hold.Detail), row.Fix)
}

func routerFinding(host haven.HostID, routers string) finding {
	return blocking(client.CauseRouterVM, host, routers+", and would go down with it",
		"Give each host an address in that network, or move that VM's job to a machine outside the cluster")
}

func serverFinding(host haven.HostID, serves string) finding {
	return blocking(client.CauseStorageServer, host, serves+", so that storage goes down with it",
		"Move that storage to a server outside the cluster (docs/recipes/nfs.md)")
}

func deviceFinding(host haven.HostID, d recovery.Device) finding {
	name := "fence device " + d.Name
	switch {
	case d.NewPin != "":
		x := blocking(client.CauseFenceDevice, host, name+" has a new public key", fencing.NewKeyAdvice(d.Name, d.NewPin, false))
		x.fixInFiles = fencing.NewKeyAdvice(d.Name, d.NewPin, true)
		return x
	case d.RefusedOn != "":
		return blocking(client.CauseFenceDevice, host, fmt.Sprintf("%s %s when %s tests it", name, failureText(d.Failure), d.RefusedOn),
			fmt.Sprintf("Check the credentials on %s, then run there: systemctl reload havend", d.RefusedOn))
	case d.Failure != fencing.FailureNone:
		x := blocking(client.CauseFenceDevice, host, name+" "+failureText(d.Failure), cmp.Or(d.Failure.Advice(), "Check its settings")+". Then: haven fence test {host}")
		if d.Failure == fencing.FailureAuth {
			x.fixInFiles = "Check the device's user name in haven.yaml, correct its password file on every host, and reload havend. Then: haven fence test {host}"
		}
		return x
	case !d.Tested:
		return blocking(client.CauseFenceUntested, host, name+" was not tested yet", "If this lasts: haven fence test {host}")
	}
	return blocking(client.CauseFenceUntrusted, host, name+" is not trusted: "+d.Why, "For details: haven hosts {host}")
}

func failureText(f fencing.Failure) string {
	return cmp.Or(map[fencing.Failure]string{
		fencing.FailureAuth:        "refuses the user name or password",
		fencing.FailurePrivilege:   "does not let the account switch power",
		fencing.FailureUnreachable: "is unreachable from the other hosts",
		fencing.FailureIdentity:    "seems to belong to another host",
	}[f], fmt.Sprintf("fails its test (%s)", f))
}

// predictedFindings returns what would keep a host's VMs down after a hang, and after a loss of mains power. The
// warnings include faults in one way of confirming the host off while another way still works.
func predictedFindings(h *Host) (hang, mains, warnings []finding) {
	for _, o := range h.Hang.Obstacles {
		x := describe(o)
		if x.cause == client.CauseMaintenance && h.Draining {
			x.fix = "Wait until they have moved. For their progress: haven hosts {host}"
		}
		hang = append(hang, x)
	}
	for _, o := range h.MainsLoss.Obstacles {
		if x := describe(o); x.cause != client.CausePowerLoss {
			mains = append(mains, x)
		}
	}
	hang, mains = append(hang, lockedAfterCut(h, &h.Hang)...), append(mains, lockedAfterCut(h, &h.MainsLoss)...)
	if h.Routers != "" {
		warnings = append(warnings, routerFinding(h.ID, h.Routers).withLevel(client.LevelWarning))
	}
	for _, o := range h.Hang.HarmlessObstacles {
		cutReplacesDevice := o.Hold.Reason == haven.HoldNoDevice && h.Hang.First.Proof == haven.ProofStorageCut
		if o.Pending || o.Fault == recovery.FaultRouter || cutReplacesDevice {
			continue
		}
		x := describe(o)
		switch {
		case o.Host == "" || slices.Contains(hang, x):
		case h.Hang.First.Proof == haven.ProofWatchdog:
			x.detail += "; recovery relies on the watchdog"
		case h.Hang.First.Proof == haven.ProofLease:
			x.detail += "; recovery relies on the storage lease"
		}
		warnings = append(warnings, x.withLevel(client.LevelWarning))
	}
	if h.MainsLoss.NeedsBMC {
		mains = append(mains, noProofWithoutBMC(h))
	}
	return hang, mains, warnings
}

// noProofWithoutBMC returns the finding for a host that only its BMC could confirm off.
func noProofWithoutBMC(h *Host) finding {
	return describe(recovery.Obstacle{
		Host: h.ID, Hold: haven.Hold{Reason: haven.HoldFenceBlocked}, WatchdogStandby: h.MainsLoss.WatchdogStandby, LeaseStandby: h.MainsLoss.LeaseStandby,
	})
}
