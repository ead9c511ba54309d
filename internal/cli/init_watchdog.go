package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/explain/doctor"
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

// noInitArgs refuses arguments. The value of --watchdog is optional, so after a space it arrives as one.
func noInitArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || !cmd.Flags().Changed("watchdog") {
		return cobra.NoArgs(cmd, args)
	}
	if (watchdogFlag{&setup.Plan{}}).Set(args[0]) == nil {
		return usagef("write --watchdog=%s, with an equals sign instead of the space", args[0])
	}
	return usagef("unexpected argument %q; to choose the watchdog's timing, write --watchdog=patient or --watchdog=fast", args[0])
}

// offerWatchdog asks which timing to arm the watchdog with, if any. A plain "yes" takes the advised one.
func (q *questions) offerWatchdog(advised doctor.WatchdogTiming) (doctor.WatchdogTiming, error) {
	writeWrapped(q.a.Stderr, "", "If a host loses power together with its BMC, its VMs wait for an operator, unless its watchdog is armed. There are two timings:", lineWidth)
	for _, t := range []doctor.WatchdogTiming{advised, advised.Other()} {
		writeWrapped(q.a.Stderr, "  ", fmt.Sprintf("The %s one %s. Cost: %s.", t, t.Benefit(), t.Cost()), lineWidth)
	}
	writeWrapped(q.a.Stderr, "", advised.WhyAdvised()+".", lineWidth)
	for range maxAttempts {
		answer, err := q.a.Terminal.Line(q.ctx, fmt.Sprintf("Arm the watchdog on every host? [%s/%s/No] ", advised, advised.Other()))
		if err != nil {
			return "", err
		}
		switch strings.ToLower(strings.TrimSpace(answer)) {
		case "", "n", "no":
			return "", nil
		case "y", "yes":
			return advised, nil
		case "p", string(doctor.PatientWatchdog):
			return doctor.PatientWatchdog, nil
		case "f", string(doctor.FastWatchdog):
			return doctor.FastWatchdog, nil
		}
	}
	return "", usagef("answer patient, fast or no, or use --watchdog")
}
