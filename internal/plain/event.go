package plain

import (
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/holds"
)

// Event renders the text of an event of the ledger, or of a notice, so that it names its host or VM.
func Event(kind string, host haven.HostID, vm haven.VMID, text string, names Names) string {
	r, subject := renderer{names: names}, string(host)
	if kind == "operator-acted" {
		return r.operatorAction(text)
	}
	if name, outcome, found := strings.Cut(text, " on "+subject+": "); found && starts[kind] != "" {
		if detail, ok := strings.CutPrefix(outcome, strings.TrimPrefix(kind, "vm-")); ok {
			detail = strings.TrimSuffix(detail, "found running") // "is running on" says that.
			return strings.TrimSuffix(name+" "+starts[kind]+" "+subject+": "+r.render(strings.TrimSpace(detail)), ": ")
		}
	}
	if vm != "" {
		// The name is the user's text, and may look like a phrase.
		name := r.name(string(vm))
		if rest, found := strings.CutPrefix(text, name); found && rest != "" && strings.IndexByte(" :,", rest[0]) >= 0 {
			return name + r.afterName(kind, rest)
		}
		return strings.TrimSpace(r.render(text)) // It starts with a name that the caller does not know.
	}
	return r.hostEvent(kind, subject, text)
}

// starts says, for each kind of event about the start of a VM, what goes between the VM and the host.
var starts = map[string]string{
	"vm-started": "is running on", "vm-accepted": "is starting on", "vm-failed": "did not start on",
	"vm-refused": "was refused by", "vm-unknown": "may or may not have started on",
}

func (r renderer) operatorAction(text string) string {
	r.action = true
	text, reason, found := strings.Cut(text, ", because: ")
	if text = opening(r.render(text)); found {
		text += " (reason: " + reason + ")"
	}
	return text
}

func (r renderer) hostEvent(kind, subject, text string) string {
	switch kind {
	case "incident-opened", "verdict-changed":
		if verdict, why, _ := strings.Cut(text, ": "); verdicts[haven.Verdict(verdict)] != "" {
			// An incident's first entry repeats the verdict.
			if _, rest, found := strings.Cut(why, " of suspicion: "); found {
				why = rest
			}
			return naming(subject, strings.TrimSuffix("it is "+Verdict(haven.Verdict(verdict))+": "+r.render(why), ": "))
		}
	case "host-proved-dead":
		return naming(subject, "it is confirmed down: "+r.render(text))
	case "fence-blocked":
		return naming(subject, r.hold(haven.HoldFenceBlocked, text))
	case "fencing-over":
		r.host = subject
	case "incident-goes-on":
		if step, found := strings.CutPrefix(text, "it is "); found && steps[haven.Step(step)] != "" {
			return naming(subject, Step(haven.Step(step)))
		}
	}
	return naming(subject, strings.TrimSpace(r.render(text)))
}

// afterName renders what follows the name of a VM in an event.
func (r renderer) afterName(kind, rest string) string {
	if reason := strings.TrimPrefix(rest, ": "); kind == "vm-held" && holds.Of(reason).Title != "" {
		return ": " + HoldTitle(reason)
	}
	const name = "\x00" // stands in for the name, and matches no rule
	if after, found := strings.CutPrefix(rest, ": "); found {
		return strings.TrimPrefix(naming(name, r.render(after)), name)
	}
	return strings.TrimPrefix(strings.TrimRight(r.render(name+rest), ": "), name)
}

// eventRules render the texts of events and notices that no time line has.
func eventRules() []rule {
	return []rule{
		{"^because: %r", " (reason: $1)"},
		{"the ledger of cluster %s begins, generation %d, by %r", "cluster $1 was initialised by $3 (ledger generation $2)"},
		{"has booted and takes part again", "rebooted and rejoined the cluster"},
		{"takes part$", "joined the cluster"},
		{"the agent of %s was started again", "the agent on $1 restarted"},
		{"says that %s need not be waited for", "released $1: recovery no longer waits for its report"},
		{"removed %s for good", "removed $1 from the cluster"},
		{"its fence devices seem to be its own again", "its fence devices match the host again"},
		{"is reset by its watchdog at most %t after its last sign of life", "armed its watchdog, which resets it within $1 of its last heartbeat"},
		{"the watchdog of %s is not armed any more", "$1 disarmed its watchdog"},
		{"lets the VMs of %s be started elsewhere", "allowed the VMs of $1 to restart elsewhere"},
		{"made the token %s, for a %s", `created the API token "$1" ($2)`},
		{"revoked the token %s", `revoked the API token "$1"`},
		{"made version %d of the settings", "saved version $1 of the settings"},
		{"lets the power-downs so far count no more", "reset the count of power-offs"},
		{"@asked for power %s of %s", "ran 'fence $1' for $2"},
		{"@^what %* asked for, %r, is over: %s", "the request of $1 ($2) has ended: $3"},
		{"released %s: it is given VMs again", "released $1, which gets VMs again"},
		{"^it is switched on again", "it is being powered on again"},
		{"^it is over$", "incident closed"},
		{"on %s is protected", "on $1 is now protected"},
		{"@changed how %* is treated", "changed the policy of $1"},
		{"leaves %s: somebody else than Haven migrates it", "is being migrated away from $1, but not by Haven"},
		{"@wants %* |moved no more", "cancelled the migration of $1"},
		{"@wants %* |on another host", "asked to migrate $1 to another host"},
		{"@wants %s |on %s", "asked to migrate $1 to $2"},
		{"is not on %s any more", "is no longer running on $1"},
		{"is started no more until somebody says so", "will not be restarted without an operator"},
		{"@has %* tried again", "asked to retry $1"},
		{"@has %* started, which was stopped on a host that is gone", "asked to start $1, which was stopped on a host that is down"},
		{"is not held any more", "is no longer on hold"},
		{"is |no longer held, %h|: after %t", "is no longer on hold after $2 (was: $1)"},
		{"^held for %t, %H; released by %r", "on hold for $1. $2"},
		{"^held VMs: %d, %h, the longest for %t: %r; released by %r", "$1 {VM has|VMs have} been on hold for up to $3 ($2): $4"},
		{"this change could not be put into words", "no description is available for this change"},
	}
}
