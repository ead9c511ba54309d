package nfsgate

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// tapHook is a way to filter what a device receives. For a tap, that is what the guest sends.
type tapHook interface {
	// ensure attaches p to the devices that lack it, in place of the filters of earlier processes.
	ensure(ctx context.Context, devices []int, p *program) error
	// clear detaches Haven's filters from a device.
	clear(device int) error
}

// FilterTaps attaches or repairs the guests' filter on the devices with the given indexes, and removes it from all
// others. It skips a device that has vanished. FilterNFS must have succeeded before.
func (g *Gate) FilterTaps(ctx context.Context, devices []int) (err error) {
	if g.page == nil {
		return errors.New("the NFS filter is not attached")
	}
	if g.guests == nil {
		if g.guests, err = load(guestProgram(g.page.array)); err != nil {
			return err
		}
	}
	err = g.tapHook().ensure(ctx, devices, g.guests)
	if g.filtered != nil && slices.Equal(devices, g.filtered) {
		return err
	}
	return errors.Join(err, g.clearTapsExcept(devices))
}

func (g *Gate) clearTapsExcept(keep []int) error {
	g.filtered = nil
	all, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, device := range all {
		if slices.Contains(keep, device.Index) {
			continue
		}
		if err := g.tapHook().clear(device.Index); err != nil && !errors.Is(err, unix.ENODEV) {
			return fmt.Errorf("remove the filter from %s: %w", device.Name, err)
		}
	}
	g.filtered = append([]int{}, keep...)
	return nil
}

func (g *Gate) tapHook() tapHook {
	const loopback = 1
	if g.taps != nil {
		return g.taps
	}
	g.taps = tcx{}
	if _, err := tcxIngress(loopback).programs(); errors.Is(err, unix.EINVAL) {
		g.taps = &ingressQdisc{}
	}
	return g.taps
}

// attachError names the device on which a filter failed. It returns nil if err is nil or the device has vanished.
func attachError(device int, err error) error {
	if err == nil || errors.Is(err, unix.ENODEV) {
		return nil
	}
	name := fmt.Sprintf("device %d", device)
	if found, err := net.InterfaceByIndex(device); err == nil {
		name = found.Name
	}
	return fmt.Errorf("attach the filter to %s: %w", name, err)
}

// tcx is the hook of Linux 6.6 and later. It runs before all qdiscs, and no tc command touches it.
type tcx struct{}

func tcxIngress(device int) hook {
	return hook{target: device, kind: ebpf.AttachTCXIngress, anchor: link.Head()}
}

func (tcx) ensure(_ context.Context, devices []int, p *program) error {
	var first error
	for _, device := range devices {
		if err := attachError(device, tcxIngress(device).ensure(p)); first == nil {
			first = err
		}
	}
	return first
}

func (tcx) clear(device int) error { return tcxIngress(device).detachExcept(0) }
