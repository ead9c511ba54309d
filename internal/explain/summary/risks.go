package summary

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// ofProblem summarises a problem of the failover readiness.
func ofProblem(p client.ReadinessProblem, happened string) client.Summary {
	s := client.Summary{
		Of: "readiness", Subject: subjectOfProblem(p), Severity: client.SeverityWarning, Title: "Failover would not work", Happened: happened,
		Affected: "No VM is down because of this, but VMs may stay down if a host fails.",
		Next:     plain.Sentence(cmp.Or(p.Fix, "Run 'haven doctor'")),
	}
	switch {
	case p.Cause == client.CauseVMStorage:
		s.Severity = client.SeverityCritical
		s.Title = "VM storage has failed"
		s.Happened = "On " + p.Text() + "."
		s.Affected = "Guests may hang or see I/O errors. Haven stops no VM because of this."
	case p.Cause.AboutCeph():
		s.Title, s.Affected = "Failover is at risk", "VMs with disks on Ceph may hang if such a host fails."
	case p.Cause == client.CauseStorageServer:
		s.Title, s.Affected = "Storage depends on one hypervisor", "No VM is down because of this, but VMs may stall or stay down if that host fails or reboots."
	case p.Cause == client.CauseHeartbeatFull:
		s.Title, s.Affected = "Failover is at risk", "No VM is down because of this, but a VM could start from old data if that host fails."
	case p.Cause == client.CauseOverlaySearch:
		s.Title, s.Affected = "Failover is at risk", "No VM is down because of this, but a VM could start from old data after a failure."
	case p.Cause == client.CauseStartGuard:
		s.Title, s.Affected = "The start guard does not work", "No VM is down because of this, but a start by hand there could run a VM twice."
	case p.Cause == client.CausePowerLoss:
		s.Title, s.Affected = "A pulled plug would need an operator", "No VM is down because of this, but VMs may stay down if a host loses all power."
	case p.Cause == client.CauseHungShutdown:
		s.Title, s.Affected = "A hung shutdown would need an operator", "No VM is down because of this, but VMs may stay down if a host hangs in its shutdown."
	case p.Level != client.LevelBlocking:
		s.Title, s.Affected = "Failover is at risk", "No VM is down because of this."
	}
	return s
}

func subjectOfProblem(p client.ReadinessProblem) client.Subject {
	switch p.Cause {
	case client.CauseFenceDevice: // Devices that fail in the same way share one problem.
		return client.TopicFenceDevice.Of(p.Detail)
	case client.CauseNetworkDown:
		return client.TopicHostNetwork.Of("")
	default:
		return client.TopicReadiness.Of(string(p.Cause))
	}
}

// Risk is a part of the status that is about the next failure, in the form of a summary.
type Risk struct {
	client.Summary
	// Blocks is set if a failover would not work because of it.
	Blocks bool
	// Explained is set if another summary or planned work accounts for it.
	Explained bool
	// MayFollow is set if it is of a kind that a host's absence causes, and some host is away.
	MayFollow bool
}

// Risks returns the obstacles to a failover, the failed parts that it does without, and a lack of spare capacity.
func Risks(st client.Status) (all []Risk) {
	if st.Readiness == nil {
		return nil
	}
	away := Absence{LimitsCapacity: true}
	planned := slices.ContainsFunc(st.Summaries, func(s client.Summary) bool { return s.Of == OfPlanned })
	for _, s := range st.Summaries {
		aboutHosts := slices.Contains([]client.Topic{client.TopicHost, client.TopicImpostor, client.TopicOutage}, s.Subject.Topic)
		if s.Severity != client.SeverityOK && (aboutHosts || s.Of == OfPlanned) {
			away.Hosts = append(away.Hosts, s.Host)
		}
	}
	for _, p := range st.Readiness.Problems {
		partCauses := []client.Cause{client.CauseFenceDevice, client.CauseNetworkDown, client.CauseGuestWasCutOff}
		failedPart := p.Level == client.LevelWarning && slices.Contains(partCauses, p.Cause)
		if p.Level != client.LevelBlocking && !failedPart {
			continue
		}
		hasSummary := p.Cause == client.CauseVMNetwork || p.Cause == client.CauseDisarmed
		onlyAway := len(p.Hosts) > 0 && !slices.ContainsFunc(p.Hosts, func(id haven.HostID) bool { return !slices.Contains(away.Hosts, id) })
		risk := Risk{Summary: ofProblem(p, p.Text()+"."), Blocks: !failedPart, MayFollow: away.Explains(p)}
		risk.Explained = hasSummary || onlyAway || (planned && risk.MayFollow)
		if len(p.Hosts) == 1 {
			risk.Host = p.Hosts[0]
		}
		all = append(all, risk)
	}
	if c := st.Capacity; c != nil && c.Survives == haven.No {
		all = append(all, Risk{
			Summary: advise(client.SeverityWarning, "Try 'haven rebalance', free memory or add a host. For details, run:").withCommand("haven capacity").applyTo(client.Summary{
				Of: "readiness", Subject: client.TopicCapacity.Of(""), Title: "The spare capacity is used up", Happened: c.Sentence,
				Affected: "No VM is down because of this.",
			}),
			Explained: planned || st.Readiness.State == client.ReadinessNotReady, MayFollow: len(away.Hosts) > 0,
		})
	}
	return all
}
