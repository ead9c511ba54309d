// Package ceph is the fence driver that cuts a host off from a Ceph cluster. It puts the
// host's addresses on the OSD blocklist, which rejects every client at those addresses.
//
// The monitors commit an entry as a new epoch of the OSD map, and the OSDs learn of it a
// little later. The driver does not wait for them, because some may be down with the host.
// It need not: a QEMU that starts afterwards gets that epoch or a newer one from the
// monitors and sends it with each request, and an OSD serves no request before it has the
// request's epoch. So the old copy cannot write an object that the new copy has read or
// written. This does not hold for a client that was connected before the cut, such as a
// mapped RBD, so the driver proves nothing for those.
//
// The package also removes a dead host's locks from RBD images; see Unlocker.
//
// The commands go through the programs ceph and rbd, so no build needs librados for this.
package ceph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

const (
	// lifetime is how long an entry lasts. Ceph has none without an end, and its default is an hour.
	lifetime = 10 * 365 * 24 * time.Hour
	// leastLifetime is the least that must be left of an entry. One with less was made by
	// somebody else, and would let the host back in by itself.
	leastLifetime = 365 * 24 * time.Hour
)

// Config describes one host's access to one Ceph cluster.
type Config struct {
	// Program runs the ceph program. It must allow one process for each address at a time.
	Program Runner
	// Conf, User and Keyring are passed to it as --conf, --id and --keyring, unless empty.
	Conf, User, Keyring string
	// Addresses are all addresses from which the host may reach Ceph.
	Addresses []netip.Addr
	// Own are the configured addresses of the host that runs the driver, which it never
	// blocklists.
	Own []netip.Addr
	// Source returns the address from which this machine would reach another. If it is set,
	// the driver fails while this machine reaches a monitor from an address that is not in
	// Own: the other hosts' addresses are then likely to be incomplete too.
	Source func(context.Context, netip.AddrPort) (netip.Addr, error)
}

// Driver is a fencing.Driver for one host.
type Driver struct {
	cfg Config
	// wasOff is whether the host was cut off after the last call.
	wasOff atomic.Bool
}

var (
	_ fencing.Driver   = (*Driver)(nil)
	_ fencing.Examiner = (*Driver)(nil)
)

// New checks the configuration and returns a driver. It runs nothing.
func New(cfg Config) (*Driver, error) {
	if cfg.Program == nil || len(cfg.Addresses) == 0 {
		return nil, errors.New("ceph: a program and at least one address are needed")
	}
	cfg.Addresses, cfg.Own = canonical(cfg.Addresses), canonical(cfg.Own)
	for _, a := range cfg.Addresses {
		if !a.IsValid() || a.IsUnspecified() {
			return nil, fmt.Errorf("ceph: %s is not the address of a host", a)
		}
	}
	return &Driver{cfg: cfg}, nil
}

// canonical returns the addresses as Ceph lists them, each once.
func canonical(addresses []netip.Addr) []netip.Addr {
	var all []netip.Addr
	for _, a := range addresses {
		if a = a.Unmap().WithZone(""); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// Power reports off if every address of the host has a lasting entry, and otherwise on.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	state, err := d.run(ctx)
	if err == nil {
		err = d.checkSource(ctx, state.monitors)
	}
	r.Finish = time.Now()
	if err != nil {
		return r, fmt.Errorf("read the Ceph blocklist: %w", err)
	}
	r.State = haven.PowerOff
	for _, a := range d.cfg.Addresses {
		if !state.hasLongTermEntry(a) {
			r.State = haven.PowerOn
		}
	}
	d.wasOff.Store(r.State == haven.PowerOff)
	return r, nil
}

// Set blocklists the host's addresses for ActionOff, and removes the entries for ActionOn.
// It succeeds only if the monitors then list the result.
//
// Clients that are still running on the host can write again after ActionOn, so the caller
// must stop them first.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	if action != haven.ActionOff && action != haven.ActionOn {
		return fmt.Errorf("%w: the Ceph blocklist has no action %s", fencing.ErrUnsupported, action)
	}
	off := action == haven.ActionOff
	if i := slices.IndexFunc(d.cfg.Addresses, func(a netip.Addr) bool { return slices.Contains(d.cfg.Own, a) }); off && i >= 0 {
		return fmt.Errorf("%w: %s is an address of this host, which does not blocklist itself", fencing.ErrUnsupported, d.cfg.Addresses[i])
	}
	if off && d.wasOff.Load() {
		// The master repeats a cut, and each addition makes a new OSD map for the whole cluster.
		if r, err := d.Power(ctx); err != nil || r.State == haven.PowerOff {
			return err
		}
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	// The monitors commit about once a second, so commands in a row would take a second each.
	errs := make([]error, len(d.cfg.Addresses))
	var commands sync.WaitGroup
	for i, a := range d.cfg.Addresses {
		commands.Go(func() {
			if off {
				errs[i] = d.block(ctx, permit, a)
			} else {
				errs[i] = d.unblock(ctx, a)
			}
		})
	}
	commands.Wait()
	err := cmp.Or(errs...)
	d.wasOff.Store(off && err == nil)
	return err
}

func (d *Driver) block(ctx context.Context, permit fencing.Permit, a netip.Addr) error {
	add := fmt.Sprintf("osd blocklist add %s %d", entityAddr(a, 0), int64(lifetime/time.Second))
	state, err := d.run(ctx, add)
	if _, listed := state.blocked[a]; listed && !state.hasLongTermEntry(a) {
		// Ceph reports success for an entry that exists, but keeps its expiry.
		if err = permit.Check(ctx); err != nil {
			// Not ErrNotPermitted, which would say that nothing was sent.
			return fmt.Errorf("replace the Ceph blocklist entry for %s: %s", a, err.Error())
		}
		state, err = d.run(ctx, "osd blocklist rm "+entityAddr(a, 0), add)
	}
	if err == nil {
		err = d.checkSource(ctx, state.monitors)
	}
	if err != nil {
		return fmt.Errorf("add %s to the Ceph blocklist: %w", a, err)
	}
	if !state.hasLongTermEntry(a) {
		return fmt.Errorf("the Ceph blocklist has no lasting entry for %s after it was added; see 'ceph osd blocklist ls'", a)
	}
	return nil
}

func (d *Driver) unblock(ctx context.Context, a netip.Addr) error {
	state, err := d.run(ctx, "osd blocklist rm "+entityAddr(a, 0))
	if err != nil {
		return fmt.Errorf("remove %s from the Ceph blocklist: %w", a, err)
	}
	if _, listed := state.blocked[a]; listed {
		return fmt.Errorf("%s is still on the Ceph blocklist after it was removed; see 'ceph osd blocklist ls'", a)
	}
	return nil
}

func (d *Driver) checkSource(ctx context.Context, monitors []netip.AddrPort) error {
	if d.cfg.Source == nil {
		return nil
	}
	for _, monitor := range monitors {
		// Without a route there is no connection either, as with IPv6 on a host that has only IPv4.
		if source, err := d.cfg.Source(ctx, monitor); err == nil && !slices.Contains(d.cfg.Own, source.Unmap().WithZone("")) {
			return &fencing.UnlistedAddressError{Source: source.Unmap().WithZone(""), Server: monitor.Addr()}
		}
	}
	return nil
}

// Examine checks that the user may change the blocklist, by removing an entry that no
// client can have. Its address is reserved for documentation: with a host's address, a
// monitor that ignored the port would end that host's cut.
func (d *Driver) Examine(ctx context.Context) error {
	nobody := netip.AddrFrom4([4]byte{192, 0, 2, 0})
	if _, err := d.run(ctx, "osd blocklist rm "+entityAddr(nobody, 1)); err != nil {
		return fmt.Errorf("test a change of the Ceph blocklist: %w", err)
	}
	return nil
}

// Identity is empty, because a blocklist entry belongs to no machine.
func (d *Driver) Identity(context.Context) (fencing.GUID, error) { return "", nil }

// entityAddr formats an address as Ceph does, with nonce 0. With port 0 it matches every client
// at the address. Unlike a range, that works with any release and any OSD.
func entityAddr(a netip.Addr, port uint16) string { return netip.AddrPortFrom(a, port).String() + "/0" }
