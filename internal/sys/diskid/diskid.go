// Package diskid finds VMs that write to the same disk.
//
// A disk's identity is one of package fileid, or is made by [Local] or [Remote]. Identities are
// stored in the ledger, so their formats must not change.
package diskid

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

const (
	localFormat  = "l1:"
	remoteFormat = "r1:"
)

// Local returns the identity of a disk whose name is valid on one host only.
func Local(name string) string { return localFormat + name }

// Remote returns the identity of a disk that has the same name on every host. Two such disks are
// the same if they have a server in common, or if one names no servers.
func Remote(name string, servers ...string) string {
	return remoteFormat + strings.Join(servers, ",") + " " + name
}

func parseRemote(id string) (name, servers string, ok bool) {
	rest, ok := strings.CutPrefix(id, remoteFormat)
	servers, name, _ = strings.Cut(rest, " ")
	return name, servers, ok
}

// Servers returns the servers that were given to [Remote]. Other identities have none.
func Servers(id string) []string {
	_, servers, ok := parseRemote(id)
	if !ok || servers == "" {
		return nil
	}
	return strings.Split(servers, ",")
}

// Same reports whether two identities belong to one disk. oneHost is set if one host made both.
func Same(a, b string, oneHost bool) bool {
	if name, servers, ok := parseRemote(a); ok {
		otherName, others, ok := parseRemote(b)
		common := func(server string) bool { return slices.Contains(strings.Split(others, ","), server) }
		return ok && name == otherName && (servers == "" || others == "" || slices.ContainsFunc(strings.Split(servers, ","), common))
	}
	if oneHost {
		return (a == b && strings.HasPrefix(a, localFormat)) || fileid.SameOnHost(a, b)
	}
	return fileid.Same(a, b)
}

// SameDisk is [Same] for disks whose paths are known. The path stands in for the volume of an identity that has none.
// It also decides between equal inode numbers on servers with different names.
func SameDisk(a, b haven.WritableDisk, oneHost bool) bool {
	volumeUnknown := fileid.LacksVolume(a.ID) || fileid.LacksVolume(b.ID)
	pathDecides := volumeUnknown || fileid.SourcesDiffer(a.ID, b.ID)
	if pathDecides && a.Name != b.Name {
		return false
	}
	return Same(a.ID, b.ID, oneHost)
}

// Shared reports whether a disk is on storage that several hosts can reach.
func Shared(id string) bool { return strings.HasPrefix(id, remoteFormat) || fileid.Shared(id) }

// keys returns the keys under which an identity is indexed. Identities of the same disk share at least one key.
func keys(id string) []string {
	if name, _, ok := parseRemote(id); ok {
		return []string{remoteFormat + name}
	}
	if strings.HasPrefix(id, localFormat) {
		return []string{id}
	}
	return fileid.Keys(id)
}
