package netwatch

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
)

// The payload of a probe frame consists of the magic, a guestnet.Stamp (sender and sequence number) and an
// HMAC. Guests can see the frame, so it contains no names. The HMAC also covers the network's identity, so a
// frame is valid only on the network that it was sent for.
const (
	magic      = "HVN1"
	macBytes   = 16
	probeBytes = len(magic) + 16 + macBytes
)

func seal(key []byte, n haven.GuestNetwork, stamp guestnet.Stamp) []byte {
	frame := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(magic), stamp.Run), stamp.Count)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "haven-network-probe %q %q %q %d %x", n.Kind, n.Name, n.PortGroup, n.VLAN, frame)
	return mac.Sum(frame)[:probeBytes]
}

func unseal(keys [][]byte, n haven.GuestNetwork, frame []byte) (guestnet.Stamp, bool) {
	if len(frame) < probeBytes {
		return guestnet.Stamp{}, false
	}
	stamp := guestnet.Stamp{Run: binary.BigEndian.Uint64(frame[len(magic):]), Count: binary.BigEndian.Uint64(frame[len(magic)+8:])}
	return stamp, slices.ContainsFunc(keys, func(key []byte) bool { return hmac.Equal(seal(key, n, stamp), frame[:probeBytes]) })
}

// The fixed headers of ARP packets for IPv4 over Ethernet.
const (
	arpRequest = "\x00\x01\x08\x00\x06\x04\x00\x01"
	arpReply   = "\x00\x01\x08\x00\x06\x04\x00\x02"
)

// arpProbe returns a request from 0.0.0.0, as in RFC 5227: the host needs no address on the network.
func arpProbe(from [6]byte, target netip.Addr) []byte {
	return slices.Concat([]byte(arpRequest), from[:], make([]byte, 4+6), target.AsSlice())
}

// arpSender returns the sender of a reply, or the zero address.
func arpSender(packet []byte) netip.Addr {
	if len(packet) < 28 || string(packet[:len(arpReply)]) != arpReply {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(packet[14:]))
}
