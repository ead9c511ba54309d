package peer

import (
	"net/netip"

	"github.com/haven-ha/haven/internal/client"
)

// Paths of the calls by which the master sets up NFS fencing. Neither changes anything.
const (
	PathNFSMounts  = "/v1/agent/nfs/mounts"
	PathNFSInspect = "/v1/agent/nfs/inspect"
)

// NFSMountsRequest asks a host for its writable NFS mounts.
type NFSMountsRequest struct {
	// Disks are checked for symbolic links that lead to other storage.
	Disks []string `json:"disks,omitempty"`
}

// NFSMounts are a host's writable NFS mounts.
type NFSMounts struct {
	Mounts []NFSMount `json:"mounts,omitempty"`
	// Networks are the subnets of the host's address and of its storage_addresses.
	Networks []netip.Prefix `json:"networks,omitempty"`
	// Absent are its storage_addresses that none of its interfaces has.
	Absent []netip.Addr `json:"absent,omitempty"`
}

// NFSMount is one writable NFS mount.
type NFSMount struct {
	Point   string     `json:"point"`
	Server  netip.Addr `json:"server"`
	Export  string     `json:"export"`
	Version string     `json:"version"`
	// Source is the host's address on the route to the server, with the length of its network.
	Source netip.Prefix `json:"source"`
	// Trunked means that the mount may also use other addresses of the server.
	Trunked bool `json:"trunked,omitempty"`
	// Foreign is a path below Point that is mounted from, or linked to, other storage.
	Foreign string `json:"foreign,omitempty"`
	// Links has the real path of each disk below Point that is linked to a place outside it.
	Links map[string]string `json:"links,omitempty"`
}

// NFSInspectRequest has a host log in to an NFS server, and ask what it knows of some addresses.
// Without HostKey, the host only reads the server's key.
type NFSInspectRequest struct {
	Server    netip.AddrPort `json:"server"`
	HostKey   string         `json:"host_key"`
	Addresses []netip.Addr   `json:"addresses"`
}

// NFSInspection is the server's answer, or why there is none.
type NFSInspection struct {
	View       client.NFSServerView `json:"view"`
	HostKey    string               `json:"host_key,omitempty"`
	Problem    string               `json:"problem,omitempty"`
	KeyRefused bool                 `json:"key_refused,omitempty"`
}
