package peer

import (
	"net/netip"

	"github.com/haven-ha/haven"
)

// Setup has the facts about a host's set-up that only the host itself can see.
type Setup struct {
	// SharedDirs are directories that must be local, and are on shared storage.
	SharedDirs []SharedDir `json:"shared_dirs,omitempty"`
	// UnsquashedMounts are the NFS mounts on which libvirt can give a running VM's image to root.
	UnsquashedMounts []string `json:"unsquashed_mounts,omitempty"`
	// DeletableTPMs names running, protected VMs whose TPM state is deleted if another host undefines them.
	DeletableTPMs []string `json:"deletable_tpms,omitempty"`
	// MissingAddress is the host's first address, if no interface has it. NewAddress is the one address that the
	// host has in the same network instead, if there is exactly one.
	MissingAddress string `json:"missing_address,omitempty"`
	NewAddress     string `json:"new_address,omitempty"`
	// Addresses are a hypervisor's own addresses, without those that may move to another host.
	Addresses []netip.Addr `json:"addresses,omitempty"`
	// RemoteStorage has the stores, and the storage of VMs, that it gets from a server with a known address.
	RemoteStorage []RemoteStorage `json:"remote_storage,omitempty"`
}

// RemoteStorage is a heartbeat store, or else a mount point or block device that holds disks of VMs, or the name of
// a network disk.
type RemoteStorage struct {
	Store string `json:"store,omitempty"`
	Path  string `json:"path,omitempty"`
	// Servers are the addresses of its server, of which one must answer.
	Servers []netip.Addr `json:"servers"`
}

// SharedDir is a directory on a network or cluster file system, or below one that the host exports.
type SharedDir struct {
	Path  string `json:"path"`
	Use   DirUse `json:"use"`
	Mount string `json:"mount"`
	// Place is equal only on hosts that use the same directory. It is empty if the host cannot tell which that is.
	Place string `json:"place"`
}

// DirUse says what a directory holds.
type DirUse string

// The uses of a directory.
const (
	DirDefinitions  DirUse = "definitions"
	DirLibvirtState DirUse = "libvirt-state"
	DirData         DirUse = "data"
)

// JumboPath is a network path to a host's address, with an MTU above Ethernet's 1500 bytes.
type JumboPath struct {
	Host    haven.HostID `json:"host"`
	Address netip.Addr   `json:"address"`
	MTU     int          `json:"mtu"`
}
