package cli

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// askAboutPlug asks which of the offered proofs to turn on.
func (q *questions) askAboutPlug(offer setup.PlugProofs) (setup.PlugProofs, error) {
	q.explainPlug(offer)
	prompt, usage := "Turn on the storage lease and the patient watchdog? [Yes/no/fast] ", "answer yes, no or fast, or use --lease and --watchdog"
	switch {
	case offer.Watchdog == "":
		prompt, usage = "Turn on the storage lease? [Yes/no] ", "answer yes or no, or use --lease"
	case !offer.Lease:
		prompt, usage = "Arm the watchdog with the patient timing? [Yes/no/fast] ", "answer yes, no or fast, or use --watchdog"
	}
	for range maxAttempts {
		answer, err := q.a.Terminal.Line(q.ctx, prompt)
		if err != nil {
			return setup.PlugProofs{}, err
		}
		switch strings.ToLower(strings.TrimSpace(answer)) {
		case "n", "no":
			return setup.PlugProofs{}, nil
		case "", "y", "yes", "p", string(doctor.PatientWatchdog):
			return offer.Default(), nil
		case "f", string(doctor.FastWatchdog):
			if offer.Watchdog != "" {
				offer.Watchdog = doctor.FastWatchdog
				return offer, nil
			}
		}
	}
	return setup.PlugProofs{}, usagef("%s", usage)
}

// explainPlug says what each offered proof does, and what it costs.
func (q *questions) explainPlug(offer setup.PlugProofs) {
	say := func(indent, text string) { writeWrapped(q.a.Stderr, indent, text, lineWidth) }
	say("", "If a host's plug is pulled, its BMC is dead too, and its VMs wait for an operator, unless Haven has another proof:")
	if offer.Lease {
		say("  ", fmt.Sprintf("The storage lease %s. It needs three machines. Cost: %s.", doctor.LeaseBenefit, doctor.LeaseCost))
	}
	if offer.Watchdog == "" {
		return
	}
	for _, t := range []doctor.WatchdogTiming{doctor.PatientWatchdog, doctor.FastWatchdog} {
		say("  ", fmt.Sprintf("The %s watchdog %s. Cost: %s.", t, t.Benefit(), t.Cost(offer.LeastSilence)))
	}
	switch separateLinks := offer.Watchdog == doctor.FastWatchdog; {
	case offer.Lease && separateLinks:
		say("", "The watchdog covers hosts without a lease. Answer fast only if you will have such hosts, and the separate links of management and storage lead to separate switches.")
	case offer.Lease:
		say("", "The watchdog covers hosts without a lease.")
	case separateLinks:
		say("", "Management and storage use separate links here. If those lead to separate switches, answer fast.")
	}
	say("", "Hosts that join get the same watchdog, unless they are VMs or have none.")
}

// showLease says what the storage lease does to this host, if it is on.
func (a *app) showLease(r setup.Result) {
	if r.Lease {
		a.printField("Lease", "enabled for VMs on NFS 4.1 or 4.2, once the cluster has three machines: a host that loses the master and every store then stops its NFS traffic. 'haven doctor' shows which hosts hold a lease")
	}
}
