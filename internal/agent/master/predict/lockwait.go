package predict

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// askPlacesTimeout bounds the request for one host's mounts. The host needs up to a second to answer.
const askPlacesTimeout = 1500 * time.Millisecond

var errNoLedger = errors.New("only a voter knows the disks of protected VMs")

// LockWaits returns how long shared storage would keep the disk locks of these hosts' VMs after the hosts
// failed. A VM cannot start elsewhere until its locks are gone.
func (pl *Planner) LockWaits(ctx context.Context, failed []haven.HostID) []client.LockWait {
	if !pl.d.HasMounts {
		return nil // a simulated host has no mounts
	}
	waits := make([][]client.LockWait, len(failed))
	var wg sync.WaitGroup
	for i, host := range failed {
		wg.Go(func() { waits[i] = pl.lockWaitsOf(ctx, host) })
	}
	wg.Wait()
	return slices.Concat(waits...)
}

// lockWaitsOf is LockWaits for one host, which it asks for the mounts that hold its VMs' locks. If the
// host does not answer, runs too old an agent or has no copy of the ledger, the mounts of another
// hypervisor are used instead.
func (pl *Planner) lockWaitsOf(ctx context.Context, host haven.HostID) (waits []client.LockWait) {
	var vms []haven.VMID
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			if vm.Owner == host && !vm.Unprotected {
				vms = append(vms, id)
			}
		}
	})
	slices.Sort(vms)
	if len(vms) == 0 {
		return nil
	}
	var places []doctor.LockPlace
	voters, err := pl.d.Consensus.KnownVoters(), errNoLedger
	if slices.Contains(voters, host) {
		places, err = pl.askLockPlaces(ctx, host, host)
	}
	from := ""
	others := slices.DeleteFunc(slices.Clone(pl.d.Config.Current().Hypervisors()), func(id haven.HostID) bool { return id == host || !slices.Contains(voters, id) })
	if err != nil && len(others) > 0 {
		other := others[max(0, slices.Index(others, pl.d.Host))]
		from = fmt.Sprintf("; based on the mounts of %s, because %s did not report its own", other, host)
		places, err = pl.askLockPlaces(ctx, other, host)
	}
	if err != nil {
		w := client.LockWait{
			Host: host, VMs: vms, End: client.LockEndUnknown, Advice: "Run 'haven doctor'.",
			Sentence: fmt.Sprintf("unknown storage: no host reported its mounts (%s)", peer.ShortError(err)),
		}
		return []client.LockWait{w}
	}
	pl.AddLockReleasePredictions(host, places)
	for _, p := range places {
		w := p.Wait(host)
		w.Sentence += from
		waits = append(waits, w)
	}
	return waits
}

func (pl *Planner) askLockPlaces(ctx context.Context, asked, of haven.HostID) (places []doctor.LockPlace, err error) {
	ctx, cancel := context.WithTimeout(ctx, askPlacesTimeout)
	defer cancel()
	return pl.d.Peers.LockPlaces.Call(ctx, asked, of)
}

// AddLockReleasePredictions adds to each mount in places whether Haven expects to be able to release the host's locks
// there, by its built-in NFS release or by a configured lock_release step.
func (pl *Planner) AddLockReleasePredictions(host haven.HostID, places []doctor.LockPlace) {
	settings := lockrelease.SettingsOf(pl.d.Config.Current())
	master, _ := pl.d.Consensus.Master()
	voters := pl.d.Consensus.Voters()
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for i, p := range places {
			places[i].BuiltIn = doctor.ReleasePrediction(settings.PredictNFS(s, voters, host, p.Mount.Point))
			if p.ReleaseStepName != "" {
				places[i].Step = doctor.ReleasePrediction(settings.PredictStep(s, host, master, p.ReleaseStepName))
			}
		}
	})
}
