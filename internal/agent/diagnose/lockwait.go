package diagnose

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/recovery/drill"
)

// askPlacesTimeout bounds the question to one host about its mounts.
const askPlacesTimeout = resolveTimeout + 500*time.Millisecond

// LockWaits returns how long the locks of these hosts would outlive them.
func (dr *Doctor) LockWaits(ctx context.Context, failed []haven.HostID) []client.LockWait {
	if dr.d.Machine == nil {
		return nil // a simulated host has no mounts
	}
	waits := make([][]client.LockWait, len(failed))
	var wg sync.WaitGroup
	for i, host := range failed {
		wg.Go(func() { waits[i] = dr.lockWaitsOf(ctx, host) })
	}
	wg.Wait()
	return slices.Concat(waits...)
}

// lockWaitsOf asks a host about its mounts. If it does not answer or is too old, the
// mounts of another hypervisor stand in for them.
func (dr *Doctor) lockWaitsOf(ctx context.Context, host haven.HostID) (waits []client.LockWait) {
	vms := dr.lockingVMs(host)
	if len(vms) == 0 {
		return nil
	}
	places, err := dr.askLockPlaces(ctx, host, host)
	from := ""
	others := slices.DeleteFunc(slices.Clone(dr.d.Config.Current().Hypervisors()), func(id haven.HostID) bool { return id == host })
	if err != nil && len(others) > 0 {
		other := others[max(0, slices.Index(others, dr.d.Host))]
		from = fmt.Sprintf("; based on the mounts of %s, because %s did not report its own", other, host)
		places, err = dr.askLockPlaces(ctx, other, host)
	}
	if err != nil {
		w := client.LockWait{
			Host: host, End: client.LockEndUnknown, Advice: "Run 'haven doctor'.",
			Sentence: fmt.Sprintf("unknown storage: no host reported its mounts (%s)", shortError(err)),
		}
		for _, vm := range vms {
			w.VMs = append(w.VMs, vm.id)
		}
		return []client.LockWait{w}
	}
	dr.addOutlooks(host, places)
	for _, p := range places {
		w := p.Wait(host)
		w.Sentence += from
		waits = append(waits, w)
	}
	return waits
}

func (dr *Doctor) askLockPlaces(ctx context.Context, asked, of haven.HostID) (places []doctor.LockPlace, err error) {
	if asked == dr.d.Host {
		return dr.lockPlacesOf(ctx, of), nil
	}
	ctx, cancel := context.WithTimeout(ctx, askPlacesTimeout)
	defer cancel()
	return dr.d.Peers.LockPlaces.Call(ctx, asked, of)
}

// drillLocks returns the waits that a drill can play: those of unknown length are left out.
func drillLocks(waits []client.LockWait) (locks []drill.Lock) {
	for _, w := range waits {
		if w.End == client.LockEndNever || w.Wait > 0 {
			locks = append(locks, drill.Lock{
				Place: w.Place, VMs: w.VMs, Wait: w.Wait.Duration(), Released: w.End == client.LockEndRelease, Forever: w.End == client.LockEndNever,
			})
		}
	}
	return locks
}
