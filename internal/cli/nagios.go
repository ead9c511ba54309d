package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
)

// The exit codes of the Monitoring Plugins Development Guidelines. With --nagios, they replace those of Haven.
const (
	pluginOK = iota
	pluginWarning
	pluginCritical
	pluginUnknown
)

// pluginResult is the answer of "haven status --nagios".
type pluginResult struct {
	code     int
	text     string
	perfData string
}

func pluginResultOf(st client.Status) *pluginResult {
	health, why := summary.HealthOf(st)
	r := &pluginResult{text: why}
	switch health {
	case summary.HealthOK:
		r.code = pluginOK
	case summary.HealthAtRisk:
		r.code = pluginWarning
	case summary.HealthOutage:
		r.code = pluginCritical
	case summary.HealthUnknown:
		r.code = pluginUnknown
	}
	if !st.Stale { // Only the master knows these numbers.
		r.perfData = fmt.Sprintf("hosts_up=%d;;;0;%d vms_up=%d;;;0;%d vms_not_working=%d;;;0", st.HostsUp, st.Hosts, st.VMsUp, st.VMs, st.VMsNotWorking)
	}
	return r
}

// write writes the result as one line, and returns its exit code.
func (r pluginResult) write(w io.Writer) int {
	state := [...]string{pluginOK: "OK", pluginWarning: "WARNING", pluginCritical: "CRITICAL", pluginUnknown: "UNKNOWN"}[r.code]
	line := "HAVEN " + state + ": " + strings.ReplaceAll(oneLine(r.text), "|", "/") // A bar would begin the performance data.
	if r.perfData != "" {
		line += " | " + r.perfData
	}
	fmt.Fprintln(w, line)
	return r.code
}

// hasNagiosFlag reports whether a command line asks for a plug-in's answer. It does not use the flag parser, which
// stops at the first mistake.
func hasNagiosFlag(args []string) bool {
	return slices.ContainsFunc(args, func(arg string) bool {
		name, value, _ := strings.Cut(arg, "=")
		on, err := strconv.ParseBool(value)
		return name == "--nagios" && (on || err != nil)
	})
}

// finishAsPlugin prints a plug-in's answer, and returns its exit code. Whatever is no answer about the cluster is
// unknown, because a monitoring system would take Haven's other exit codes for one.
func finishAsPlugin(w io.Writer, result *pluginResult, err error) int {
	switch {
	case err != nil:
		return pluginResult{code: pluginUnknown, text: errorText(err)}.write(w)
	case result == nil: // The help has been printed.
		return pluginUnknown
	}
	return result.write(w)
}
