package guestobserver

import (
	"encoding/binary"
	"net"
)

// mac is an Ethernet address as a number, with its first byte in bits 40 to 47.
type mac uint64

const macBits = 48

// macFrom returns 0 unless address has six bytes.
func macFrom(address []byte) mac {
	var number [8]byte
	if len(address) == macBits/8 {
		copy(number[2:], address)
	}
	return mac(binary.BigEndian.Uint64(number[:]))
}

// parseMAC returns 0 unless text is an Ethernet address.
func parseMAC(text string) mac {
	address, _ := net.ParseMAC(text)
	return macFrom(address)
}

func parseMACs(texts []string) []mac {
	all := make([]mac, len(texts))
	for i, text := range texts {
		all[i] = parseMAC(text)
	}
	return all
}

// String returns the address in lower case. It ignores the bits above macBits.
func (m mac) String() string {
	return net.HardwareAddr(binary.BigEndian.AppendUint64(nil, uint64(m))[2:]).String()
}
