package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// printed returns what f prints on a terminal.
func printed(f func(a *app)) string {
	var out bytes.Buffer
	f(&app{Stdout: &out, Getenv: func(string) string { return "" }, Now: time.Now, Width: lineWidth})
	return out.String()
}

func TestExplainFitsTenLines(t *testing.T) {
	long := strings.Repeat("a-virtual-machine-with-a-long-name, ", 20)
	next := "Check that kvm-03 is really off, or unplug it: confirming a running host corrupts its VMs' disks. Then run:"
	out := printed(func(a *app) {
		explainer{a: a}.show(client.Summary{Title: "t", Happened: long, Affected: long + "\x1b[31m", Next: next, Command: "haven fence confirm kvm-03"}, "2, 9 s in total", nil)
	})
	if strings.Count(out, "\n") != explainLines || strings.Count(out, "…") != 2 || !strings.Contains(strings.Join(strings.Fields(out), " "), next+" haven fence") {
		t.Errorf("got\n%s", out)
	}
}

// Stored text is shown as it is, also that of an older version.
func TestStoredTextIsShown(t *testing.T) {
	host := func(h client.Host) func(*app) {
		h.Host = "h2"
		return func(a *app) { a.showHost(h, nil) }
	}
	held := func(reason, detail string) func(*app) {
		return func(a *app) {
			a.showStatus(client.Status{Held: []client.Held{{Of: "host", Host: "h2", Hold: haven.Hold{Reason: reason, Detail: detail}, Release: "the host's calm"}}}, false)
		}
	}
	for want, show := range map[string]func(*app){
		"OK: BMC identity verified":             host(client.Host{Devices: []client.DeviceStatus{{Trusted: true, Why: "BMC identity verified"}}}),
		"Network and storage heartbeats are OK": host(client.Host{Explanation: "network and storage heartbeats are OK"}),
		`Powering off h2 is done. The BMC reports "off"`: func(a *app) {
			a.showPower(client.FenceAnswer{Host: "h2", Action: "off", Status: "done", Detail: `the BMC reports "off"`})
		},
		"Slowest Starting the VMs (9s)": func(a *app) {
			closed := client.DrillStep{Took: 9000, What: "incident closed: all 1 VMs run again"}
			a.showDrillScenario(client.Drill{}, client.DrillWalk{Slowest: closed.What, Steps: []client.DrillStep{closed}, VMs: []client.DrillVM{{To: "h1"}}})
		},
		"waits on h2 (operator): next attempt in 10m0s": func(a *app) {
			a.showVM(client.VM{Migration: &client.Migration{From: "h2", Cause: "operator", Result: "waits", Detail: "next attempt in 10m0s"}})
		},
		"too early to tell": host(client.Host{Evidence: []haven.Evidence{
			{Kind: haven.EvidenceDisk, Detail: "too early to tell"},
		}}),
		"h2: Fencing failed: the BMC is unreachable (fence-blocked). Make sure that h2 is off, then run: haven fence confirm h2": held(haven.HoldFenceBlocked,
			"the BMC is unreachable"),
		"Unstable (7 dropouts in 10 min): gets no VMs until stable for 10 min": held(haven.HoldFlapping,
			"unstable (7 dropouts in 10 min): gets no VMs until stable for 10 min"),
		"all 1 VMs run again":   func(a *app) { a.showIncidents([]client.Incident{{Outcome: "all 1 VMs run again"}}) },
		"none is protected yet": func(a *app) { a.showStatus(client.Status{}, false) },
	} {
		if out := printed(show); !strings.Contains(strings.Join(strings.Fields(out), " "), want) || strings.Contains(out, "calm") {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}
