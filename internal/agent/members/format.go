package members

import (
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// HostPort joins an address of the configuration with a port.
func HostPort(addr netip.Addr, port int) string {
	return net.JoinHostPort(addr.String(), strconv.Itoa(port))
}

// JoinHosts joins host names with "and", for messages.
func JoinHosts(ids []haven.HostID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = string(id)
	}
	return strings.Join(names, " and ")
}
