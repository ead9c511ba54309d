package guestobserver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// device is a network device of the host.
type device struct {
	index   int
	name    string
	address mac
	up      bool
	// kind is the kernel's name for the driver of a virtual device, and empty for a network card.
	kind string
	// master is the index of the bridge or bond that has it as a port, or 0.
	master int
	// parent is the index of the device that a macvtap is on, or 0 if that is in another network namespace.
	parent int
	// hasReceived is set if it has counted a received frame. A tap receives what its guest sends.
	hasReceived bool
	// filtersVLANs and hasUplink are valid for a bridge. Any port that is not a tap counts as an uplink.
	filtersVLANs bool
	hasUplink    bool
}

// Kinds of devices.
const (
	kindTap         = "tun"
	kindMacvtap     = "macvtap"
	kindBridge      = "bridge"
	kindOpenVSwitch = "openvswitch"
)

// devices are the host's network devices at one moment.
type devices struct {
	byName  map[string]*device
	byIndex map[int]*device
}

// listDevices reads all devices with one request. That asks no card about its virtual functions, which can be slow.
func listDevices() (devices, error) {
	dump, err := syscall.NetlinkRIB(unix.RTM_GETLINK, unix.AF_UNSPEC)
	if err != nil {
		return devices{}, fmt.Errorf("list network devices: %w", err)
	}
	messages, err := syscall.ParseNetlinkMessage(dump)
	if err != nil {
		return devices{}, fmt.Errorf("list network devices: %w", err)
	}
	all := devices{byName: make(map[string]*device, len(messages)), byIndex: make(map[int]*device, len(messages))}
	for _, message := range messages {
		if message.Header.Flags&unix.NLM_F_DUMP_INTR != 0 {
			return devices{}, errDevicesChanged
		}
		if message.Header.Type == unix.RTM_NEWLINK && len(message.Data) >= unix.SizeofIfInfomsg {
			d := parseDevice(message.Data)
			all.byName[d.name], all.byIndex[d.index] = d, d
		}
	}
	for _, d := range all.byIndex {
		master := all.byIndex[d.master]
		if master != nil && d.kind != kindTap {
			master.hasUplink = true
		}
	}
	return all, nil
}

var errDevicesChanged = errors.New("the network devices changed while they were listed")

// parseDevice decodes a struct ifinfomsg and its attributes; see rtnetlink(7).
func parseDevice(message []byte) *device {
	const indexOffset, flagsOffset = 4, 8
	d := &device{index: number(message[indexOffset:]), up: number(message[flagsOffset:])&unix.IFF_UP != 0}
	parentIsElsewhere := false
	for kind, value := range attributes(message[unix.SizeofIfInfomsg:]) {
		switch kind {
		case unix.IFLA_IFNAME:
			d.name = unix.ByteSliceToString(value)
		case unix.IFLA_ADDRESS:
			d.address = macFrom(value)
		case unix.IFLA_MASTER:
			d.master = number(value)
		case unix.IFLA_LINK:
			d.parent = number(value)
		case unix.IFLA_STATS: // It begins with rx_packets.
			d.hasReceived = number(value) != 0
		case unix.IFLA_LINK_NETNSID:
			parentIsElsewhere = true
		case unix.IFLA_LINKINFO:
			d.kind = unix.ByteSliceToString(attribute(value, unix.IFLA_INFO_KIND))
			filtering := attribute(attribute(value, unix.IFLA_INFO_DATA), unix.IFLA_BR_VLAN_FILTERING)
			d.filtersVLANs = d.kind == kindBridge && slices.Equal(filtering, []byte{1})
		}
	}
	if parentIsElsewhere {
		d.parent = 0
	}
	return d
}

// attributes yields the type and the value of each netlink attribute in data.
func attributes(data []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for rest := data; len(rest) >= unix.SizeofRtAttr; {
			length := int(binary.NativeEndian.Uint16(rest))
			kind := binary.NativeEndian.Uint16(rest[2:]) &^ unix.NLA_F_NESTED
			if length < unix.SizeofRtAttr || length > len(rest) || !yield(kind, rest[unix.SizeofRtAttr:length]) {
				return
			}
			padded := (length + unix.RTA_ALIGNTO - 1) &^ (unix.RTA_ALIGNTO - 1)
			rest = rest[min(padded, len(rest)):]
		}
	}
}

func attribute(data []byte, wanted uint16) []byte {
	for kind, value := range attributes(data) {
		if kind == wanted {
			return value
		}
	}
	return nil
}

// number decodes the first four bytes of value.
func number(value []byte) int {
	var field [4]byte
	copy(field[:], value)
	return int(binary.NativeEndian.Uint32(field[:]))
}
