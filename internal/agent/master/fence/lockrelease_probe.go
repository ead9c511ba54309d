package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// silenceProbe is how long a dead host is given to answer. Every release waits for it.
const silenceProbe = 300 * time.Millisecond

// checkSilent returns lockrelease.ErrAlive if anything answers at one of a host's addresses.
func (fc *Fencer) checkSilent(ctx context.Context, host haven.HostID) error {
	alive, err := fc.findAlive(ctx, host)
	if alive != "" {
		return aliveAt(alive)
	}
	return err
}

func aliveAt(address string) error { return fmt.Errorf("%w, at %s", lockrelease.ErrAlive, address) }

// findAlive probes a host's addresses and those in further, and returns one that answers, or "". An answer may come
// from a host that booted without Haven, or from another machine that has the host's storage address.
//
// It returns an error if the probe of the host's first address is inconclusive; that probe tries every network path
// between the agents. The other probes may be inconclusive, because the master may have no route to the storage network.
func (fc *Fencer) findAlive(parent context.Context, host haven.HostID, further ...netip.Addr) (string, error) {
	ctx, cancel := context.WithTimeout(parent, silenceProbe)
	defer cancel()
	conf := fc.d.Config.Current().Hosts[host]
	addrs := conf.Addresses()
	for _, addr := range slices.Concat(conf.StorageAddrs(), further) {
		if addr.IsValid() && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	var probes sync.WaitGroup
	connects, pings, details := make([]haven.Tri, len(addrs)), make([]haven.Tri, len(addrs)), make([]string, len(addrs))
	for i, addr := range addrs {
		probes.Go(func() {
			connects[i], details[i] = fc.d.Prober.ProbeTCP(ctx, members.HostPort(addr, fc.d.Config.Current().API.Port))
		})
		if fc.d.Echo != nil {
			probes.Go(func() { pings[i], _ = fc.d.Echo.Ping(ctx, addr) })
		}
	}
	probes.Wait()
	for i, addr := range addrs {
		if connects[i] == haven.Yes || pings[i] == haven.Yes {
			return addr.String(), nil
		}
	}
	if connects[0] != haven.No {
		return "", fmt.Errorf("could not check that the host is silent: %s", details[0])
	}
	return "", parent.Err() // A probe that was cut short shows nothing.
}

// whileSilent runs a command and stops it if the host starts to answer meanwhile.
func (fc *Fencer) whileSilent(ctx context.Context, host haven.HostID, command func(context.Context) (string, error)) (string, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		ticker := time.NewTicker(silenceProbe)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if err := fc.checkSilent(ctx, host); errors.Is(err, lockrelease.ErrAlive) {
				cancel(err)
			}
		}
	})
	output, err := command(ctx)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, lockrelease.ErrAlive) {
		return "", cause
	}
	return output, err
}
