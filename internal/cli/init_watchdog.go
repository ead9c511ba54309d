package cli

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/plain"
)

// watchdogFlag is --watchdog: a boolean that also takes the name of a timing.
type watchdogFlag struct{ plan *setup.Plan }

func (watchdogFlag) Type() string { return "bool" }

func (watchdogFlag) IsBoolFlag() bool { return true }

func (f watchdogFlag) String() string {
	if f.plan.PatientWatchdog {
		return string(doctor.PatientWatchdog)
	}
	return strconv.FormatBool(f.plan.Watchdog)
}

func (f watchdogFlag) Set(text string) error {
	timing := doctor.WatchdogTiming(text)
	named := timing == doctor.FastWatchdog || timing == doctor.PatientWatchdog
	on, err := strconv.ParseBool(text)
	if err != nil && !named {
		return errors.New("use patient, fast, true (the same as fast) or false")
	}
	f.plan.Watchdog, f.plan.PatientWatchdog = on || named, timing == doctor.PatientWatchdog
	return nil
}

// noInitArgs refuses arguments. It explains the mistake in "--watchdog patient", where the flag's optional
// value is parsed as an argument.
func noInitArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || !cmd.Flags().Changed("watchdog") {
		return cobra.NoArgs(cmd, args)
	}
	if (watchdogFlag{&setup.Plan{}}).Set(args[0]) == nil {
		return usagef("write --watchdog=%s, with an equals sign instead of the space", args[0])
	}
	return usagef("unexpected argument %q; to choose the watchdog's timing, write --watchdog=patient or --watchdog=fast", args[0])
}

// showWatchdog says whether this host's watchdog can reset it, or why it is off.
func (a *app) showWatchdog(r setup.Result) {
	w := r.Watchdog
	seconds := func(n float64) string { return plain.Duration(time.Duration(n * float64(time.Second))) }
	because := ""
	if w.WhyOff != "" {
		because = ", because " + w.WhyOff
	}
	switch {
	case w.Enabled:
		a.printField("Watchdog", fmt.Sprintf("enabled, and armed whenever another host could take the VMs: this host is then RESET if it stalls for %s, or loses the master and every store for %s",
			seconds(w.TimeoutSeconds), seconds(w.SilenceSeconds+w.TimeoutSeconds)))
	case w.LeftOut:
		a.printField("Watchdog", fmt.Sprintf("left out%s. If this host loses all power, its VMs may wait for an operator. To include it: haven config set fencing.watchdog.device=auto --host %s", because, r.Host))
	case because != "":
		a.printField("Watchdog", "off"+because)
	}
}
