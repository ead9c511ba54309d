package guestobserver

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// concurrentCloses is how many watches are closed at once. The kernel makes each close wait for some milliseconds,
// and closes that overlap share that wait.
const concurrentCloses = 32

// network samples the guests' interfaces. Its methods can block in the kernel.
type network struct {
	openVSwitch uplink.Dialer
	service     func() string
	log         *slog.Logger

	addresses *addressTables // nil until a guest has a tap
	watches   map[watchKey]*frameWatch
	// failure is the error that was logged last, so that a lasting one is logged once.
	failure string
}

// watchKey has the index of the device, because a new tap can have the name of a former one.
type watchKey struct {
	vm          haven.VMID
	mac         string
	deviceIndex int
}

// sample returns the interfaces of the VMs, and stops watching all others. It returns nil if the devices cannot be
// listed. The next sample then covers this one's time too.
func (n *network) sample(ctx context.Context, vms map[haven.VMID]libvirt.VMInterfaces, local []mac) map[haven.VMID][]gueststatus.Interface {
	r := round{network: n, next: make(map[watchKey]*frameWatch, len(n.watches))}
	if needsDevices(vms) {
		err := r.begin(local)
		if err != nil {
			n.logFailure(err)
			return nil
		}
	}
	sampled := make(map[haven.VMID][]gueststatus.Interface, len(vms))
	for id, vm := range vms {
		list := make([]gueststatus.Interface, len(vm.List))
		for i, nic := range vm.List {
			list[i] = r.sampleInterface(ctx, id, vm, nic)
		}
		sampled[id] = list
	}
	maps.DeleteFunc(n.watches, func(key watchKey, _ *frameWatch) bool { return r.next[key] != nil })
	closeWatches(n.watches)
	n.watches = r.next
	n.logFailure(r.failure)
	return sampled
}

func needsDevices(vms map[haven.VMID]libvirt.VMInterfaces) bool {
	for _, vm := range vms {
		if slices.ContainsFunc(vm.List, func(nic libvirt.Interface) bool { return nic.Connection != libvirt.NoDevice }) {
			return true
		}
	}
	return false
}

// round is one sample of all interfaces.
type round struct {
	network  *network
	wiring   wiring
	hostMACs []string
	// canWatch is set if the filters know the local addresses.
	canWatch bool
	next     map[watchKey]*frameWatch
	failure  error
}

// begin lists the host's devices, and gives the filters the local addresses.
func (r *round) begin(vms []mac) error {
	n := r.network
	all, err := listDevices()
	if err != nil {
		return err
	}
	r.wiring = wiring{devices: all, openVSwitch: &uplink.Reader{OpenVSwitch: n.openVSwitch}, service: n.service}

	owners := make(map[mac]owner, len(vms)+len(all.byIndex))
	for _, d := range all.byIndex {
		owners[d.address] = ownerHost
	}
	delete(owners, 0) // Devices without an Ethernet address have that one.
	for _, address := range slices.Sorted(maps.Keys(owners)) {
		r.hostMACs = append(r.hostMACs, address.String())
	}
	for _, address := range vms {
		owners[address] |= ownerVM
	}

	if n.addresses == nil {
		n.addresses, r.failure = newAddressTables()
	}
	if r.failure == nil {
		r.failure = n.addresses.setLocal(owners)
	}
	r.canWatch = r.failure == nil
	return nil
}

func (r *round) sampleInterface(ctx context.Context, id haven.VMID, vm libvirt.VMInterfaces, nic libvirt.Interface) gueststatus.Interface {
	sampled := gueststatus.Interface{MAC: nic.MAC, Network: nic.Network}
	found := r.wiring.attachmentOf(ctx, vm.Name, nic)
	if found.attached != haven.No || vm.Settled {
		sampled.Attached = found.attached
		sampled.Problem = found.problem
		sampled.Fix = found.fix
	}

	tap := r.wiring.byName[nic.Device]
	if tap == nil || (tap.kind != kindTap && tap.kind != kindMacvtap) {
		return sampled
	}
	routed := r.wiring.routes(nic, tap)
	if !routed {
		sampled.HostMACs = r.hostMACs
	}
	key := watchKey{vm: id, mac: nic.MAC, deviceIndex: tap.index}
	watch := r.network.watches[key]
	switch {
	case watch != nil:
		sampled.Watched = r.canWatch
		sampled.Traffic = watch.take()
		watch.setRouted(routed)
		r.next[key] = watch
	case r.canWatch && ctx.Err() == nil:
		sampled.SentEarlier = tap.kind == kindTap && tap.hasReceived
		r.startWatch(key, tap, routed)
	}
	return sampled
}

func (r *round) startWatch(key watchKey, tap *device, routed bool) {
	watch, err := watchFrames(tap, parseMAC(key.mac), routed, r.network.addresses)
	if err != nil {
		r.failure = err
		return
	}
	r.next[key] = watch
}

func (n *network) logFailure(err error) {
	switch {
	case err == nil:
		n.failure = ""
	case errors.Is(err, errDevicesChanged), err.Error() == n.failure:
	default:
		n.failure = err.Error()
		n.log.Warn("cannot watch the traffic of a guest, so Haven would not notice if it were cut off", "error", err)
	}
}

// close stops watching all interfaces.
func (n *network) close() {
	closeWatches(n.watches)
	n.watches = nil
	if n.addresses != nil {
		n.addresses.close()
		n.addresses = nil
	}
}

func closeWatches(all map[watchKey]*frameWatch) {
	for batch := range slices.Chunk(slices.Collect(maps.Values(all)), concurrentCloses) {
		var closing sync.WaitGroup
		for _, w := range batch {
			closing.Go(w.close)
		}
		closing.Wait()
	}
}
