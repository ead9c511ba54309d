package doctor

import (
	"fmt"
	"slices"
	"time"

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

// FastTimeout is the timeout of the fast timing.
const FastTimeout = 8 * time.Second

// fastSilence returns the silence of the fast timing. least is Config.LeastSilence.
func fastSilence(least time.Duration) time.Duration { return max(3*time.Second, least) }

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

// Setting returns the key of the section fencing that arms the watchdog, as YAML. least is Config.LeastSilence.
func (t WatchdogTiming) Setting(least time.Duration) string {
	if t == PatientWatchdog {
		return "watchdog: {device: auto, keep_open: true, timeout: 30s, silence: 450s}"
	}
	return fmt.Sprintf("watchdog: {device: auto, keep_open: true, timeout: %s, silence: %s}", FastTimeout, fastSilence(least))
}

// Benefit says what a timing does, as the predicate of a sentence.
func (t WatchdogTiming) Benefit() string {
	if t == PatientWatchdog {
		return "outlasts a switch reboot of 5 minutes"
	}
	return "restarts any VM after about half a minute"
}

// Cost says what a timing costs. least is Config.LeastSilence.
func (t WatchdogTiming) Cost(least time.Duration) string {
	if t == PatientWatchdog {
		return "VMs restart only after 9 to 10 minutes, and a running host is reset if it stalls for 30 s, or loses the master and every store for 8 minutes"
	}
	return fmt.Sprintf("a running host is reset if it stalls for %s, or loses the master and every store for %s, as when a switch that carries both reboots",
		plain.Duration(FastTimeout), plain.Duration(FastTimeout+fastSilence(least)))
}

// WhyAdvised gives the reason for a result of AdvisedTiming.
func (t WatchdogTiming) WhyAdvised() string {
	if t == PatientWatchdog {
		return "The patient timing is advised, because management and storage are not known to use separate links"
	}
	return "The fast timing is advised, because management and storage use separate links; choose the patient one if they lead to the same switch"
}

func watchdogProof(t WatchdogTiming, least time.Duration) proofMethod {
	return proofMethod{name: fmt.Sprintf("Arm the watchdog with the %s timing, which %s", t, t.Benefit()), setting: t.Setting(least), cost: t.Cost(least), page: "docs/reference/watchdog.md"}
}

// confirmByHand is the advice for hosts that are virtual machines.
const confirmByHand = "Check that the host is off, and confirm it with 'haven fence confirm'. " +
	"A watchdog is unsafe on a virtual machine that can be paused or migrated. See docs/reference/watchdog.md."

// watchdogAdvice offers both timings, the advised one first, and says what these hosts lack for them. It offers
// none if all of them are virtual machines.
func watchdogAdvice(s *Collected, hosts []haven.HostID) string {
	var virtual, noDevice, inUse, leftOut []haven.HostID
	var least time.Duration
	hasStore := false
	for i := range s.Facts {
		f := &s.Facts[i]
		hasStore = hasStore || len(f.Stores) > 0
		least = max(least, f.Config.LeastSilence)
		if f.Watchdog.LeftOut && !f.Watchdog.Virtual && slices.Contains(hosts, f.Host) {
			leftOut = append(leftOut, f.Host)
		}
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
	if len(virtual) > 0 && len(virtual) == len(hosts) {
		return confirmByHand
	}
	if len(leftOut) > 0 { // The cluster has its timing already, and setting that again would not reach these hosts.
		return includeInWatchdog(leftOut, noDevice, s.settingsInLedger())
	}
	advised := AdvisedTiming(s.Facts...)
	p, other := watchdogProof(advised, least), watchdogProof(advised.Other(), least)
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

// includeInWatchdog advises hosts that were left out of the cluster's watchdog, as when they joined without a driver.
func includeInWatchdog(leftOut, noDevice []haven.HostID, managed bool) string {
	advice := "The cluster's watchdog is switched off for " + plain.JoinAtMost(leftOut, 5) + ". "
	if len(noDevice) > 0 {
		advice += "First load the driver of a hardware watchdog on " + plain.JoinAtMost(noDevice, 5) + ", with " + loadDriver + ". "
	}
	if !managed {
		return advice + "Remove fencing.watchdog.device from each such host's entry in haven.yaml on every host. See docs/reference/watchdog.md."
	}
	return advice + "For each such host, run: haven config unset fencing.watchdog.device --host " + string(leftOut[0]) + ". See docs/reference/watchdog.md."
}
