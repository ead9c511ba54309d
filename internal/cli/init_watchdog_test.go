package cli

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/cli/setup"
)

func TestWatchdogFlagTakesBooleansAndTimings(t *testing.T) {
	for suffix, want := range map[string]string{"": "true", "=true": "true", "=fast": "true", "=false": "false", "=patient": "patient", "=slow": "use patient, fast"} {
		cmd := (&app{Getenv: func(string) string { return "" }}).initCluster()
		flags := cmd.Flags()
		err := explainFlag(cmd, flags.Parse([]string{"--watchdog" + suffix}))
		got := flags.Lookup("watchdog").Value.String()
		if got != want && (err == nil || !strings.HasPrefix(want, "use") || !strings.Contains(err.Error(), want)) {
			t.Errorf("--watchdog%s: %s, %v", suffix, got, err)
		}
	}
}

func TestWatchdogTimingAfterASpace(t *testing.T) {
	wantUsageError(t, "write --watchdog=patient, with an equals sign", "init", "--watchdog", "patient")
	wantUsageError(t, "write --watchdog=patient or --watchdog=fast", "init", "--watchdog", "slow")
}

func TestSetupSaysWhetherTheWatchdogIsArmed(t *testing.T) {
	for want, w := range map[string]setup.Watchdog{
		"RESET if it stalls for 30 s, or loses the master and every store for 8 min": {Enabled: true, TimeoutSeconds: 30, SilenceSeconds: 450},
		"Watchdog left out, because it is a VM.":                                     {LeftOut: true, WhyOff: "it is a VM"},
		"Watchdog off, because it is a VM":                                           {WhyOff: "it is a VM"},
	} {
		var out strings.Builder
		(&app{Stdout: &out}).showSetup("", setup.Result{Host: "kvm-01", Watchdog: w})
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("want %q in\n%s", want, &out)
		}
	}
}
