package power

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/notify"
)

const (
	// rebuildPause is the time until devices that could not be built are tried again.
	rebuildPause = 30 * time.Second
	// testsAtOnce bounds the tests that one change of settings causes.
	testsAtOnce = 16
)

// RunFollow keeps the devices in line with the configuration, until ctx ends.
func (pw *Devices) RunFollow(ctx context.Context) {
	var again <-chan time.Time
	for retry := false; ; {
		cfg, changed := pw.d.Config.Watch()
		if pw.d.Build != nil && (retry || cfg != pw.current().config) {
			hosts, complete := pw.rebuild(ctx, cfg)
			if again = nil; !complete {
				again = time.After(rebuildPause)
			}
			if len(hosts) > 0 && pw.d.Consensus.Election.Votes() {
				pw.d.Tasks.Go(func() { pw.testChanged(ctx, hosts) })
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			retry = false
		case <-again:
			retry = true
		}
	}
}

// rebuild replaces the devices whose settings changed, and returns their hosts and whether all could be
// built. A host whose new devices cannot be built has none: the old ones may be another machine's by now.
func (pw *Devices) rebuild(ctx context.Context, cfg *config.Config) (changed []haven.HostID, complete bool) {
	was, complete := pw.current(), true
	next := &deviceSet{config: cfg, hosts: make(map[haven.HostID]hostSet, len(cfg.Hosts)), replaced: make(chan struct{})}
	for id := range cfg.Hosts {
		old, known := was.hosts[id]
		if known && !old.broken && sameDevices(was.config, cfg, pw.d.Host, id) && old.secretChanges == pw.secretChanges(cfg, id) {
			next.hosts[id] = old
			continue
		}
		built, err := pw.d.Build(cfg, pw.d.Secrets, id)
		if err != nil {
			built, complete = HostDevices{}, false
			pw.reportBroken(ctx, id, err)
		}
		h := pw.prepare(was, cfg, id, built)
		h.revision, h.broken = old.revision+1, err != nil
		next.hosts[id], changed = h, append(changed, id)
	}
	pw.install(was, next)
	return changed, complete
}

// install puts a new set in use. It retires old devices first, so that none of their readings can
// arrive after their history is gone.
func (pw *Devices) install(was, next *deviceSet) {
	var retired []hostDevice
	var unused []Device
	for id, h := range was.hosts {
		now := next.hosts[id].direct.All()
		for _, dev := range h.direct.All() {
			if !slices.ContainsFunc(now, func(d Device) bool { return d.driverID == dev.driverID }) {
				unused = append(unused, dev)
			}
			if i := slices.IndexFunc(now, func(d Device) bool { return d.retired == dev.retired }); i >= 0 {
				if now[i].fingerprint != dev.fingerprint && pw.StorageTrusted(id, dev) { // Only its login differs.
					pw.storageTrust.set(now[i], pw.LedgerTrust(id), true)
				}
			} else {
				dev.retired.Store(true)
				retired = append(retired, hostDevice{id, dev.Key})
				pw.tests.forget(dev.Key)
				pw.Relays.forget(dev.Key)
				pw.storageTrust.forget(dev.Key)
			}
		}
	}
	pw.Readings.setDevices(next.levels(), retired)
	pw.set.Store(next)
	close(was.replaced)
	if len(unused) > 0 {
		pw.d.Tasks.Go(func() { closeSessions(unused) })
	}
}

func (pw *Devices) reportBroken(ctx context.Context, host haven.HostID, err error) {
	pw.d.Throttle.Warn(ctx, pw.d.Log, "build/"+string(host), "the new fence settings of a host cannot be used here", "host", host, "error", err)
	pw.d.Notices.Notify(notify.Event{
		Kind: notify.KindDeviceBad, Host: host, Text: fmt.Sprintf("%s cannot use the fence devices of %s: %v", pw.d.Host, host, err),
		Do: fmt.Sprintf("Correct the settings, or the cause on %s", pw.d.Host),
		ID: notify.NewID(notify.KindDeviceBad, string(host), "settings", string(pw.d.Host)),
	})
}

// testChanged tests the devices of hosts whose settings changed, without waiting for the periodic test. A
// new device is trusted only after it has answered, and the periodic test backs off for a long time from a
// device that refused the old password.
func (pw *Devices) testChanged(ctx context.Context, hosts []haven.HostID) {
	eachHost(hosts, func(host haven.HostID) {
		if ctx.Err() != nil {
			return
		}
		var wg sync.WaitGroup
		for _, dev := range pw.devicesOf(host) {
			wg.Go(func() {
				if leave, err := pw.testQueue.enter(ctx, dev.Server, backgroundTests); err == nil {
					defer leave()
					pw.readDevice(ctx, host, dev, &client.DeviceStatus{})
				}
			})
		}
		wg.Wait()
	})
}

// eachHost calls f for each host, testsAtOnce at a time, and waits for all.
func eachHost(hosts []haven.HostID, f func(haven.HostID)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, testsAtOnce)
	for _, host := range hosts {
		slots <- struct{}{}
		wg.Go(func() { f(host); <-slots })
	}
	wg.Wait()
}
