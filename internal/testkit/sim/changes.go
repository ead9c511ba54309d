package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

// Config returns the configuration that is in force in the host's agent, or the file if none runs.
func (h *Host) Config() *config.Config {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.agent == nil {
		return h.c.config
	}
	return h.agent.config.Current()
}

// HelperConfig returns the configuration that is in force in the host's helper, which must run.
func (h *Host) HelperConfig() *config.Config {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.helper.config.Current()
}

// configOf returns what a program loads on a machine with this cache, which may be nil.
func (c *Cluster) configOf(cache *config.Cache) *config.Config {
	if cache == nil {
		return c.config
	}
	cfg, err := c.config.WithSettings(cache.Settings, cache.Version)
	c.must(err)
	return cfg
}

// Change asks the master for a change of the settings.
func (c *Cluster) Change(act client.SettingsAct) error {
	if c.storesInUse.CompareAndSwap(nil, new(c.heartbeatStores())) {
		c.wg.Go(c.followStores)
	}
	act.Reason = "simulation"
	c.trace.add(Event{At: c.Now(), What: User, Text: fmt.Sprintf("sets %v, unsets %v, and %d secrets", act.Set, act.Unset, len(act.Secrets))})
	return c.Operate(client.PathConfig, act)
}

// followStores tells the checker on which stores the master expects heartbeats.
func (c *Cluster) followStores() {
	for {
		if m := c.Master(); m != nil {
			cfg := m.Config()
			c.storesInUse.Store(new(slices.DeleteFunc(slices.Clone(c.stores), func(s *store) bool {
				return cfg.StoreIsNew(s.name) || !slices.ContainsFunc(cfg.Heartbeat.Stores, func(o config.Store) bool { return o.Name == s.name })
			})))
		}
		select {
		case <-c.quit:
			return
		case <-time.After(sampleEvery):
		}
	}
}

// UseStores returns the change after which heartbeats go to the stores with these numbers, from 1.
func UseStores(numbers ...int) client.SettingsAct {
	act := client.SettingsAct{Unset: []string{"heartbeat.stores"}, Set: map[string]string{}}
	for i, n := range numbers {
		act.Set[fmt.Sprintf("heartbeat.stores.%d", i)] = fmt.Sprintf("{name: store%[1]d, type: dir, path: /store%[1]d}", n)
	}
	return act
}

// UseTiming returns the change to a heartbeat interval, with a silence that suits it.
func UseTiming(interval time.Duration) client.SettingsAct {
	stale := max(4*time.Second, 4*interval)
	return client.SettingsAct{Set: map[string]string{
		"heartbeat.interval": interval.String(), "heartbeat.stale_after": stale.String(), "heartbeat.io_timeout": max(2*time.Second, interval).String(),
		"detection.silence": (stale + 3*interval).String(), "detection.report_interval": min(interval/2, 500*time.Millisecond).String(),
	}}
}

// UsePassword returns the change that gives a host's BMC this password.
func UsePassword(h *Host, password string) client.SettingsAct {
	name := "bmc-" + string(h.ID)
	return client.SettingsAct{
		Set:     map[string]string{config.HostKey(h.ID, "fencing.devices.bmc.password_file"): config.SecretPrefix + name},
		Secrets: map[string]string{name: password},
	}
}

// UseBMC returns the change that gives a host's BMC this address.
func UseBMC(h *Host, address fmt.Stringer) client.SettingsAct {
	return client.SettingsAct{Set: map[string]string{config.HostKey(h.ID, "fencing.devices.bmc.address"): address.String()}}
}

// ChangeAtRandom changes settings about every so often, while run runs. It returns how many changes
// were committed. The settings must be in the ledger, and the scenario must have two stores.
func (c *Cluster) ChangeAtRandom(every time.Duration, run func(*Cluster)) (committed int) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0x5e771265))
	over, ended := make(chan struct{}), make(chan struct{})
	c.wg.Go(func() {
		defer close(ended)
		for {
			select {
			case <-over:
				return
			case <-time.After(time.Duration(r.ExpFloat64() * float64(every))):
			}
			act := c.drawChange(r)
			if act.Force = r.IntN(2) == 0; c.Change(act) == nil {
				committed++
			}
		}
	})
	run(c)
	close(over)
	<-ended
	for _, h := range c.hosts {
		h.BMC.SetPassword("")
	}
	return committed
}

func (c *Cluster) drawChange(r *rand.Rand) client.SettingsAct {
	h := c.anyHypervisor(r)
	set := func(key, value string) client.SettingsAct {
		return client.SettingsAct{Set: map[string]string{key: value}}
	}
	switch n := r.IntN(10); {
	case n < 3:
		return UseTiming([]time.Duration{500 * time.Millisecond, time.Second, 2 * time.Second}[r.IntN(3)])
	case n < 5:
		return UseStores([][]int{{1}, {2}, {1, 2}}[r.IntN(3)]...)
	case n == 5:
		return set("fencing.action", []string{"off", "off", "reboot", "none"}[r.IntN(4)])
	case n == 6:
		password := fmt.Sprint("password-", r.Uint32())
		h.BMC.SetPassword(password)
		return UsePassword(h, password)
	case n == 7 && c.s.Watchdogs:
		return set("fencing.watchdog", fmt.Sprintf("{device: /dev/watchdog, timeout: %ds, silence: %ds, keep_open: %t}", 4+r.IntN(5), 10+r.IntN(6), r.IntN(2) == 0))
	case n == 8:
		return set("restart.max_starts_in_flight", fmt.Sprint(1+r.IntN(6)))
	}
	return UseBMC(h, h.BMCAddress([]byte{bmcNetwork, bmcOtherNetwork, bmcOtherNetwork, bmcNoNetwork}[r.IntN(4)]))
}
