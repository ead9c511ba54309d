package setup

import (
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// Watchdog is what the settings say about this host's watchdog.
type Watchdog struct {
	Enabled        bool    `json:"enabled"`
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"`
	SilenceSeconds float64 `json:"silence_seconds,omitempty"`
	// LeftOut means that the cluster's watchdog is switched off for this host.
	LeftOut bool `json:"left_out,omitempty"`
	// WhyOff is set if this run found the host unsuitable.
	WhyOff string `json:"why_off,omitempty"`
}

func (w *Watchdog) describe(cluster, own config.Watchdog) {
	if w.Enabled = own.Device != ""; w.Enabled {
		w.TimeoutSeconds, w.SilenceSeconds = own.Timeout.Seconds(), own.Silence.Seconds()
	}
	w.LeftOut = cluster.Device != "" && !w.Enabled
}

// whyUnsuitable says why a host gets a watchdog only on the operator's explicit request, or returns "".
func whyUnsuitable(w doctor.Watchdog) string {
	if w.Virtual {
		return "this host is a virtual machine, whose watchdog would fire too late after a pause or a migration"
	}
	return watchdogProblem(w)
}

// checkWatchdog leaves an unsuitable host out if the settings allow that, and otherwise warns.
func (j *joining) checkWatchdog(f *findings, cfg *config.Config, w doctor.Watchdog) {
	if why := whyUnsuitable(w); why != "" && cfg.WatchdogIsOptional(j.Token.Host) {
		j.applicant.NoWatchdog, j.result.Watchdog.WhyOff = true, why
	} else if why := watchdogProblem(w); why != "" {
		f.warn("The cluster uses watchdogs, but %s. See docs/reference/watchdog.md.", why)
	} else {
		f.virtualWatchdog(w)
	}
}

// virtualWatchdog warns if the operator has asked for the watchdog of a VM.
func (f *findings) virtualWatchdog(w doctor.Watchdog) {
	if w.Configured != "" && w.Virtual {
		f.warn("This host is a virtual machine. Never pause or migrate it: its watchdog would fire too late, and its VMs could run twice.")
	}
}
