// Package nexthop finds the MAC address to which this host sends its packets for an address. It only
// reads the kernel's route and neighbour tables, and sends nothing on the network.
package nexthop

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// Constants of linux/rtnetlink.h and linux/neighbour.h that package syscall lacks.
const (
	rtaVia      = 18
	ndaDst      = 1
	ndaLLAddr   = 2
	sizeofNdMsg = 12
)

// neighbour is an address on one link.
type neighbour struct {
	link uint32
	addr netip.Addr
}

// MACs returns the next hop of each address: its router, or on the same link the machine itself. It
// leaves out addresses without a route over Ethernet. A next hop that the kernel has not resolved is "".
func MACs(addrs []netip.Addr) (map[netip.Addr]string, error) {
	known, err := neighbours()
	if err != nil {
		return nil, fmt.Errorf("read the neighbour table: %w", err)
	}
	links, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list the interfaces: %w", err)
	}
	ethernet := map[uint32]bool{}
	for _, link := range links {
		ethernet[uint32(link.Index)] = len(link.HardwareAddr) == 6
	}
	// The kernel answers before the request returns, so nothing has to block.
	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_RAW|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, syscall.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open the route table: %w", err)
	}
	defer func() { _ = syscall.Close(fd) }()
	macs := map[netip.Addr]string{}
	for _, addr := range addrs {
		hop, err := route(fd, addr.Unmap().WithZone(""))
		if err != nil {
			return nil, fmt.Errorf("look up the route to %s: %w", addr, err)
		}
		if mac, found := known[hop]; found || ethernet[hop.link] {
			macs[addr] = mac
		}
	}
	return macs, nil
}

func neighbours() (map[neighbour]string, error) {
	table, err := syscall.NetlinkRIB(syscall.RTM_GETNEIGH, syscall.AF_UNSPEC)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(table)
	all := map[neighbour]string{}
	for _, m := range messages {
		if m.Header.Type != syscall.RTM_NEWNEIGH || len(m.Data) < sizeofNdMsg {
			continue
		}
		attrs := attributes(m.Data[sizeofNdMsg:])
		if addr, ok := netip.AddrFromSlice(attrs[ndaDst]); ok && len(attrs[ndaLLAddr]) == 6 {
			all[neighbour{binary.NativeEndian.Uint32(m.Data[4:]), addr}] = net.HardwareAddr(attrs[ndaLLAddr]).String()
		}
	}
	return all, err
}

// route does what 'ip route get' does, so routing rules and metrics apply. It returns the zero value
// if the address is unreachable or this host's own.
func route(fd int, to netip.Addr) (neighbour, error) {
	request, err := routeRequest(to)
	if err == nil {
		err = syscall.Sendto(fd, request, 0, &syscall.SockaddrNetlink{Family: syscall.AF_NETLINK})
	}
	if err != nil {
		return neighbour{}, err
	}
	answer := make([]byte, 1024)
	n, err := syscall.Read(fd, answer)
	if err != nil {
		return neighbour{}, err
	}
	messages, err := syscall.ParseNetlinkMessage(answer[:n])
	if err != nil || len(messages) == 0 || messages[0].Header.Type != syscall.RTM_NEWROUTE {
		return neighbour{}, err
	}
	var header syscall.RtMsg
	if n, err = binary.Decode(messages[0].Data, binary.NativeEndian, &header); err != nil {
		return neighbour{}, err
	}
	attrs := attributes(messages[0].Data[n:])
	if header.Type != syscall.RTN_UNICAST || len(attrs[syscall.RTA_OIF]) != 4 {
		return neighbour{}, nil
	}
	gateway := attrs[syscall.RTA_GATEWAY]
	if via := attrs[rtaVia]; len(via) > 2 { // An IPv6 router for IPv4; the address follows its family.
		gateway = via[2:]
	}
	if router, ok := netip.AddrFromSlice(gateway); ok {
		to = router
	}
	return neighbour{binary.NativeEndian.Uint32(attrs[syscall.RTA_OIF]), to}, nil
}

func routeRequest(to netip.Addr) ([]byte, error) {
	var head struct {
		Message     syscall.NlMsghdr
		Route       syscall.RtMsg
		Destination syscall.RtAttr
	}
	addr := to.AsSlice()
	head.Message = syscall.NlMsghdr{Len: uint32(binary.Size(head) + len(addr)), Type: syscall.RTM_GETROUTE, Flags: syscall.NLM_F_REQUEST}
	head.Route = syscall.RtMsg{Family: syscall.AF_INET6, Dst_len: uint8(to.BitLen())}
	if to.Is4() {
		head.Route.Family = syscall.AF_INET
	}
	head.Destination = syscall.RtAttr{Len: uint16(syscall.SizeofRtAttr + len(addr)), Type: syscall.RTA_DST}
	request, err := binary.Append(nil, binary.NativeEndian, head)
	return append(request, addr...), err
}

// attributes splits the attributes of a netlink message by type.
func attributes(data []byte) map[uint16][]byte {
	all := map[uint16][]byte{}
	for len(data) >= syscall.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(data))
		if size < syscall.SizeofRtAttr || size > len(data) {
			break
		}
		all[binary.NativeEndian.Uint16(data[2:])] = data[syscall.SizeofRtAttr:size]
		data = data[min((size+3)&^3, len(data)):]
	}
	return all
}
