package nfssetup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx/sshcall"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// ServeMounts returns this host's writable NFS mounts.
func (su *Setup) ServeMounts(ctx context.Context, _ haven.HostID, q peer.NFSMountsRequest) (found peer.NFSMounts, err error) {
	machine := su.d.Machine
	if machine == nil {
		return found, nil
	}
	table := visibleMounts(machine.MountTable())
	var links map[string]string
	if disks := slices.DeleteFunc(slices.Clone(q.Disks), func(disk string) bool { return !table.serverOf(disk).IsValid() }); len(disks) > 0 {
		if links, err = machine.Resolve(ctx, disks); err != nil {
			return found, api.Refused("cannot check the VMs' disks for symbolic links: %s", plain.Error(err))
		}
	}
	found.Mounts = table.writableNFS(links)
	for i, m := range found.Mounts {
		found.Mounts[i].Source, _ = machine.Source(ctx, m.Server) // A missing route matters only for the chosen server.
	}
	self := su.d.Config.Current().Hosts[su.d.Host]
	found.Absent = slices.DeleteFunc(slices.Clone(self.StorageAddresses), machine.HasAddress)
	for _, own := range append([]netip.Addr{self.Address}, self.StorageAddresses...) {
		network, err := machine.Source(ctx, own)
		if err != nil || !network.Contains(own) {
			network = netip.PrefixFrom(own, own.BitLen())
		}
		found.Networks = append(found.Networks, network.Masked())
	}
	return found, nil
}

// ServeInspect logs in to an NFS server from this host, and returns what the server knows about the client
// addresses in q. If q has no host key, it only reads the server's SSH host key.
func (su *Setup) ServeInspect(ctx context.Context, _ haven.HostID, q peer.NFSInspectRequest) (found peer.NFSInspection, err error) {
	if su.d.Machine == nil {
		return found, api.Refused("a simulated host has no NFS server")
	}
	ctx, cancel := context.WithTimeout(ctx, sshTimeout)
	defer cancel()
	if q.HostKey == "" {
		if found.HostKey, err = sshcall.Scan(ctx, su.d.Machine.Net, q.Server); err != nil {
			found.Problem = plain.Error(err) + "; start sshd on the NFS server, or give its port as ADDRESS:PORT"
		}
		return found, nil
	}
	key, err := su.key()
	if err != nil {
		return peer.NFSInspection{Problem: "the cluster's SSH key has not arrived there; see 'haven config show'"}, nil
	}
	server := sshcall.Server{Net: su.d.Machine.Net, Address: q.Server, Fingerprint: q.HostKey}
	out, err := server.Run(ctx, key, "inspect "+strings.Join(sortedStrings(q.Addresses), " "))
	last := out[strings.LastIndexByte(out, '\n')+1:] // Root's shell may print something first.
	if err != nil {
		found.Problem, found.KeyRefused = plain.Error(err), errors.Is(err, sshcall.ErrKeyRefused)
	} else if json.Unmarshal([]byte(last), &found.View) != nil {
		found.Problem = fmt.Sprintf("the server's answer %.80q is not Haven's; check that its sshd has no ForceCommand for root", last)
	}
	return found, nil
}

// mountTable lists the visible mounts. Of several on the same mount point, it has only the last.
type mountTable []mountinfo.Mount

func visibleMounts(text string) (table mountTable) {
	for _, m := range mountinfo.Parse(text) {
		table = append(slices.DeleteFunc(table, func(earlier mountinfo.Mount) bool { return earlier.Point == m.Point }), m)
	}
	return table
}

// serverOf returns the NFS server that has a path, or the zero address.
func (t mountTable) serverOf(path string) netip.Addr {
	var nearest mountinfo.Mount
	for _, m := range t {
		if within(path, m.Point) && len(m.Point) > len(nearest.Point) {
			nearest = m
		}
	}
	if nearest.Type != "nfs" && nearest.Type != "nfs4" {
		return netip.Addr{}
	}
	server, _ := netip.ParseAddr(option(nearest, "addr"))
	return server.Unmap()
}

// writableNFS describes the writable NFS mounts. links has the real path of each disk.
func (t mountTable) writableNFS(links map[string]string) (all []peer.NFSMount) {
	for _, m := range t {
		server := t.serverOf(m.Point)
		if !server.IsValid() || slices.Contains(m.Options, "ro") {
			continue
		}
		_, export, _ := strings.Cut(m.Source, ":/")
		found := peer.NFSMount{Point: m.Point, Server: server, Export: "/" + export, Version: option(m, "vers"), Trunked: option(m, "max_connect") != ""}
		check := func(path, target string) {
			if within(path, m.Point) && t.serverOf(target) != server {
				found.Foreign = max(found.Foreign, path)
			}
		}
		for _, other := range t {
			check(other.Point, other.Point)
		}
		found.Links = map[string]string{}
		for disk, target := range links {
			check(disk, target)
			if within(disk, m.Point) && !within(target, m.Point) {
				found.Links[disk] = target
			}
		}
		all = append(all, found)
	}
	return all
}

func option(m mountinfo.Mount, name string) string {
	for _, o := range m.Options {
		if value, ok := strings.CutPrefix(o, name+"="); ok {
			return value
		}
	}
	return ""
}

func within(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

// sortedStrings returns the values as sorted strings, each once.
func sortedStrings[T fmt.Stringer](values []T) (all []string) {
	for _, v := range values {
		all = append(all, v.String())
	}
	slices.Sort(all)
	return slices.Compact(all)
}
