package cli

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

func TestInitAsksOneQuestionAboutAPulledPlug(t *testing.T) {
	type proofs = setup.PlugProofs
	const patient, fast = doctor.PatientWatchdog, doctor.FastWatchdog
	both := proofs{Lease: true, Watchdog: fast}
	for _, tt := range []struct {
		offer   proofs
		answers string
		want    proofs
		costs   int
	}{
		{both, "", proofs{Lease: true, Watchdog: patient}, 3},
		{both, "y", proofs{Lease: true, Watchdog: patient}, 3},
		{both, "no", proofs{}, 3},
		{both, "slow,Fast", both, 3},
		{proofs{Lease: true}, "", proofs{Lease: true}, 1},
		{proofs{Lease: true}, "fast,no", proofs{}, 1},
		{proofs{Watchdog: fast}, "", proofs{Watchdog: patient}, 2},
	} {
		var out strings.Builder
		a := &app{Terminal: &typist{answers: strings.Split(tt.answers, ",")}, Stderr: &out}
		got, err := (&questions{ctx: t.Context(), a: a}).askAboutPlug(tt.offer)
		if err != nil || got != tt.want || strings.Count(out.String(), "Cost:") != tt.costs {
			t.Errorf("%q to %+v: %+v, %v after\n%s", tt.answers, tt.offer, got, err, &out)
		}
	}
}

func TestInitWithALeaseAsksForNoBMC(t *testing.T) {
	var out strings.Builder
	r := setup.Result{Host: "kvm-01", Action: haven.ActionReboot, Lease: true, Stores: []string{"/mnt/nfs1"}}
	(&app{Stdout: &out}).showInit(r)
	text := strings.Join(strings.Fields(out.String()), " ")
	if !strings.Contains(text, "Fencing by storage lease") || strings.Contains(text, "bmcs.md") || r.HostsNeeded() != 3 {
		t.Errorf("needs %d hosts, and says\n%s", r.HostsNeeded(), &out)
	}
}
