package guestobserver

import (
	"encoding/binary"
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// frameWatch watches the frames on one tap or macvtap. Its packet socket has a filter that notes what it has seen in
// shared memory, and passes no frame. So nothing is queued, and a sample needs no system call.
type frameWatch struct {
	socket int
	// memory holds the slots.
	memory []byte
}

// slot is the index of a 64-bit word in the memory that a watch shares with its filter.
type slot uint32

// The filter sets each slot once, and take clears it again. A slot with a peer holds its address, and slotFilled.
const (
	slotSent slot = iota
	slotSentARP
	slotSentIPv4
	slotSentIPv6
	slotReceivedIPv4
	slotReceivedIPv6
	// slotIgnored has the owners whose addresses are not beyond the host. The filter only reads it.
	slotIgnored
	slotCount

	slotBytes  = 8
	slotFilled = 1 << macBits
)

// watchFrames starts to watch the device of a guest with the given address. It needs CAP_NET_RAW, and CAP_BPF or
// CAP_SYS_ADMIN.
func watchFrames(tap *device, guest mac, routed bool, tables *addressTables) (*frameWatch, error) {
	slots, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: objectName, Type: ebpf.Array, KeySize: 4, ValueSize: uint32(slotCount) * slotBytes, MaxEntries: 1,
		Flags: unix.BPF_F_MMAPABLE,
	})
	if err != nil {
		return nil, fmt.Errorf("create the memory of a filter: %w", err)
	}
	defer func() { _ = slots.Close() }() // The program and the mapping keep it.

	tables.lastWatch++
	f := filter{guest: guest, macvtap: tap.kind == kindMacvtap, watch: tables.lastWatch, slots: slots, tables: tables}
	program, err := ebpf.NewProgram(f.spec())
	if err != nil {
		return nil, fmt.Errorf("load a filter: %w", err)
	}
	defer func() { _ = program.Close() }() // The socket keeps it.

	memory, err := unix.Mmap(slots.FD(), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the memory of a filter: %w", err)
	}
	w := &frameWatch{memory: memory}
	w.setRouted(routed)
	w.socket, err = openSocket(tap.index, program)
	if err != nil {
		_ = unix.Munmap(memory)
		return nil, err
	}
	return w, nil
}

// openSocket opens a packet socket that runs filter for the frames of both directions. It keeps working after the
// device was down.
func openSocket(deviceIndex int, filter *ebpf.Program) (int, error) {
	// Without a protocol, the socket gets no frame before it has its filter.
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open a packet socket: %w", err)
	}
	err = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_ATTACH_BPF, filter.FD())
	if err == nil {
		all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		err = unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: all, Ifindex: deviceIndex})
	}
	if err != nil {
		_ = unix.Close(socket)
		return 0, fmt.Errorf("attach a filter to a tap: %w", err)
	}
	return socket, nil
}

func (w *frameWatch) word(s slot) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&w.memory[s*slotBytes]))
}

// setRouted says whether the host is the guest's router. Frames from the host's addresses count only then.
func (w *frameWatch) setRouted(routed bool) {
	ignored := ownerVM | ownerHost
	if routed {
		ignored = ownerVM
	}
	w.word(slotIgnored).Store(uint64(ignored))
}

// take returns the traffic since the last call.
func (w *frameWatch) take() gueststatus.Traffic {
	traffic := gueststatus.Traffic{
		SentARP:      w.word(slotSentARP).Swap(0) != 0,
		SentTo:       w.takePeers(slotSentIPv4, slotSentIPv6),
		ReceivedFrom: w.takePeers(slotReceivedIPv4, slotReceivedIPv6),
	}
	sent := w.word(slotSent).Swap(0) != 0
	traffic.Sent = sent || traffic.SentARP || len(traffic.SentTo) > 0 // The slots are not taken all at once.
	return traffic
}

func (w *frameWatch) takePeers(ipv4, ipv6 slot) (peers []gueststatus.Peer) {
	take := func(s slot, family gueststatus.Family) {
		value := w.word(s).Swap(0)
		if value != 0 {
			peers = append(peers, gueststatus.Peer{Family: family, MAC: mac(value &^ slotFilled).String()})
		}
	}
	take(ipv4, gueststatus.IPv4)
	take(ipv6, gueststatus.IPv6)
	return peers
}

// close blocks for some milliseconds. Neither call can fail for a socket and a mapping that exist.
func (w *frameWatch) close() {
	_ = unix.Close(w.socket)
	_ = unix.Munmap(w.memory)
}
