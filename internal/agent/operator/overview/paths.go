package overview

import (
	"cmp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
)

func networkPath(h *client.Host) client.MapPath {
	p := client.MapPath{Kind: "network", State: client.PathUnknown, Text: "Not heard from yet"}
	switch {
	case h.Verdict == haven.VerdictStopped:
		p.Text = "Agent stopped"
	case h.Verdict == haven.VerdictAgentDown:
		p.State, p.Text = client.PathWarn, "Agent not responding"
	case h.Network.State == "alive":
		p.State, p.Text = client.PathOK, "Heartbeat OK"
	case h.Network.State == "silent", h.Network.State == "dead", h.Network.State == "left":
		p.State, p.Text = client.PathDown, "No heartbeat"
	}
	return p
}

// bmcPath describes the devices that can read and switch a host's power.
func bmcPath(h *client.Host) client.MapPath {
	devices, failed, failure := 0, 0, ""
	for _, d := range h.Devices {
		if d.Storage {
			continue
		}
		if devices++; d.Failed != "" {
			failed, failure = failed+1, cmp.Or(failure, failureText(fencing.Failure(d.Failed)))
		}
	}
	p := client.MapPath{Kind: "bmc"}
	switch power := haven.PowerState(h.Power.State); {
	case power == "none":
		p.State, p.Text = client.PathNone, "Not configured"
	case failed > 0 && (failed == devices || power == haven.PowerUnknown):
		p.State, p.Text = client.PathDown, failure
	case power == haven.PowerUnknown:
		p.State, p.Text = client.PathUnknown, "No answer yet"
	case power == haven.PowerOff && (h.PowerTrusted || h.Proof != nil):
		p.State, p.Text = client.PathOff, "Power off"
	case failed > 0:
		p.State, p.Text = client.PathWarn, "Power "+string(power)+"; a fence device fails its test"
	case !h.PowerTrusted:
		p.State, p.Text = client.PathWarn, "Power "+string(power)+"; not trusted to confirm a power-off"
	default:
		p.State, p.Text = client.PathOK, "Power on"
	}
	return p
}

func failureText(f fencing.Failure) string {
	return cmp.Or(map[fencing.Failure]string{
		fencing.FailureAuth:        "Refuses the user name or password",
		fencing.FailurePrivilege:   "The account may not switch power",
		fencing.FailureUnreachable: "Unreachable",
		fencing.FailureIdentity:    "Seems to belong to another host",
	}[f], "Fails its test")
}

func watchdogPath(h *client.Host, host client.HostState) client.MapPath {
	p := client.MapPath{Kind: "watchdog", State: client.PathNone, Text: "Not armed"}
	if h.Watchdog == nil {
		return p
	}
	switch state := fencing.TimeState(h.Watchdog.State); {
	case h.Proof != nil && h.Proof.Kind == haven.ProofWatchdog, state == fencing.TimeProved:
		p.State, p.Text = client.PathOff, "Timed out"
	case host == client.HostOff, host == client.HostOnAgain, state == fencing.TimeUnarmed:
	case state == fencing.TimeWaiting:
		p.State, p.Text = client.PathWarn, "Waiting for its timeout"
	case state == fencing.TimeUnknown:
		p.State, p.Text = client.PathUnknown, "Cannot tell whether it has timed out"
	default:
		p.State, p.Text = client.PathOK, "Armed"
	}
	return p
}

// leasePaths returns the path of a host's storage lease, or none while the cluster uses no leases.
func leasePaths(h *client.Host) []client.MapPath {
	p := client.MapPath{Kind: "lease", State: client.PathNone, Text: "Not held"}
	switch l := h.Lease; {
	case l == nil:
		return nil
	case l.Revoked:
		p.State, p.Text = client.PathOff, "Revoked"
	case l.Awaited:
		p.State, p.Text = client.PathWarn, "Waiting for its expiry"
	case l.Held:
		p.State, p.Text = client.PathOK, "Held"
	case l.WhyNot != "":
		p.Text += ", because " + l.WhyNot
	}
	return []client.MapPath{p}
}
