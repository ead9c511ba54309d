// Package ether sends and receives the Ethernet frames with which hosts probe the guests' networks.
package ether

// The types of frames.
const (
	TypeARP   = 0x0806
	TypeProbe = 0x88b5 // IEEE 802's first type for local experiments
)

// Frame is an Ethernet frame without its addresses.
type Frame struct {
	VLAN    uint16 // 0: untagged
	Type    uint16
	Payload []byte
}
