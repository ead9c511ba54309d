package drill

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// leaseScene is a scene in which c holds a storage lease, and its VM is on NFS.
func leaseScene(t *testing.T, more ...ledger.Command) Scene {
	t.Helper()
	var commands []ledger.Command
	for _, id := range []haven.HostID{"a", "b", "c"} {
		commands = append(commands, ledger.SetLockTests{Host: id, Tests: ledger.LockTests{
			Boot: bootOf(id), Owners: []string{string(id)}, Mounts: []ledger.NFSMount{{Point: "/srv", Server: "nas:2049", Owner: string(id)}},
		}})
	}
	lease := haven.Lease{Serial: 1, Term: 10 * time.Second, Stores: []string{"s"}}
	commands = append(commands, ledger.DeclareLease{Host: "c", Boot: "boot-c", Lease: lease})
	onNFS := haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/web", Value: "f1:nfs4:1:::"}}}
	s := sceneWithNeeds(t, onNFS, append(commands, more...)...)
	s.Recovery.Lease, s.Recovery.ReleasesNFSLocks, s.LeaseDeadline = true, true, fencing.LeaseWait(lease.Term)
	s.Recovery.WriteTargets = func(*ledger.VM) []haven.WriteTarget { return []haven.WriteTarget{{Path: "/srv/web"}} }
	s.Devices[0].BMC = true
	return s
}

func removeBMC(s *Scene) { s.Devices, s.Recovery.Hosts["c"] = nil, recovery.HostConfig{} }

func TestDrillWithLeaseAgreesWithPrediction(t *testing.T) {
	for name, tt := range map[string]struct {
		change   func(*Scene)
		commands []ledger.Command
	}{
		"defaults":    {change: func(*Scene) {}},
		"no BMC":      {change: removeBMC},
		"untrusted":   {change: func(s *Scene) { s.Devices[0].Trusted = false }},
		"action none": {change: func(s *Scene) { s.Recovery.Action = haven.ActionNone }},
		"kdump":       {change: func(s *Scene) { s.Recovery.DumpWait = time.Minute }},
		"no release":  {change: func(s *Scene) { s.Recovery.ReleasesNFSLocks = false }},
		"disarmed":    {removeBMC, []ledger.Command{ledger.SetArmed{By: "admin", At: time.Unix(1, 0)}}},
		"maintenance": {removeBMC, []ledger.Command{ledger.SetMaintenance{Host: "c", On: true, By: "admin", At: time.Unix(1, 0)}}},
	} {
		s := leaseScene(t, tt.commands...)
		tt.change(&s)
		for _, cause := range recovery.Causes() {
			simulated, err := Simulate(t.Context(), s, cause)
			if err != nil {
				t.Fatal(err)
			}
			predicted, runs := predict(t, s, cause), simulated.VMs[0].To != ""
			sameProof := predicted.Proof == simulated.Proof && (predicted.After-simulated.Proved).Abs() <= 2*time.Second
			if predicted.Obstacles.Clear() != haven.TriOf(runs) || (runs && !sameProof) {
				t.Errorf("%s, %s: predicted %+v; simulated %s after %s, held by %q", name, cause, predicted, simulated.Proof, simulated.Proved, simulated.Held)
			}
		}
	}
}

func TestDrillByLeaseNeedsNoBMCAndWaitsForNoLocks(t *testing.T) {
	s := leaseScene(t)
	removeBMC(&s)
	s.Locks = []Lock{{Place: "/srv", VMs: []haven.VMID{web}, Wait: 90 * time.Second}}
	r, err := Simulate(t.Context(), s, recovery.PowerLost)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range r.Steps {
		t.Logf("%6.1f %s", step.After.Seconds(), step.What)
	}
	if r.Proof != haven.ProofLease || r.Proved < s.LeaseDeadline+recovery.EndSessionsTakes {
		t.Errorf("proof %q after %s", r.Proof, r.Proved)
	}
	if r.VMs[0].To == "" || r.VMs[0].RunsAfter > 20*time.Second || len(r.Held) > 0 {
		t.Errorf("%+v, held by %q", r.VMs[0], r.Held)
	}
}
