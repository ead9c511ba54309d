package nexthop

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"
)

const routerMAC, otherMAC = "52:54:00:00:00:01", "52:54:00:00:00:02"

// site connects the test's network namespace to that of a router, which has a BMC's address behind it.
const site = `
mount -t tmpfs none /run
ip netns add router
ip link add eth0 type veth peer name lan address ` + routerMAC + ` netns router
ip link set lo up; ip link set eth0 up
ip addr add 10.0.0.11/24 dev eth0; ip addr add fd00::11/64 dev eth0 nodad
ip -n router link set lo up; ip -n router link set lan up
ip -n router addr add 10.0.0.1/24 dev lan; ip -n router addr add 10.1.0.11/32 dev lo
ip route add 10.1.0.0/24 via 10.0.0.1
ip neigh add 10.0.0.2 lladdr ` + otherMAC + ` dev eth0 nud stale
ip route add 10.1.0.12/32 via 10.0.0.2
ip route add default via 10.0.0.2 table 7; ip rule add to 10.1.0.13 table 7
ip neigh add fe80::2 lladdr ` + otherMAC + ` dev eth0 nud stale
ip route add fd01::/64 via fe80::2 dev eth0
ip route add 10.3.0.0/24 via inet6 fe80::2 dev eth0
ip link add eth1 type veth peer name other netns router; ip link set eth1 up
ip route add 10.4.0.0/24 via 10.0.0.2 dev eth1 onlink
exec "$@"`

func TestNextHopsInNetworkNamespaces(t *testing.T) {
	const inside = "HAVEN_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		if out, err := exec.CommandContext(t.Context(), "unshare", "-Urnm", "ip", "link", "add", "type", "veth").CombinedOutput(); err != nil {
			t.Skipf("needs ip, veth and user namespaces: %v: %s", err, out)
		}
		cmd := exec.CommandContext(t.Context(), "unshare", "-Urnm", "sh", "-ec", site, "sh", os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=yes")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	ip := netip.MustParseAddr
	if got, err := MACs([]netip.Addr{ip("10.1.0.11")}); err != nil || !maps.Equal(got, map[netip.Addr]string{ip("10.1.0.11"): ""}) {
		t.Fatalf("before any traffic: %v, %v", got, err)
	}
	if out, err := exec.CommandContext(t.Context(), "ip", "neigh", "show", "10.0.0.1").CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("the lookup made the kernel ask for the router: %s, %v", out, err)
	}
	if _, err := net.DialTimeout("tcp", "10.1.0.11:443", time.Minute); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("the router did not answer: %v", err)
	}
	want := map[netip.Addr]string{
		ip("10.1.0.11"): routerMAC, ip("::ffff:10.1.0.11"): routerMAC,
		ip("10.0.0.1"):  routerMAC, // on the link
		ip("10.1.0.12"): otherMAC,  // a longer prefix
		ip("10.1.0.13"): otherMAC,  // a routing rule
		ip("fd01::5"):   otherMAC, ip("10.3.0.5"): otherMAC,
		ip("10.0.0.99"): "", // an unknown neighbour
		ip("10.4.0.5"):  "", // a router that is known only on another link
	}
	without := []netip.Addr{ip("10.9.0.1"), ip("10.0.0.11")} // no route, and its own address
	if got, err := MACs(slices.AppendSeq(without, maps.Keys(want))); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
