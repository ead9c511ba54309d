package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/localnet"
)

// This file finds the network addresses in a definition that lead to the VM's own host, such
// as a disk server on localhost. Another host can run the VM only if it provides them too.

// endpoint is a network address in a definition. ports says where a server must listen, as in
// "tcp/3300,6789" for either of two ports. It is empty if only the address matters.
type endpoint struct{ host, ports string }

// portsOf formats the ports of an endpoint. It returns "" for a port that is given as a service's name,
// so that port is not checked.
func portsOf(transport, ports string) string {
	if ports == "" || strings.Trim(ports, "0123456789,") != "" {
		return ""
	}
	return transport + "/" + ports
}

// defaultPorts returns the TCP ports of a disk's protocol, or of a pool's type or format.
func defaultPorts(protocol string) string {
	return map[string]string{
		"nbd": "10809", "iscsi": "3260", "iscsi-direct": "3260", "rbd": "3300,6789", "gluster": "24007", "glusterfs": "24007",
		"sheepdog": "7000", "nfs": "2049", "cifs": "445", "ssh": "22", "http": "80", "https": "443", "ftp": "21", "ftps": "990",
	}[protocol]
}

// addAnyEndpoint records that the VM needs any one of the endpoints.
func (l *needList) addAnyEndpoint(alternatives ...endpoint) {
	if len(alternatives) > 0 {
		l.endpoints = append(l.endpoints, alternatives)
	}
}

// addListenAddress records an address on which a device listens. Use it only for addresses that stay
// in the definition when the VM starts on another host.
func (l *needList) addListenAddress(address string) { l.addAnyEndpoint(endpoint{host: address}) }

// diskServers records the servers of an image.
func (l *needList) diskServers(protocol, image string, hosts []libvirtxml.DomainDiskSourceHost) {
	var servers []endpoint
	for _, h := range hosts {
		port := cmp.Or(h.Port, defaultPorts(protocol))
		switch {
		case h.Socket != "":
			l.addFile(useSocket, h.Socket)
		case protocol == "nbd" && image == "" && localnet.Loopback(h.Name):
			l.add(NeedLocalExport, net.JoinHostPort(h.Name, port), "")
		case protocol == "tftp", h.Transport == "rdma":
			servers = append(servers, endpoint{host: h.Name})
		default:
			servers = append(servers, endpoint{h.Name, portsOf("tcp", port)})
		}
	}
	l.addAnyEndpoint(servers...)
}

// poolServers records the servers of a storage pool.
func (l *needList) poolServers(pool *libvirtxml.StoragePool) {
	if pool.Source == nil {
		return
	}
	ports := defaultPorts(pool.Type)
	if format := pool.Source.Format; format != nil {
		ports = cmp.Or(ports, defaultPorts(format.Type))
	}
	var servers []endpoint
	for _, h := range pool.Source.Host {
		servers = append(servers, endpoint{h.Name, portsOf("tcp", cmp.Or(h.Port, ports))})
	}
	l.addAnyEndpoint(servers...)
}

// otherServers records the network storage of devices other than disks.
func (l *needList) otherServers() {
	for _, h := range l.def.Devices.Hostdevs {
		if s := h.SubsysSCSI; s != nil && s.Source != nil && s.Source.ISCSI != nil {
			l.diskServers("iscsi", s.Source.ISCSI.Name, s.Source.ISCSI.Host)
		}
	}
	if v := l.def.OS.NVRam; v != nil && v.Source != nil && v.Source.Network != nil {
		l.diskServers(v.Source.Network.Protocol, v.Source.Network.Name, v.Source.Network.Hosts)
	}
}

// interfaceEndpoints records the ends of a socket interface, and the addresses of forwarded ports.
func (l *needList) interfaceEndpoints(nic *libvirtxml.DomainInterface) {
	for _, forward := range nic.PortForward {
		l.addListenAddress(forward.Address)
	}
	peer := func(transport, address string, port uint) {
		l.addAnyEndpoint(endpoint{address, portsOf(transport, strconv.FormatUint(uint64(port), 10))})
	}
	var local *libvirtxml.DomainInterfaceSourceLocal
	switch s := nic.Source; {
	case s == nil:
	case s.Client != nil:
		peer("tcp", s.Client.Address, s.Client.Port)
	case s.Server != nil:
		l.addListenAddress(s.Server.Address)
	case s.UDP != nil:
		peer("udp", s.UDP.Address, s.UDP.Port)
		local = s.UDP.Local
	case s.MCast != nil:
		local = s.MCast.Local
	}
	if local != nil {
		l.addListenAddress(local.Address)
	}
}

// addHostLocalAddresses turns the recorded endpoints that lead only to this host into needs.
func (l *needList) addHostLocalAddresses() error {
	if len(l.endpoints) == 0 {
		return nil
	}
	host, err := localnet.ReadHost(l.Client.Options().ProcRoot)
	if err != nil {
		return err
	}
	for _, alternatives := range l.endpoints {
		if slices.ContainsFunc(alternatives, func(e endpoint) bool { return len(host.Resolve(e.host)) == 0 }) {
			continue // One alternative is another machine, which every host can use.
		}
		// All alternatives lead to this host. Prefer a loopback address, because another host can run the
		// same server there. Without a port, a loopback address is no need, because every host has it.
		e := alternatives[max(0, slices.IndexFunc(alternatives, func(e endpoint) bool { return localnet.Loopback(e.host) }))]
		if e.ports != "" || !localnet.Loopback(e.host) {
			l.add(NeedAddress, e.host, e.ports)
		}
	}
	return nil
}

// checkAddress checks that the address of a NeedAddress leads to this host, and that a server
// listens on its port, if it has one. It always passes on the VM's own host (home), where a
// server may stop listening once the VM has connected.
func (n Needs) checkAddress(need haven.Need, home bool) haven.NeedCheck {
	if home {
		return needMet()
	}
	unknown := func(err error) haven.NeedCheck {
		return haven.NeedCheck{Problem: fmt.Sprintf("cannot check the address %s: %v", need.Name, err), Fix: "check that 'ip address' and 'ss -ltun' work"}
	}
	host, err := localnet.ReadHost(n.Client.Options().ProcRoot)
	if err != nil {
		return unknown(err)
	}
	addresses := host.Resolve(need.Name)
	transport, ports, _ := strings.Cut(need.Value, "/")
	switch {
	case len(addresses) == 0:
		return needUnmet("the address "+need.Name+" belongs to the VM's host, and fails with it",
			"use an address that does not depend on that host: virsh edit VM")
	case need.Value == "":
		return needMet()
	case transport != "tcp" && transport != "udp":
		return unknownNeedFormat(need)
	}
	switch listens, err := localnet.Listens(n.Client.Options().ProcRoot, transport, addresses, strings.Split(ports, ",")); {
	case err != nil:
		return unknown(err)
	case !listens:
		return needUnmet(fmt.Sprintf("nothing listens on %s port %s of %s", strings.ToUpper(transport), strings.ReplaceAll(ports, ",", " or "), need.Name),
			"run the same service as on the VM's host, or use a server that all hosts reach")
	}
	return needMet()
}

func checkLocalExport(need haven.Need, home bool) haven.NeedCheck {
	if home {
		return needMet()
	}
	return needUnmet("the NBD disk at "+need.Name+" is served by the VM's host; on another host that port may serve another disk",
		"use a server that all hosts reach; if every host serves this same disk, give the export a name")
}

// checkSocket checks that a Unix socket exists, and is not just a file that a stopped server left behind.
func (n Needs) checkSocket(ctx context.Context, need haven.Need) haven.NeedCheck {
	result := n.checkFile(ctx, need)
	if result.Met != haven.Yes || n.declaredShared(need.Name) {
		return result
	}
	if mounts, err := fileid.ReadMounts(); err == nil && !mounts.Remote(need.Name) && localnet.IsStaleSocket(need.Name) {
		return needUnmet("nothing listens on socket "+need.Name,
			"start its service; if a hook does that, add "+need.Name+" to restart.shared_paths")
	}
	return result
}
