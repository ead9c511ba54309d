package system

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// CollectFacts collects the facts for "haven doctor" when no agent on this host answers. It makes its own
// connections to libvirt, the stores and the fence devices, takes no lock and changes nothing. It reads
// the configuration from file and ignores r.Config.
func (r Real) CollectFacts(ctx context.Context, file string) doctor.Collected {
	s := doctor.Collected{By: r.Host, Now: time.Now(), LocalOnly: true}
	f := doctor.Facts{Host: r.Host, Version: r.Version}
	// Allow twice the time that an agent does. No other agent is waiting for this result, and a timeout
	// would keep a host that is merely busy from passing the checks of "haven join".
	reading, end := context.WithTimeout(ctx, 2*diagnose.MachineTimeout)
	m, err := diagnose.NewMachine("/", r.ConfigOptions...).Examine(reading, file, nil, r.Host)
	end()
	if err != nil {
		f.Data = doctor.Volume{Path: file, Error: err.Error()}
		s.Facts = []doctor.Facts{f}
		return s
	}
	f = m.Facts
	f.Host, f.Version = r.Host, r.Version
	if r.Config = m.FileConfig; r.Config != nil { // FileConfig is nil if the file is invalid.
		r.addConfiguredFacts(ctx, &f, &s, m)
	}
	s.Facts = []doctor.Facts{f}
	return s
}

// addConfiguredFacts adds the facts that need a valid configuration.
func (r Real) addConfiguredFacts(ctx context.Context, f *doctor.Facts, s *doctor.Collected, m diagnose.MachineFacts) {
	self, ok := r.Config.Host(r.Host)
	if !ok {
		f.Config.Problems = append(f.Config.Problems, doctor.Problem{
			At: f.Config.File + ": hosts", What: fmt.Sprintf("this host, %s, is not listed", r.Host),
			Advice: "Add it, or start havend with --host NAME, using its name in that list.",
		})
		return
	}
	if path := r.Config.Gossip.KeyFile; !config.IsCredential(path) {
		if keys, err := keyring.LoadGossipKeys(path); err == nil { // The configuration check reports the error.
			f.GossipKey = keys[0].ID()
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { f.Reach = r.probePorts(ctx) })
	wg.Go(func() { s.Devices = r.testFences(ctx) })
	if self.Role != haven.RoleWitness {
		wg.Go(func() { f.Stores = r.readStores(ctx, m.Mounts) })
		wg.Go(func() { f.VMs, f.Disks = r.askLibvirt(ctx, m) })
	}
	wg.Wait()
	f.Locks = diagnose.LockPlacesFromDisks(r.Config, f.Disks)
}

// askLibvirt queries libvirt over a new connection.
func (r Real) askLibvirt(ctx context.Context, m diagnose.MachineFacts) (*doctor.VMManager, []doctor.DiskDir) {
	virt := libvirt.New(libvirt.Options{Socket: r.Config.Libvirt.Socket, Host: r.Host, Net: netx.Real{}, Log: r.Log})
	defer virt.Close()
	taken, err := vms.AutostartFile(filepath.Join(r.Config.DataDir, vms.AutostartFileName)).Load()
	if err != nil {
		return &doctor.VMManager{Error: "cannot read the list of VMs whose autostart Haven manages: " + err.Error()}, nil
	}
	// Haven takes over the autostart of each protected VM.
	protected := func(id haven.VMID) bool { was, is := taken[id]; return is && was.Protected() }
	return diagnose.VMFacts(ctx, libvirt.Hypervisor{Client: virt}, protected, m)
}

// readStores reads each store once.
func (r Real) readStores(ctx context.Context, mounts string) []doctor.Store {
	all := make([]doctor.Store, len(r.Config.Heartbeat.Stores))
	var wg sync.WaitGroup
	for i, c := range r.Config.Heartbeat.Stores {
		wg.Go(func() {
			s := doctor.Store{Name: c.Name, Type: c.Type, Place: c.Location(), Limit: client.MillisOf(r.Config.Heartbeat.IOTimeout)}
			s.Mount = diagnose.MountOfStore(s, mounts)
			begun := time.Now()
			err := r.readStore(ctx, c)
			if took := client.MillisOf(time.Since(begun)); err == nil {
				s.Read = took
			} else if s.Error = err.Error(); errors.Is(err, storagebeat.ErrTimeout) || errors.Is(err, storagebeat.ErrStuck) {
				s.HungFor = took
			}
			s.Stale = errors.Is(err, syscall.ESTALE)
			all[i] = s
		})
	}
	wg.Wait()
	return all
}

func (r Real) readStore(ctx context.Context, c config.Store) (err error) {
	child, err := storagebeat.NewChild(storagebeat.ChildConfig{
		Command: r.StoreChild, Type: c.Type, Path: c.Location(), Options: c.Options(), Cluster: r.Config.Cluster, Timeout: r.Config.Heartbeat.IOTimeout,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, child.Close()) }()
	_, err = child.ReadAll(ctx)
	return err
}

// probePorts tries the TCP ports of the other hosts. Gossip over UDP cannot be tested without an
// agent.
func (r Real) probePorts(ctx context.Context) []doctor.Reach {
	return diagnose.ProbeOtherHosts(r.Config.HostIDs(), r.Host, func(id haven.HostID) doctor.Reach {
		h, _ := r.Config.Host(id)
		ctx, cancel := context.WithTimeout(ctx, 2*diagnose.ReachTimeout)
		defer cancel()
		return doctor.Reach{
			To:        id,
			API:       diagnose.ClassifyConnection(diagnose.Connect(ctx, netx.Real{}, members.HostPort(h.Address, r.Config.API.Port))),
			GossipTCP: diagnose.ClassifyConnection(diagnose.Connect(ctx, netx.Real{}, members.HostPort(h.Address, r.Config.Gossip.Port))),
		}
	})
}

// testFences tests the fence devices of all hosts, because this host may have to use them.
func (r Real) testFences(ctx context.Context) []doctor.Devices {
	secrets := r.cachedSecrets()
	levels, err := r.Fences(secrets)
	defer power.CloseSessions(levels)
	if err != nil {
		return nil // The configuration check reports the error.
	}
	storage, err := r.StorageFences(secrets)
	if err != nil {
		return nil
	}
	hosts := r.Config.Hypervisors()
	all := make([]doctor.Devices, len(hosts))
	slots := make(chan struct{}, diagnose.MaxParallelProbes)
	var wg sync.WaitGroup
	for i, id := range hosts {
		all[i].Host = id
		for l, level := range levels[id] {
			for _, dev := range level {
				all[i].Devices = append(all[i].Devices, client.DeviceStatus{Device: dev.Name, Level: l + 1})
			}
		}
		for _, dev := range storage[id] {
			all[i].Devices = append(all[i].Devices, client.DeviceStatus{Device: dev.Name, Storage: true})
		}
		for k, dev := range append(slices.Concat(levels[id]...), storage[id]...) {
			slots <- struct{}{}
			wg.Go(func() {
				r.testFence(ctx, id, dev, &all[i].Devices[k])
				<-slots
			})
		}
	}
	wg.Wait()
	return all
}

// testFence tests one fence device of host id, and writes the result into w.
func (r Real) testFence(ctx context.Context, id haven.HostID, dev power.Device, w *client.DeviceStatus) {
	ctx, cancel := context.WithTimeout(ctx, min(dev.SessionLimit(), power.OperatorWait))
	defer cancel()
	t := fencing.TestDevice(ctx, fencing.Device{Host: id, Key: dev.Key, Driver: dev.Driver}, true)
	err := t.Err
	if err == nil {
		err = t.Weak // any reason why the device, although readable, would not switch the power
	}
	w.Tested, w.Power, w.GUID, w.Restore = time.Now(), t.Reading.State, string(t.Reading.GUID), string(t.Reading.Restore)
	w.Took = client.MillisOf(t.Reading.Finish.Sub(t.Reading.Start))
	if err != nil {
		failure := fencing.FailureOf(err)
		w.Failed, w.Detail, w.Advice = string(failure), fencing.Explain(err), strings.ReplaceAll(failure.Advice(), "{host}", string(id))
	}
	if w.NewPin = fencing.PresentedPin(err); w.NewPin != "" {
		w.Advice = power.NewKeyAdvice(r.Config, id, dev.Name, w.NewPin)
	}
}
