// Package storeset runs one heartbeat monitor for each store, and follows changes of the stores and
// their timing. The agent and the helper both use it.
package storeset

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// Store is one shared storage location that holds heartbeats.
type Store struct {
	Name   string
	Device storagebeat.Device
}

// Opener prepares the device of a store, without touching the store. If the device is an io.Closer,
// it is closed after use.
type Opener func(s config.Store) (storagebeat.Device, error)

// ChildOpener returns an Opener whose devices work in child processes; see storagebeat.ChildMain.
func ChildOpener(command []string, cluster string) Opener {
	return func(s config.Store) (storagebeat.Device, error) {
		// The monitor bounds each operation by the timeout that is in force.
		child, err := storagebeat.NewChild(storagebeat.ChildConfig{
			Command: command, Type: s.Type, Path: s.Location(), Options: s.Options(), Cluster: cluster, Timeout: config.MaxIOTimeout,
		})
		if err != nil {
			return nil, fmt.Errorf("store %s: %w", s.Name, err)
		}
		return child, nil
	}
}

// All opens every store of a configuration.
func (open Opener) All(cfg *config.Config) (stores []Store, err error) {
	for _, s := range cfg.Heartbeat.Stores {
		dev, err := open(s)
		if err != nil {
			return nil, err
		}
		stores = append(stores, Store{s.Name, dev})
	}
	return stores, nil
}

// Options configures a Set.
type Options struct {
	Config *config.Live
	// Stores are the initial stores. Open opens those that are added later; if it is nil, the set of
	// stores never changes.
	Stores []Store
	Open   Opener
	// NewMonitor creates a store's monitor from a partial configuration that has the store, its hosts and its timing.
	NewMonitor func(storagebeat.MonitorConfig, storagebeat.Device) (*storagebeat.Monitor, error)
	Log        *slog.Logger
}

// Set holds the monitors. A nil Set has none.
type Set struct {
	o       Options
	current atomic.Pointer[view]

	members   []*monitoredStore // belongs to Run
	sequences storagebeat.Sequences
}

type view struct {
	monitors []*storagebeat.Monitor
	stores   []Store
}

type monitoredStore struct {
	Store
	config  config.Store // zero for a store that is not configured
	monitor *storagebeat.Monitor
	stop    context.CancelFunc // nil until it runs
	ended   sync.WaitGroup
}

// New makes the monitors of the first stores. It does no I/O.
func New(o Options) (*Set, error) {
	s, cfg := &Set{o: o}, o.Config.Current()
	for _, store := range o.Stores {
		if err := s.add(cfg, store); err != nil {
			return nil, err
		}
	}
	s.publish()
	return s, nil
}

// Monitors returns the present monitors. The caller must not modify the slice.
func (s *Set) Monitors() []*storagebeat.Monitor {
	if s == nil {
		return nil
	}
	return s.current.Load().monitors
}

// Stores returns the present stores. The caller must not modify the slice.
func (s *Set) Stores() []Store {
	if s == nil {
		return nil
	}
	return s.current.Load().stores
}

// Run writes and reads heartbeats until ctx ends. It returns when all monitors have.
func (s *Set) Run(ctx context.Context) {
	if s == nil {
		return
	}
	for ctx.Err() == nil {
		cfg, changed := s.o.Config.Watch()
		s.reconcile(ctx, cfg)
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	s.remove(s.members)
}

func (s *Set) reconcile(ctx context.Context, cfg *config.Config) {
	s.setTimingAndStart(ctx, cfg)
	if s.o.Open == nil {
		return
	}
	var gone []*monitoredStore
	s.members = slices.DeleteFunc(s.members, func(m *monitoredStore) bool {
		if m.config.Name == "" || slices.Contains(cfg.Heartbeat.Stores, m.config) {
			return false
		}
		gone = append(gone, m)
		s.o.Log.Info("store removed", "store", m.Name)
		return true
	})
	s.publish()
	s.remove(gone)
	for _, c := range cfg.Heartbeat.Stores {
		if slices.ContainsFunc(s.members, func(m *monitoredStore) bool { return m.Name == c.Name }) {
			continue
		}
		dev, err := s.o.Open(c)
		if err == nil {
			err = s.add(cfg, Store{c.Name, dev})
		}
		if err != nil {
			s.o.Log.Error("a new store cannot be used; correct its settings", "store", c.Name, "error", err)
			continue
		}
		s.o.Log.Info("store added", "store", c.Name)
	}
	s.publish()
	s.setTimingAndStart(ctx, cfg)
}

// setTimingAndStart gives each monitor the timing of cfg, and starts those that do not run yet.
func (s *Set) setTimingAndStart(ctx context.Context, cfg *config.Config) {
	t := cfg.Timing()
	for _, m := range s.members {
		err := m.monitor.SetTiming(storagebeat.Timing{Interval: t.WriteInterval, Slowest: t.Interval, StaleAfter: t.StaleAfter, Timeout: t.IOTimeout})
		if err != nil {
			s.o.Log.Error("a store keeps its previous timing", "error", err)
		}
		if m.stop == nil {
			var running context.Context
			running, m.stop = context.WithCancel(ctx)
			m.ended.Go(func() { _ = m.monitor.Run(running) }) // It always returns nil.
		}
	}
}

func (s *Set) add(cfg *config.Config, store Store) (err error) {
	m, t := &monitoredStore{Store: store}, cfg.Timing()
	if i := slices.IndexFunc(cfg.Heartbeat.Stores, func(c config.Store) bool { return c.Name == store.Name }); i >= 0 {
		m.config = cfg.Heartbeat.Stores[i]
	}
	m.monitor, err = s.o.NewMonitor(storagebeat.MonitorConfig{
		Store: store.Name, Cluster: cfg.Cluster, Hosts: cfg.Hypervisors(), Sequences: &s.sequences,
		Interval: t.WriteInterval, StaleAfter: t.StaleAfter, Timeout: t.IOTimeout,
	}, store.Device)
	if err == nil {
		s.members = append(s.members, m)
	}
	return err
}

// remove stops monitors and closes their devices. That takes two I/O timeouts at most.
func (s *Set) remove(members []*monitoredStore) {
	members = slices.DeleteFunc(slices.Clone(members), func(m *monitoredStore) bool { return m.stop == nil })
	for _, m := range members {
		m.stop()
	}
	for _, m := range members {
		m.ended.Wait()
		if c, ok := m.Device.(io.Closer); ok && s.o.Open != nil {
			if err := c.Close(); err != nil {
				s.o.Log.Warn("a store did not close", "store", m.Name, "error", err)
			}
		}
	}
}

func (s *Set) publish() {
	v := &view{}
	for _, m := range s.members {
		v.monitors, v.stores = append(v.monitors, m.monitor), append(v.stores, m.Store)
	}
	s.current.Store(v)
}
