package diagnose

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
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/agent/members"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
)

// Bounds of an examination of this host.
const (
	// factsTimeout is less than who asks waits, so that what was found out is told.
	factsTimeout   = 7 * time.Second
	ReachTimeout   = time.Second
	ReachedAtOnce  = 16
	vmsLookedAt    = 64 // definitions that are read, to see where disks are
	vmListTimeout  = 3 * time.Second
	vmNamesPerDisk = 5
)

// Facts tells of this host what the doctor wants to know. It changes nothing.
func (dr *Doctor) Facts(ctx context.Context) doctor.Facts {
	ctx, cancel := context.WithTimeout(ctx, factsTimeout)
	defer cancel()
	f := doctor.Facts{Host: dr.d.Host, Version: dr.d.Version, Agent: true}
	var reach []doctor.Reach
	var around sync.WaitGroup
	var locks []doctor.LockPlace
	around.Go(func() { reach = dr.reachAll(ctx) })
	around.Go(func() { locks = dr.lockPlacesOf(ctx, dr.d.Host) })
	m := MachineFacts{}
	if dr.d.Machine != nil {
		reading, end := context.WithTimeout(ctx, MachineTimeout)
		var err error
		if m, err = dr.d.Machine.Examine(reading, dr.d.Config.File(), dr.d.Config, dr.d.Host); err != nil {
			m.Data = doctor.Volume{Path: dr.d.Config.DataDir, Error: err.Error()}
		}
		end()
		f.Config, f.Clock, f.Certificates, f.Data, f.Watchdog, f.Boot = m.Config, m.Clock, m.Certificates, m.Data, m.Watchdog, m.Boot
	}
	if f.Config.Shared == nil {
		shareConfig(&f.Config, dr.d.Config)
	}
	f.Watchdog.View = dr.d.SelfFence.ViewWatchdog()
	if keys := dr.d.Consensus.Gossip.Keys(); len(keys) > 0 {
		f.GossipKey = keys[0].ID
	}
	f.Stores = dr.storeFacts(m.Mounts)
	if dr.d.Hypervisor != nil {
		f.VMs, f.Disks = VmFacts(ctx, dr.d.Hypervisor, dr.d.Definitions.ProtectedHere(), m)
	}
	around.Wait()
	f.Reach, f.Locks, f.ListsLocks = reach, locks, true
	return f
}

// storeFacts is what this agent's own beats and readings found out.
func (dr *Doctor) storeFacts(mounts string) (all []doctor.Store) {
	for _, snap := range dr.d.Heartbeats.Snapshots() {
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
		s.Mount = MountOfStore(s, mounts)
		all = append(all, s)
	}
	return all
}

func MountOfStore(s doctor.Store, mounts string) *doctor.Mount {
	if m, ok := doctor.MountOf(mounts, s.Place); ok && (s.Type == "" || s.Type == "dir") {
		return &m
	}
	return nil
}

// VmFacts asks the VM manager.
func VmFacts(ctx context.Context, hyp vms.Hypervisor, protected func(haven.VMID) bool, m MachineFacts) (*doctor.VMManager, []doctor.DiskDir) {
	v := &doctor.VMManager{Locks: m.Locks}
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
			} else if mount, ok := doctor.MountOf(m.Mounts, disk); ok {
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
func (dr *Doctor) reachAll(ctx context.Context) []doctor.Reach {
	return EachOther(dr.d.Config.HostIDs(), dr.d.Host, func(id haven.HostID) doctor.Reach {
		r := doctor.Reach{To: id}
		ctx, cancel := context.WithTimeout(ctx, 2*ReachTimeout)
		defer cancel()
		conf, _ := dr.d.Config.Host(id)
		var hello, stream error
		var both sync.WaitGroup
		both.Go(func() { r.Helper, r.HelperWhy = dr.helperWord(ctx, id) })
		both.Go(func() { _, hello = dr.d.Peers.Hello.Call(ctx, id, peer.None{}) })
		both.Go(func() { stream = Connect(ctx, dr.d.Net, members.HostPort(conf.Address, dr.d.Config.Gossip.Port)) })
		_, packet := dr.d.Consensus.Gossip.Ping(id)
		both.Wait()
		r.API, r.GossipTCP, r.GossipUDP = AnswerOf(hello), AnswerOf(stream), doctor.AnswerOpen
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
func (dr *Doctor) helperWord(ctx context.Context, id haven.HostID) (doctor.Answer, string) {
	if conf, _ := dr.d.Config.Host(id); dr.d.Helper == nil || conf.Role == haven.RoleWitness {
		return doctor.AnswerNone, ""
	}
	switch is, words := dr.d.Helper(ctx, id); {
	case is == haven.Yes && words != detect.HelperWrongPassword:
		return doctor.AnswerOpen, ""
	case is == haven.No:
		return doctor.AnswerSilent, words
	default:
		return doctor.AnswerWrong, words
	}
}

// EachOther asks about all hosts but one, some at once.
func EachOther(hosts []haven.HostID, self haven.HostID, try func(haven.HostID) doctor.Reach) []doctor.Reach {
	others := slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return id == self })
	all := make([]doctor.Reach, len(others))
	slots := make(chan struct{}, ReachedAtOnce)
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

// Dialer is the part of a netx.Stack that opens connections.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

func Connect(ctx context.Context, d Dialer, addr string) error {
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// AnswerOf says what came of a try.
func AnswerOf(err error) doctor.Answer {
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

// ServeFacts answers another agent's doctor.
func (dr *Doctor) ServeFacts(ctx context.Context, _ haven.HostID, _ peer.None) (doctor.Facts, error) {
	return dr.Facts(ctx), nil
}
