// Package guestobserver looks at the guests of a real host from outside: at their QEMU processes, their taps, and the
// Ethernet headers of their frames. It sends no frame and changes no device. Package gueststatus draws the conclusions.
package guestobserver

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// qemuTimeout bounds the calls to libvirt of one sample.
	qemuTimeout = 2 * time.Second
	// closeTimeout bounds Close.
	closeTimeout = 5 * time.Second
)

// Observer samples the guests of this host. It is not safe for concurrent use.
type Observer struct {
	virt *libvirt.Client
	qemu *libvirt.QEMUWatch
	// idle holds the network while no goroutine is using it. A network driver that hangs blocks every request about
	// devices, so a sample does not wait for the previous one.
	idle chan *network
}

// New returns an observer that gets the VMs' interfaces from the inventories of virt, and their resets from its events.
func New(virt *libvirt.Client, openVSwitch uplink.Dialer, log *slog.Logger) *Observer {
	o := &Observer{virt: virt, qemu: virt.WatchQEMU(gueststatus.SampleInterval), idle: make(chan *network, 1)}
	o.idle <- &network{openVSwitch: openVSwitch, service: virt.Service, log: log}
	return o
}

// Sample returns what it has seen of the VMs since the previous call, and stops watching all others. local has the MAC
// addresses of all VMs on this host.
func (o *Observer) Sample(ctx context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample {
	result := o.startNetworkSample(ctx, vms, local)
	qemuCtx, cancel := context.WithTimeout(ctx, qemuTimeout)
	defer cancel()
	answers := o.qemu.Check(qemuCtx, time.Now(), vms)
	resets := o.virt.TakeResets()

	var interfaces map[haven.VMID][]gueststatus.Interface
	select {
	case interfaces = <-result:
	case <-ctx.Done():
	}
	samples := make(map[haven.VMID]gueststatus.Sample, len(vms))
	for _, id := range vms {
		list, known := interfaces[id]
		samples[id] = gueststatus.Sample{QEMUAnswers: answers[id], Resets: resets[id], Interfaces: list, InterfacesKnown: known}
	}
	return samples
}

// startNetworkSample returns a channel for the result. That is nil if the previous sample has not ended.
func (o *Observer) startNetworkSample(ctx context.Context, vms []haven.VMID, local []string) <-chan map[haven.VMID][]gueststatus.Interface {
	defined := make(map[haven.VMID]libvirt.VMInterfaces, len(vms))
	for _, id := range vms {
		interfaces, known := o.virt.Interfaces(id)
		if known {
			defined[id] = interfaces
		}
	}
	addresses := parseMACs(local)
	result := make(chan map[haven.VMID][]gueststatus.Interface, 1)
	select {
	case n := <-o.idle:
		go func() {
			sampled := n.sample(ctx, defined, addresses)
			o.idle <- n
			result <- sampled
		}()
	default:
		result <- nil
	}
	return result
}

// Close stops watching all VMs.
func (o *Observer) Close() error {
	closed := make(chan struct{})
	go func() {
		n := <-o.idle
		n.close()
		o.idle <- n
		close(closed)
	}()
	select {
	case <-closed:
		return nil
	case <-time.After(closeTimeout):
		return errors.New("stop watching the guests' interfaces: the kernel does not answer")
	}
}
