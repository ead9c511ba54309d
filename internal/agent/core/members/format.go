package members

import (
	"net"
	"net/netip"
	"strconv"
)

// HostPort joins an address of the configuration with a port.
func HostPort(addr netip.Addr, port int) string {
	return net.JoinHostPort(addr.String(), strconv.Itoa(port))
}
