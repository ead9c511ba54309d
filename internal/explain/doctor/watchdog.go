package doctor

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// WatchdogTiming names one of the two sets of watchdog settings that Haven offers.
type WatchdogTiming string

// The timings.
const (
	FastWatchdog WatchdogTiming = "fast"
	// PatientWatchdog allows five minutes for a switch to reboot, two for its last port, and one for
	// reconnecting and an election.
	PatientWatchdog WatchdogTiming = "patient"
)

// loadDriver is the command that loads a driver now and at every boot, even a blacklisted one.
const loadDriver = "'systemctl enable --now haven-watchdog-driver@DRIVER'"

// AdvisedTiming returns the fast timing only if every hypervisor is known to have separate links.
func AdvisedTiming(hosts ...Facts) WatchdogTiming {
	separate := func(f Facts) bool { return f.Watchdog.SeparateLinks }
	shared := func(f Facts) bool { return f.VMs != nil && !separate(f) }
	if slices.ContainsFunc(hosts, separate) && !slices.ContainsFunc(hosts, shared) {
		return FastWatchdog
	}
	return PatientWatchdog
}

// Other returns the alternative to a timing.
func (t WatchdogTiming) Other() WatchdogTiming {
	if t == PatientWatchdog {
		return FastWatchdog
	}
	return PatientWatchdog
}

// Setting returns the key of the section fencing that arms the watchdog, as YAML.
func (t WatchdogTiming) Setting() string {
	if t == PatientWatchdog {
		return "watchdog: {device: auto, keep_open: true, timeout: 30s, silence: 450s}"
	}
	return "watchdog: {device: auto, keep_open: true, timeout: 8s, silence: 3s}"
}

// Benefit says what a timing does, as the predicate of a sentence.
func (t WatchdogTiming) Benefit() string {
	if t == PatientWatchdog {
		return "outlasts a switch reboot of 5 minutes"
	}
	return "restarts any VM after about half a minute"
}

// Cost says what a timing costs.
func (t WatchdogTiming) Cost() string {
	if t == PatientWatchdog {
		return "VMs restart only after 9 to 10 minutes, and a running host is reset if it stalls for 30 s, or loses the master and every store for 8 minutes"
	}
	return "a running host is reset if it stalls for 8 s, or loses the master and every store for 11 s, as when a switch that carries both reboots"
}

// WhyAdvised gives the reason for a result of AdvisedTiming.
func (t WatchdogTiming) WhyAdvised() string {
	if t == PatientWatchdog {
		return "The patient timing is advised, because management and storage are not known to use separate links"
	}
	return "The fast timing is advised, because management and storage use separate links; choose the patient one if they lead to the same switch"
}

func watchdogProof(t WatchdogTiming) proofMethod {
	return proofMethod{name: fmt.Sprintf("Arm the watchdog with the %s timing, which %s", t, t.Benefit()), setting: t.Setting(), cost: t.Cost(), page: "docs/reference/watchdog.md"}
}

// watchdogAdvice offers both timings, the advised one first, and says what these hosts lack for them.
func watchdogAdvice(s *Collected, hosts []haven.HostID) string {
	var virtual, noDevice, inUse []haven.HostID
	hasStore := false
	for i := range s.Facts {
		f := &s.Facts[i]
		hasStore = hasStore || len(f.Stores) > 0
		switch w := f.Watchdog; {
		case !slices.Contains(hosts, f.Host):
		case w.Virtual:
			virtual = append(virtual, f.Host)
		case len(w.Present) == 0 || w.Unusable != "":
			noDevice = append(noDevice, f.Host)
		case len(w.Users) > 0:
			inUse = append(inUse, f.Host)
		}
	}
	advised := AdvisedTiming(s.Facts...)
	p, other := watchdogProof(advised), watchdogProof(advised.Other())
	other.name = fmt.Sprintf("%s. The %s timing %s", advised.WhyAdvised(), advised.Other(), advised.Other().Benefit())
	if len(noDevice) > 0 {
		p.name += ". First load the driver of a hardware watchdog on " + plain.JoinAtMost(noDevice, 5) + ", with " + loadDriver
	}
	if len(virtual) > 0 {
		p.name += ". It is unsafe on a virtual machine (" + plain.JoinAtMost(virtual, 5) + ") that can be paused or migrated"
	}
	if len(inUse) > 0 {
		p.name += ". First stop the other program that uses the watchdog on " + plain.JoinAtMost(inUse, 5)
	}
	advice := p.instructions(s.settingsInLedger()) + " " + other.advice(s.settingsInLedger())
	if !hasStore {
		advice += " It also needs a store ('haven store add')."
	}
	return advice
}
