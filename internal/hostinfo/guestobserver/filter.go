package guestobserver

import (
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// filter is the eBPF program of one frameWatch. It reads a frame's length and Ethernet header, and nothing else.
// It always returns 0, so the socket gets no byte of any frame. That has no effect on the frame's way to or from the guest.
type filter struct {
	guest   mac
	macvtap bool
	watch   uint16
	slots   *ebpf.Map
	tables  *addressTables
}

// Offsets in struct __sk_buff of linux/bpf.h.
const (
	lengthOffset     = 0
	packetTypeOffset = 4
)

// The layout of an Ethernet header.
const (
	destinationOffset = 0
	sourceOffset      = 6
	typeOffset        = 12
	tagBytes          = 4
	// multicastBit is set in the address of a group, counted as in a mac.
	multicastBit = 40
)

// The lengths of an untagged neighbour solicitation or advertisement, without and with a link-layer address. They are
// IPv6's counterpart of ARP, and pass the same faults. A bare TCP acknowledgement can be as long, and is left out too.
const (
	shortDiscoveryBytes = 14 + 40 + 24
	longDiscoveryBytes  = shortDiscoveryBytes + 8
)

// The registers that survive calls.
const (
	regFrame       = asm.R6 // asm.LoadAbs requires this one.
	regDestination = asm.R7
	regSource      = asm.R8
	regType        = asm.R9
)

// What the program keeps on its stack.
const (
	stackKey    = -8
	stackLength = -16 // of the frame without a VLAN tag
)

// Labels in the program.
const (
	labelEnd      = "end"
	labelReceived = "received"
)

func (f filter) spec() *ebpf.ProgramSpec {
	// What a guest sends arrives on its tap, but leaves through its macvtap.
	isReceived := asm.JEq
	if f.macvtap {
		isReceived = asm.JNE
	}
	return &ebpf.ProgramSpec{
		Name: objectName, Type: ebpf.SocketFilter, License: "Apache-2.0",
		Instructions: slices.Concat(
			readHeader(),
			asm.Instructions{
				asm.LoadMem(asm.R0, regFrame, packetTypeOffset, asm.Word),
				isReceived.Imm(asm.R0, unix.PACKET_OUTGOING, labelReceived),
			},
			f.sent(),
			label(labelReceived),
			f.received(),
			asm.Instructions{asm.Mov.Imm(asm.R0, 0).WithSymbol(labelEnd), asm.Return()},
		),
	}
}

// readHeader fills the registers and stackLength. The kernel usually keeps a VLAN tag apart from the frame, but not always.
func readHeader() asm.Instructions {
	return slices.Concat(
		asm.Instructions{asm.Mov.Reg(regFrame, asm.R1)},
		readAddress(regDestination, destinationOffset),
		readAddress(regSource, sourceOffset),
		asm.Instructions{
			asm.LoadAbs(typeOffset, asm.Half),
			asm.LoadMem(asm.R1, regFrame, lengthOffset, asm.Word),
			asm.JEq.Imm(asm.R0, unix.ETH_P_8021Q, "tagged"),
			asm.JNE.Imm(asm.R0, unix.ETH_P_8021AD, "typed"),
			asm.LoadAbs(typeOffset+tagBytes, asm.Half).WithSymbol("tagged"),
			asm.LoadMem(asm.R1, regFrame, lengthOffset, asm.Word),
			asm.Sub.Imm(asm.R1, tagBytes),
			asm.Mov.Reg(regType, asm.R0).WithSymbol("typed"),
			asm.StoreMem(asm.RFP, stackLength, asm.R1, asm.DWord),
		},
	)
}

func readAddress(to asm.Register, offset int32) asm.Instructions {
	return asm.Instructions{
		asm.LoadAbs(offset, asm.Word),
		asm.Mov.Reg(to, asm.R0),
		asm.LSh.Imm(to, 16),
		asm.LoadAbs(offset+4, asm.Half),
		asm.Or.Reg(to, asm.R0),
	}
}

// sent handles a frame that the guest sends, and ends the program.
func (f filter) sent() asm.Instructions {
	var skipHosts asm.Instructions
	if f.macvtap {
		// The host's own IPv6 stack solicits routers through a macvtap, and from the guest's address.
		skipHosts = slices.Concat(
			asm.Instructions{asm.JNE.Imm(regType, unix.ETH_P_IPV6, "guest's")},
			endIfMulticast(),
			label("guest's"),
		)
	}
	return slices.Concat(
		// QEMU itself announces a migrated guest with RARP, from the guest's address.
		asm.Instructions{asm.JEq.Imm(regType, unix.ETH_P_RARP, labelEnd)},
		skipHosts,
		f.skipIfFilled(slotSent, "noted"),
		f.fill(slotSent, regSource),
		label("noted"),
		f.learnSource(),
		f.notePeer(unix.ETH_P_ARP, slotSentARP, regDestination, nil),
		endIfMulticast(),
		f.notePeer(unix.ETH_P_IP, slotSentIPv4, regDestination, nil),
		f.notePeer(unix.ETH_P_IPV6, slotSentIPv6, regDestination, endIfDiscovery()),
		asm.Instructions{asm.Ja.Label(labelEnd)},
	)
}

// received handles a frame that is sent to the guest.
func (f filter) received() asm.Instructions {
	return slices.Concat(
		endIfMulticast(),
		f.notePeer(unix.ETH_P_IP, slotReceivedIPv4, regSource, f.endIfFlooded("IPv4 for the guest")),
		f.notePeer(unix.ETH_P_IPV6, slotReceivedIPv6, regSource, slices.Concat(endIfDiscovery(), f.endIfFlooded("IPv6 for the guest"))),
	)
}

// notePeer ends the program for a frame of the given type. Before that it stores the peer in the slot, unless the slot
// is filled, the conditions end the program, or the peer is local. So after the first match, a frame costs no lookup.
func (f filter) notePeer(frameType int32, s slot, peer asm.Register, conditions asm.Instructions) asm.Instructions {
	otherType := fmt.Sprint("other type ", s)
	remote := fmt.Sprint("remote ", s)
	return slices.Concat(
		asm.Instructions{asm.JNE.Imm(regType, frameType, otherType)},
		f.skipIfFilled(s, labelEnd),
		conditions,
		asm.Instructions{asm.StoreMem(asm.RFP, stackKey, peer, asm.DWord)},
		lookUp(f.tables.local),
		asm.Instructions{
			asm.JEq.Imm(asm.R0, 0, remote),
			asm.LoadMem(asm.R0, asm.R0, 0, asm.DWord),
			f.addressOf(asm.R1, slotIgnored),
			asm.LoadMem(asm.R1, asm.R1, 0, asm.DWord),
			asm.JSet.Reg(asm.R0, asm.R1, labelEnd),
		},
		label(remote),
		f.fill(s, peer),
		asm.Instructions{asm.Ja.Label(labelEnd)},
		label(otherType),
	)
}

// learnSource remembers the source of a frame as one of the guest's further addresses.
func (f filter) learnSource() asm.Instructions {
	const known = "source known"
	return slices.Concat(
		f.skipIfGuests(regSource, known),
		asm.Instructions{
			asm.LoadMapPtr(asm.R1, f.tables.further.FD()),
			asm.Mov.Reg(asm.R2, asm.RFP),
			asm.Add.Imm(asm.R2, stackKey),
			asm.Mov.Reg(asm.R3, asm.R2), // Any value will do.
			asm.Mov.Imm(asm.R4, unix.BPF_ANY),
			asm.FnMapUpdateElem.Call(),
		},
		label(known),
	)
}

// endIfFlooded ends the program if the frame is for another machine. A bridge floods those whose port it does not know.
func (f filter) endIfFlooded(uniqueLabel string) asm.Instructions {
	return slices.Concat(
		f.skipIfGuests(regDestination, uniqueLabel),
		asm.Instructions{asm.Ja.Label(labelEnd)},
		label(uniqueLabel),
	)
}

// skipIfGuests jumps if an address is the guest's own, or one of its further ones. Otherwise stackKey has its key.
func (f filter) skipIfGuests(address asm.Register, to string) asm.Instructions {
	return slices.Concat(
		asm.Instructions{
			asm.LoadImm(asm.R0, int64(f.guest), asm.DWord),
			asm.JEq.Reg(address, asm.R0, to),
			asm.LoadImm(asm.R0, int64(f.watch)<<macBits, asm.DWord),
			asm.Or.Reg(asm.R0, address),
			asm.StoreMem(asm.RFP, stackKey, asm.R0, asm.DWord),
		},
		lookUp(f.tables.further),
		asm.Instructions{asm.JNE.Imm(asm.R0, 0, to)},
	)
}

func endIfMulticast() asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R0, regDestination),
		asm.RSh.Imm(asm.R0, multicastBit),
		asm.JSet.Imm(asm.R0, 1, labelEnd),
	}
}

func endIfDiscovery() asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R0, asm.RFP, stackLength, asm.DWord),
		asm.JEq.Imm(asm.R0, shortDiscoveryBytes, labelEnd),
		asm.JEq.Imm(asm.R0, longDiscoveryBytes, labelEnd),
	}
}

// lookUp sets R0 to the address of the value for stackKey, or to 0.
func lookUp(table *ebpf.Map) asm.Instructions {
	return asm.Instructions{
		asm.LoadMapPtr(asm.R1, table.FD()),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, stackKey),
		asm.FnMapLookupElem.Call(),
	}
}

// skipIfFilled only reads, so that the CPUs that serve the queues of one tap do not compete for the slots' cache line.
func (f filter) skipIfFilled(s slot, to string) asm.Instructions {
	return asm.Instructions{
		f.addressOf(asm.R0, s),
		asm.LoadMem(asm.R0, asm.R0, 0, asm.DWord),
		asm.JNE.Imm(asm.R0, 0, to),
	}
}

func (f filter) fill(s slot, address asm.Register) asm.Instructions {
	return asm.Instructions{
		asm.LoadImm(asm.R0, slotFilled, asm.DWord),
		asm.Or.Reg(asm.R0, address),
		f.addressOf(asm.R1, s),
		asm.StoreMem(asm.R1, 0, asm.R0, asm.DWord),
	}
}

func (f filter) addressOf(to asm.Register, s slot) asm.Instruction {
	return asm.LoadMapValue(to, f.slots.FD(), uint32(s)*slotBytes)
}

// label returns a target for jumps, as an instruction without any effect that matters: no jump passes a value in R0.
func label(name string) asm.Instructions {
	return asm.Instructions{asm.Mov.Imm(asm.R0, 0).WithSymbol(name)}
}
