package guestobserver

import (
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// objectName names the maps and programs in the kernel.
const objectName = "haven_guest"

const (
	maxLocalAddresses   = 1 << 15
	maxFurtherAddresses = 1 << 14
)

// owner is a set of bits that say what on this host has an address.
type owner uint64

const (
	ownerVM owner = 1 << iota
	ownerHost
)

// addressTables are the maps that the filters of all taps share.
type addressTables struct {
	// local has the owner of each address on this host, and inLocal is a copy of it.
	local   *ebpf.Map
	inLocal map[mac]owner
	// further is the set of addresses that guests send from beside their own, as with VRRP or a bridge in the guest.
	// The filters fill it. Above macBits, a key has the number of its watch.
	further *ebpf.Map
	// lastWatch is the number of the latest watch. It may wrap around.
	lastWatch uint16
}

func newAddressTables() (*addressTables, error) {
	local, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: objectName, Type: ebpf.Hash, KeySize: 8, ValueSize: 8, MaxEntries: maxLocalAddresses, Flags: unix.BPF_F_NO_PREALLOC,
	})
	if err != nil {
		return nil, fmt.Errorf("create the table of local addresses: %w", err)
	}
	further, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: objectName, Type: ebpf.LRUHash, KeySize: 8, ValueSize: 8, MaxEntries: maxFurtherAddresses,
	})
	if err != nil {
		_ = local.Close()
		return nil, fmt.Errorf("create the table of the guests' further addresses: %w", err)
	}
	return &addressTables{local: local, inLocal: map[mac]owner{}, further: further}, nil
}

// setLocal writes only what has changed.
func (t *addressTables) setLocal(owners map[mac]owner) error {
	for address := range t.inLocal {
		if owners[address] != 0 {
			continue
		}
		if err := t.local.Delete(uint64(address)); err != nil {
			return fmt.Errorf("remove a local address: %w", err)
		}
		delete(t.inLocal, address)
	}
	for address, o := range owners {
		if t.inLocal[address] == o {
			continue
		}
		if err := t.local.Put(uint64(address), uint64(o)); err != nil {
			return fmt.Errorf("add a local address: %w", err)
		}
		t.inLocal[address] = o
	}
	return nil
}

func (t *addressTables) close() {
	_ = t.local.Close()
	_ = t.further.Close()
}
