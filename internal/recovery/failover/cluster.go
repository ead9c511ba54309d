package failover

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery"
)

// clusterFindings lists what stands in the way whichever host fails. Root causes come before
// their effects, because the summary names the first.
func clusterFindings(f Facts) []finding {
	all := setupFindings(f)
	if f.Starting {
		all = append(all, holdFinding("", haven.Hold{Reason: haven.HoldGrace}).withLevel(client.LevelPending))
	}
	all = append(all, platformFindings(f, "")...)
	if !f.Planned {
		all = append(all, finding{cause: client.CauseStarting, level: client.LevelPending, detail: "the master has not checked capacity yet"})
	}
	return all
}

// setupFindings lists the faults in the set-up of the hosts and their network.
func setupFindings(f Facts) (all []finding) {
	for _, check := range []func(Facts, Host) (finding, bool){secondMaster, impostor, missingAddress, certificateFinding, dataDisk, configFinding} {
		for _, h := range f.Hosts {
			if x, found := check(f, h); found {
				all = append(all, x)
			}
		}
	}
	if x, found := mtuFinding(f); found {
		all = append(all, x)
	}
	all = append(all, sharedDirFindings(f)...)
	all = append(all, unsquashedFindings(f)...)
	all = append(all, deletableTPMFindings(f)...)
	for _, id := range f.Unconfigured {
		all = append(all, blocking(client.CauseHostNotConfigured, id, "in the ledger but not in the configuration, so every restart would wait for it",
			"Add it to the hosts section again. If it is gone for good: haven fence confirm {host}. Then, once its incident has closed: haven host remove {host}"))
	}
	for _, id := range f.PathLost {
		all = append(all, blocking(client.CausePathLost, id, f.PathLostWhy, "Repair that network. To see which hosts cannot reach each other: haven doctor").withLevel(client.LevelWarning))
	}
	return all
}

func secondMaster(_ Facts, h Host) (finding, bool) {
	return blocking(client.CauseSecondMaster, h.ID, "following a second master, "+string(h.OtherMaster),
		cmp.Or(h.OtherMasterFix, "If these hosts do not rejoin by themselves, see their logs: journalctl -u havend")).asOpenOutcome(), h.OtherMaster != ""
}

// impostor reports another machine that uses a host's name. Its signs of life could hide a failure of the host.
func impostor(_ Facts, h Host) (finding, bool) {
	return blocking(client.CauseImpostor, h.ID, "another machine uses this name and is refused: "+h.Impostor, notify.ImpostorAdvice).asOpenOutcome(), h.Impostor != ""
}

func certificateFinding(f Facts, h Host) (finding, bool) {
	expired := !h.CertificateEnds.IsZero() && !f.Now.Before(h.CertificateEnds)
	return blocking(client.CauseCertificateExpired, h.ID,
		"the certificate expired on "+h.CertificateEnds.UTC().Format(time.DateOnly)+", so new connections fail",
		"Copy it to {host}.pem beside the CA's key, run 'haven pki renew {host}.pem' there, and copy it back. Then on {host}: systemctl reload havend haven-helper").asOpenOutcome(), expired
}

// dataDisk reports a data disk that is full or nearly full. A full disk blocks failover whatever the host's
// role: a voter cannot store the ledger, and a hypervisor cannot record a start order.
func dataDisk(_ Facts, h Host) (finding, bool) {
	const fix = "Free space in data_dir on {host}"
	if h.DataDisk == DiskLow {
		return blocking(client.CauseDataDiskLow, h.ID, "the data disk is nearly full: "+h.DataDiskWhy, fix).withLevel(client.LevelWarning), true
	}
	return blocking(client.CauseDataDiskFull, h.ID, "the data disk is full or not writable: "+h.DataDiskWhy, fix).asRisk(), h.DataDisk == DiskFull
}

func configFinding(f Facts, h Host) (finding, bool) {
	if h.SettingsProblem != "" {
		return blocking(client.CauseConfigDiffers, h.ID, "the cluster's settings are not fully in force: "+h.SettingsProblem,
			"See the log of havend on {host}. It tries again by itself; 'haven config rollback' undoes a change").asOpenOutcome(), true
	}
	return blocking(client.CauseConfigDiffers, h.ID, "the configuration differs from that of the master, "+string(f.Master),
		"Make haven.yaml the same on all hosts, then restart the agents one at a time. For the sections that differ: haven doctor").asOpenOutcome(), h.ConfigDiffers
}

const fixLibvirt = "On {host}: systemctl status libvirtd virtqemud"

// storeFindings reports hosts without a working heartbeat store. The findings are warnings, unless the prediction
// for some host shows that the missing store would prevent its recovery.
func storeFindings(f Facts) (all []finding) {
	if f.Stores == 0 {
		if f.FenceWithoutStore {
			return nil
		}
		return []finding{{
			cause: client.CauseNoStore, level: client.LevelWarning, fix: "Add a store with 'haven store add'",
			detail: "no heartbeat store is configured, so a hung host is fenced only if its VMs' disks are seen to be idle",
		}}
	}
	level := client.LevelWarning
	outage := func(o recovery.Obstacle) bool { return o.Hold.Reason == haven.HoldStorageOutage && !o.Pending }
	if slices.ContainsFunc(f.Hosts, func(h Host) bool { return slices.ContainsFunc(h.Hang.Obstacles, outage) }) {
		level = client.LevelBlocking
	}
	for i := range f.Hosts {
		if h := &f.Hosts[i]; h.InService && h.StoreWorks == haven.No {
			all = append(all, blocking(client.CauseNoStore, h.ID, "no heartbeat store is usable: "+h.StoreWhy, holds.Of(haven.HoldStorageOutage).Predicted.Fix).withLevel(level))
		}
	}
	return all
}
