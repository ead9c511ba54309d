package setup

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// PlugProofs are the proofs for a host that loses power together with its BMC, as offered or as accepted.
type PlugProofs struct {
	Lease bool
	// Watchdog is empty for none. In an offer, it is the advised timing.
	Watchdog doctor.WatchdogTiming
	// LeastSilence is what the cluster's other timings require of the fast watchdog, which its cost depends on.
	LeastSilence time.Duration
}

// Default returns the answer to an offer that Enter and a script give: all proofs, and the watchdog with the patient
// timing, because Haven cannot see whether separate links lead to separate switches.
func (offer PlugProofs) Default() PlugProofs {
	if offer.Watchdog != "" {
		offer.Watchdog = doctor.PatientWatchdog
	}
	return offer
}

// askAboutPlug returns the cluster with the proofs that the operator accepts. It offers none that the command
// line has decided, and asks nothing if none is left. If nobody can be asked, it takes the default answer.
func (h *Host) askAboutPlug(p Plan, c *newCluster, facts *doctor.Facts, r *Result) (*newCluster, error) {
	if len(c.config.Heartbeat.Stores) == 0 {
		return c, nil
	}
	// The lease is offered even if this host cannot have one, because other hosts may.
	leaseUndecided := !p.LeaseDecided && !c.hasSetting(config.LeaseKey)
	offer := PlugProofs{Lease: leaseUndecided && c.config.SupportsLease() && !doctor.UsesOnlyBlockStorage(facts)}
	auto := facts.Watchdog
	auto.Configured = "auto"
	if !p.WatchdogDecided && !c.hasSetting("fencing.watchdog") {
		if r.Watchdog.WhyOff = whyUnsuitable(auto); r.Watchdog.WhyOff == "" {
			offer.Watchdog, offer.LeastSilence = doctor.AdvisedTiming(*facts), c.config.LeastWatchdogSilence(doctor.FastTimeout)
		}
	}
	if offer == (PlugProofs{}) {
		return c, nil
	}
	accepted := offer.Default()
	if p.AskAboutPlug != nil {
		var err error
		if accepted, err = p.AskAboutPlug(offer); err != nil {
			return c, err
		}
	}
	if accepted == (PlugProofs{}) && !c.hasProofWithoutBMC() && !c.hasSetting(config.PulledPlugKey) {
		p.Set = append(slices.Clone(p.Set), config.PulledPlugKey+"="+string(config.PlugOperator))
	}
	if accepted.Lease {
		p.Lease, facts.Config.Lease = true, doctor.LeaseSetting{On: true}
	}
	if accepted.Watchdog != "" {
		p.Watchdog, p.PatientWatchdog = true, accepted.Watchdog == doctor.PatientWatchdog
		p.Set = append(slices.Clone(p.Set), "fencing.watchdog.check_on_join=true")
		facts.Watchdog = auto
	}
	return h.buildCluster(p)
}

// hasProofWithoutBMC reports whether the command line has turned on the storage lease or the watchdog. An operator who
// then declines the other still expects a restart.
func (c *newCluster) hasProofWithoutBMC() bool {
	return c.config.Fencing.Lease || c.config.Hosts[c.id].Fencing.Watchdog.Device != ""
}

// hasSetting reports whether a key or a key below it is set, for the cluster or for its first host.
func (c *newCluster) hasSetting(name string) bool {
	for key := range c.cache.Settings {
		if config.Within(key, name) || config.Within(key, config.HostKey(c.id, name)) {
			return true
		}
	}
	return false
}

// virtualLease warns that a hypervisor that is a VM gets no storage lease.
func (f *findings) virtualLease(cfg *config.Config, id haven.HostID, facts *doctor.Facts) {
	if cfg.Fencing.Lease && cfg.Hosts[id].Role != haven.RoleWitness && facts.Watchdog.Virtual {
		f.warn("This host is a virtual machine, so it gets no storage lease: its clock stops while it is paused. See docs/reference/storage-lease.md.")
	}
}
