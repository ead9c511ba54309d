package failover

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// fenceFindings says what would prevent the proof that a host is off after a hang and after a
// total power loss, and which problems to show for it.
func fenceFindings(f Facts, h Host) (hang, powerLoss, shown []finding) {
	if h.FenceHold.Reason == haven.HoldMaintenance && h.VMs == 0 {
		return nil, nil, nil // It is empty, and may be switched off at any time.
	}
	holds := fenceHolds(f, h)
	level, devices := deviceFindings(h, h.Levels)
	hang = slices.Concat(holds, at(devices, level))
	if h.Watchdog {
		shown = at(hang, client.LevelWarning)
		for i := range shown {
			shown[i].detail += "; recovery relies on the watchdog"
		}
		return nil, nil, shown
	}
	// Outlets and storage fencing still work when the BMC has no power.
	external := slices.DeleteFunc(slices.Clone(h.Levels), func(devices []Device) bool {
		return slices.ContainsFunc(devices, func(d Device) bool { return d.BMC })
	})
	level, devices = deviceFindings(h, external)
	if len(external) > 0 && level != client.LevelBlocking {
		return hang, slices.Concat(holds, at(devices, level)), hang
	}
	manual := blocking(client.CausePowerLoss, h.ID, "after a power loss that includes the BMC, VMs stay down until an operator runs 'haven fence confirm'",
		"To recover without an operator, enable fencing.watchdog or add a switched PDU as a fence level")
	return hang, []finding{manual}, append(slices.Clone(hang), manual.at(client.LevelWarning))
}

// at returns the findings at another level.
func at(all []finding, level client.ProblemLevel) []finding {
	all = slices.Clone(all)
	for i := range all {
		all[i].level = level
	}
	return all
}

// fenceHolds lists why no power command would be sent.
func fenceHolds(f Facts, h Host) (all []finding) {
	add := func(cause client.Cause, detail, fix string) { all = append(all, blocking(cause, h.ID, detail, fix)) }
	switch h.FenceHold.Reason {
	case "":
		if len(h.Levels) == 0 { // Only poison pills are configured, and these need the watchdog.
			add(client.CauseNoFenceDevice, "no fence device is configured and the watchdog is not armed", "Configure its BMC under fencing.devices, or check the watchdog: haven doctor")
		}
	case haven.HoldMaintenance:
		add(client.CauseMaintenance, "in maintenance with VMs on it, so it would not be fenced", "Move them with haven maintenance on {host} --migrate, or run: haven maintenance off {host}")
	case haven.HoldActionNone:
		add(client.CauseFencingOff, "fencing.action is none or blink, so a hung host is not powered off", "Set fencing.action to off or reboot, with haven config set or in every haven.yaml")
	case haven.HoldNoDevice:
		add(client.CauseNoFenceDevice, "no fence device is configured", "Configure its BMC under fencing.devices, or enable fencing.watchdog")
	case haven.HoldIdentity:
		add(client.CauseFenceUntrusted, "a fence device seems to belong to another host", fencing.FailureIdentity.Advice())
	case haven.HoldCap:
		add(client.CausePowerDownLimit, "the limit on power-offs is reached", "Wait for the window of fencing.limit to pass, raise the limit, or run: haven fence cap reset")
	default:
		add(client.CauseSafetyLimit, plain.HoldTitle(h.FenceHold.Reason)+" ("+plain.Clause(h.FenceHold.Detail, nil)+")", "")
	}
	if f.AtFailureLimit && h.FenceHold.Reason != haven.HoldMaintenance && !h.Down {
		add(client.CauseSafetyLimit, "one more failed host would reach the mass-failure limit, which stops fencing",
			"Bring the failed hosts back, or put them in maintenance: haven maintenance on FAILED-HOST")
	}
	return all
}

// deviceFindings lists the devices that would give no proof. How serious that is depends on the
// best fence level: one that works is enough.
func deviceFindings(h Host, levels [][]Device) (level client.ProblemLevel, all []finding) {
	level = client.LevelBlocking
	var untested []finding
	for _, devices := range levels {
		failed, waiting := len(all), len(untested)
		for _, d := range devices {
			name := "fence device " + d.Name
			switch {
			case d.Failure != fencing.FailureNone:
				all = append(all, blocking(client.CauseFenceDevice, h.ID, name+" "+failureText(d.Failure),
					cmp.Or(d.Failure.Advice(), "Check its settings")+". Then: haven fence test {host}"))
			case !d.Tested:
				untested = append(untested, blocking(client.CauseFenceUntested, h.ID, name+" was not tested yet", "If this lasts: haven fence test {host}"))
			case !d.Trusted:
				all = append(all, blocking(client.CauseFenceUntrusted, h.ID, name+" is not trusted: "+d.Why, "For details: haven hosts {host}"))
			}
		}
		switch {
		case len(all) > failed:
		case len(untested) == waiting:
			level = client.LevelWarning
		case level == client.LevelBlocking:
			level = client.LevelPending
		}
	}
	if level == client.LevelPending {
		return level, untested
	}
	return level, all
}

func failureText(f fencing.Failure) string {
	return cmp.Or(map[fencing.Failure]string{
		fencing.FailureAuth:        "refuses the user name or password",
		fencing.FailurePrivilege:   "does not let the account switch power",
		fencing.FailureUnreachable: "is unreachable",
		fencing.FailureIdentity:    "seems to belong to another host",
	}[f], fmt.Sprintf("fails its test (%s)", f))
}
