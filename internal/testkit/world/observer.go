package world

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// GuestObserver looks at a machine's guests from outside, for one run of an agent. It is a guestwatch.Observer.
type GuestObserver struct {
	h *Hypervisor
	// The world's lock guards the others.
	watches map[haven.VMID]watch
	samples int
}

// watch is the state of a VM at its previous sample.
type watch struct {
	qemu   *qemu
	second int64
	resets int
}

// GuestObserver returns an observer for the machine's present boot. It watches nothing yet.
func (m *Machine) GuestObserver() *GuestObserver { return &GuestObserver{h: m.Hypervisor()} }

// Sample returns what has happened since the previous call. It can begin to watch a VM only while libvirt answers.
func (o *GuestObserver) Sample(_ context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample {
	m := o.h.m
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.on || m.boot != o.h.boot {
		return nil
	}
	m.w.runGuests()
	o.samples++
	libvirtAnswers := m.hung == nil && !m.down
	samples := make(map[haven.VMID]gueststatus.Sample, len(vms))
	watches := make(map[haven.VMID]watch, len(vms))
	for _, id := range vms {
		v := m.vms[id]
		if v == nil || !v.info.State.Present() {
			continue
		}
		before := o.watches[id]
		watched := before.qemu == v.qemu
		if !watched && !libvirtAnswers {
			continue
		}
		sample := gueststatus.Sample{Interfaces: v.interfaces(watched), InterfacesKnown: true}
		if libvirtAnswers {
			sample.QEMUAnswers = v.qemuAnswers()
		}
		if watched {
			sample.Resets = v.qemu.resets - before.resets
		}
		if watched && len(v.nics) > 0 {
			sample.Interfaces[0].Traffic = o.traffic(&v.qemu.tap, before.second, local)
		}
		samples[id] = sample
		watches[id] = watch{qemu: v.qemu, second: m.w.second, resets: v.qemu.resets}
	}
	o.watches = watches
	return samples
}

// Close stops watching all VMs.
func (o *GuestObserver) Close() error {
	o.h.m.w.mu.Lock()
	defer o.h.m.w.mu.Unlock()
	o.watches = nil
	return nil
}

func (v *vm) qemuAnswers() haven.Tri {
	switch {
	case v.info.State == haven.VMMigrating, v.info.State == haven.VMIncoming: // libvirt is busy with that job.
		return haven.Unknown
	case !v.qemu.hangs():
		return haven.Yes
	case time.Since(v.qemu.hungSince) > gueststatus.SampleInterval:
		return haven.No
	}
	return haven.Unknown
}

// interfaces describes the VM's interfaces, without their traffic.
func (v *vm) interfaces(watched bool) (all []gueststatus.Interface) {
	for i, n := range v.nics {
		view := gueststatus.Interface{MAC: n.mac, Network: n.network, Attached: haven.Yes, Watched: watched}
		if v.qemu.detached {
			view.Attached = haven.No
			view.Problem = fmt.Sprintf("its interface vnet%d is not a port of %s", i, n.network)
			view.Fix = fmt.Sprintf("ip link set vnet%d master %s", i, n.network.Name)
		}
		all = append(all, view)
	}
	return all
}

// traffic returns the frames that have passed a tap after a second.
func (o *GuestObserver) traffic(t *tap, after int64, local []string) gueststatus.Traffic {
	return gueststatus.Traffic{
		Sent:         t.sent > after,
		SentARP:      t.sentARP > after,
		SentTo:       o.onePerFamily(t.sentTo, after, local),
		ReceivedFrom: o.onePerFamily(t.receivedFrom, after, local),
	}
}

// onePerFamily selects a recent peer beyond the host for each version of IP. Several peers take turns.
func (o *GuestObserver) onePerFamily(last map[gueststatus.Peer]int64, after int64, local []string) (peers []gueststatus.Peer) {
	for _, family := range families() {
		var macs []string
		for peer, second := range last {
			if peer.Family == family && second > after && !slices.Contains(local, peer.MAC) {
				macs = append(macs, peer.MAC)
			}
		}
		if len(macs) > 0 {
			slices.Sort(macs)
			peers = append(peers, gueststatus.Peer{Family: family, MAC: macs[o.samples%len(macs)]})
		}
	}
	return peers
}
