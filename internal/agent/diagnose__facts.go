package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
)

// Bounds of an examination of this host.
const (
	// factsTimeout is less than who asks waits, so that what was found out is told.
	factsTimeout   = 7 * time.Second
	reachTimeout   = time.Second
	reachedAtOnce  = 16
	vmsLookedAt    = 64 // definitions that are read, to see where disks are
	vmListTimeout  = 3 * time.Second
	vmNamesPerDisk = 5
)

// Facts tells of this host what the doctor wants to know. It changes nothing.
func (dr *diagnoseDoctor) Facts(ctx context.Context) doctor.Facts {
	ctx, cancel := context.WithTimeout(ctx, factsTimeout)
	defer cancel()
	f := doctor.Facts{Host: dr.d.Host, Version: dr.d.Version, Agent: true}
	var reach []doctor.Reach
	var around sync.WaitGroup
	var locks []doctor.LockPlace
	around.Go(func() { reach = dr.reachAll(ctx) })
	around.Go(func() { locks = dr.lockPlacesOf(ctx, dr.d.Host) })
	m := machineFacts{}
	if dr.d.Machine != nil {
		reading, end := context.WithTimeout(ctx, machineTimeout)
		var err error
		if m, err = dr.d.Machine.examine(reading, dr.d.Config.File(), dr.d.Config, dr.d.Host); err != nil {
			m.Data = doctor.Volume{Path: dr.d.Config.DataDir, Error: err.Error()}
		}
		end()
		f.Config, f.Clock, f.Certificates, f.Data, f.Watchdog, f.Boot = m.Config, m.Clock, m.Certificates, m.Data, m.Watchdog, m.Boot
	}
	if f.Config.Shared == nil {
		shareConfig(&f.Config, dr.d.Config)
	}
	f.Watchdog.View = dr.d.SelfFence.viewWatchdog()
	if keys := dr.d.Consensus.cluster.Keys(); len(keys) > 0 {
		f.GossipKey = keys[0].ID
	}
	f.Stores = dr.storeFacts(m.mounts)
	if dr.d.Hypervisor != nil {
		f.VMs, f.Disks = vmFacts(ctx, dr.d.Hypervisor, dr.d.Definitions.protectedHere(), m)
	}
	around.Wait()
	f.Reach, f.Locks, f.ListsLocks = reach, locks, true
	return f
}

// storeFacts is what this agent's own beats and readings found out.
func (dr *diagnoseDoctor) storeFacts(mounts string) (all []doctor.Store) {
	for _, snap := range dr.d.Heartbeats.snapshots() {
		h := snap.Health
		s := doctor.Store{
			Name: snap.Store, Error: h.Problem, Hung: client.MillisOf(h.HungFor), Read: client.MillisOf(h.ReadLatency), Write: client.MillisOf(h.WriteLatency),
			Limit: client.MillisOf(dr.d.Config.Heartbeat.IOTimeout),
		}
		for _, c := range dr.d.Config.Heartbeat.Stores {
			if c.Name == snap.Store {
				s.Type, s.Place = c.Type, c.Place()
			}
		}
		s.Mount = mountOfStore(s, mounts)
		all = append(all, s)
	}
	return all
}

func mountOfStore(s doctor.Store, mounts string) *doctor.Mount {
	if m, ok := doctor.MountOf(mounts, s.Place); ok && (s.Type == "" || s.Type == "dir") {
		return &m
	}
	return nil
}

// vmFacts asks the VM manager.
func vmFacts(ctx context.Context, hyp Hypervisor, protected func(haven.VMID) bool, m machineFacts) (*doctor.VMManager, []doctor.DiskDir) {
	v := &doctor.VMManager{Locks: m.locks}
	ctx, cancel := context.WithTimeout(ctx, vmListTimeout)
	defer cancel()
	begun := time.Now()
	inv, err := hyp.Inventory(ctx)
	v.Took = client.MillisOf(time.Since(begun))
	switch {
	case err != nil:
		v.Error = err.Error()
	case !inv.Complete:
		v.Error = inv.Why
	}
	var dirs []doctor.DiskDir
	for i, vm := range inv.VMs {
		if vm.Autostart && protected(vm.ID) {
			v.Autostart = append(v.Autostart, vm.Name)
		}
		if i >= vmsLookedAt || ctx.Err() != nil || v.Error != "" {
			continue
		}
		xml, err := hyp.Definition(ctx, vm.ID)
		if err != nil {
			continue // It went away, or is told of by the inventory.
		}
		disks, _ := hyp.Disks(xml) // A definition that cannot be read has none.
		for _, disk := range disks {
			if strings.HasPrefix(disk, "/dev/") {
				v.Devices = addName(v.Devices, vm.Name)
			} else if mount, ok := doctor.MountOf(m.mounts, disk); ok {
				dirs = addDisk(dirs, mount, vm.Name)
			}
		}
	}
	offers, _ := hyp.Offers(ctx) // What it does not tell is not compared.
	v.QEMU, v.Libvirt = offers.QEMU, offers.Libvirt
	return v, dirs
}

func addName(names []string, name string) []string {
	if len(names) >= vmNamesPerDisk || slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

func addDisk(dirs []doctor.DiskDir, mount doctor.Mount, vm string) []doctor.DiskDir {
	for i := range dirs {
		if dirs[i].Mount.Point == mount.Point {
			dirs[i].VMs = addName(dirs[i].VMs, vm)
			return dirs
		}
	}
	return append(dirs, doctor.DiskDir{Mount: mount, VMs: []string{vm}})
}

// reachAll tries the ports of all other hosts.
func (dr *diagnoseDoctor) reachAll(ctx context.Context) []doctor.Reach {
	return eachOther(dr.d.Config.HostIDs(), dr.d.Host, func(id haven.HostID) doctor.Reach {
		r := doctor.Reach{To: id}
		ctx, cancel := context.WithTimeout(ctx, 2*reachTimeout)
		defer cancel()
		conf, _ := dr.d.Config.Host(id)
		var hello, stream error
		var both sync.WaitGroup
		both.Go(func() { r.Helper, r.HelperWhy = dr.helperWord(ctx, id) })
		both.Go(func() { _, hello = dr.d.Peers.Hello.Call(ctx, id, peer.None{}) })
		both.Go(func() { stream = connect(ctx, dr.d.Net, hostPort(conf.Address, dr.d.Config.Gossip.Port)) })
		_, packet := dr.d.Consensus.cluster.Ping(id)
		both.Wait()
		r.API, r.GossipTCP, r.GossipUDP = answerWord(hello), answerWord(stream), doctor.AnswerOpen
		if packet != nil {
			r.GossipUDP = doctor.AnswerSilent
		}
		if r.API == doctor.AnswerWrong {
			r.Why = hello.Error()
		}
		return r
	})
}

// helperWord says how a host's helper answers.
func (dr *diagnoseDoctor) helperWord(ctx context.Context, id haven.HostID) (doctor.Answer, string) {
	if conf, _ := dr.d.Config.Host(id); dr.d.Helper == nil || conf.Role == haven.RoleWitness {
		return doctor.AnswerNone, ""
	}
	switch is, words := dr.d.Helper(ctx, id); {
	case is == haven.Yes && words != helperRefuses:
		return doctor.AnswerOpen, ""
	case is == haven.No:
		return doctor.AnswerSilent, words
	default:
		return doctor.AnswerWrong, words
	}
}

// eachOther asks about all hosts but one, some at once.
func eachOther(hosts []haven.HostID, self haven.HostID, try func(haven.HostID) doctor.Reach) []doctor.Reach {
	others := slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return id == self })
	all := make([]doctor.Reach, len(others))
	slots := make(chan struct{}, reachedAtOnce)
	var wg sync.WaitGroup
	for i, id := range others {
		slots <- struct{}{}
		wg.Go(func() {
			all[i] = try(id)
			<-slots
		})
	}
	wg.Wait()
	return all
}

// dialer is the part of a netx.Stack that opens connections.
type dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

func connect(ctx context.Context, d dialer, addr string) error {
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// answerWord says what came of a try.
func answerWord(err error) doctor.Answer {
	if err == nil {
		return doctor.AnswerOpen
	}
	if _, answered := errors.AsType[*client.Error](err); answered {
		return doctor.AnswerOpen
	}
	_, cert := errors.AsType[*tls.CertificateVerificationError](err)
	_, record := errors.AsType[tls.RecordHeaderError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return doctor.AnswerRefused
	case cert, record, errors.Is(err, pki.ErrWrongIdentity), op != nil && op.Op == "remote error":
		return doctor.AnswerWrong
	}
	return doctor.AnswerSilent
}

// serveFacts answers another agent's doctor.
func (dr *diagnoseDoctor) serveFacts(ctx context.Context, _ haven.HostID, _ peer.None) (doctor.Facts, error) {
	return dr.Facts(ctx), nil
}
