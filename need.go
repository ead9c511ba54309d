package haven

import (
	"slices"
	"strconv"
	"strings"
)

// VMFacts has a VM's policy and requirements, as read from its definition by the agent of its host. The
// ledger stores them beside the definition, so that planning needs no XML.
type VMFacts struct {
	// Version is the FactsVersion of the agent that read the definition, or 0 if it has not been read.
	Version int `json:"version,omitempty"`
	// HasPolicy is set if the VM's metadata has a haven element, and Policy is its content. If the element
	// is invalid, PolicyError gives the reason and Policy is empty.
	HasPolicy   bool   `json:"has_policy,omitempty"`
	Policy      Policy `json:"policy,omitzero"`
	PolicyError string `json:"policy_error,omitempty"`
	// Needs lists the VM's requirements on a host.
	Needs VMNeeds `json:"needs,omitzero"`
	// Obstacles are the reasons why the VM can run only on its current host.
	Obstacles []Obstacle `json:"obstacles,omitempty"`
	// Source is what the definition was made from.
	Source DefinitionSource `json:"source,omitzero" level:"4"`
}

// FactsVersion increases when a release extracts more from definitions. Definitions that were read
// with an older version are then read again.
const FactsVersion = 2

// VMNeeds lists what a host must provide to run a VM. An empty field imposes no requirement.
type VMNeeds struct {
	MachineType string   `json:"machine_type,omitempty"`
	CPUModel    string   `json:"cpu_model,omitempty"` // the named CPU model that the guest requires
	Networks    []string `json:"networks,omitempty"`  // "network:NAME" of libvirt, "bridge:NAME" of the host
	Disks       []string `json:"disks,omitempty"`     // paths that must be readable for a start
	// Host lists everything that a host must provide beyond the fields above, and the disks
	// again with their identities. Listed is false when that list could not be made.
	Host   []Need `json:"host,omitempty" level:"3"`
	Listed bool   `json:"listed,omitempty" level:"3"`
	// FirmwareState is set when the VM has UEFI variables or an emulated TPM.
	FirmwareState bool `json:"firmware_state,omitempty" level:"3"`
	// Writes are the disks that no other VM may be writing to when it starts.
	Writes []WritableDisk `json:"writes,omitempty" level:"4"`
	// Backing are the images below its disks, to which no other VM may write.
	Backing []WritableDisk `json:"backing,omitempty" level:"8"`
	// Connected lists what its network interfaces are connected to; see GuestNetworks.
	Connected []GuestNetwork `json:"connected,omitempty" level:"4"`
}

// HostCapabilities lists a host's capabilities, in the terms of VMNeeds. A nil list was not reported and rules
// out no VM. An empty list means that the host has none.
type HostCapabilities struct {
	MachineTypes []string `json:"machine_types,omitzero"`
	CPUModels    []string `json:"cpu_models,omitzero"`
	Networks     []string `json:"networks,omitzero"`
	// QEMU and Libvirt are their versions, such as "7.2.17"; empty if not reported.
	QEMU    string `json:"qemu,omitempty"`
	Libvirt string `json:"libvirt,omitempty"`
	// BlockDevicesSHA changes when a block device of the host appears, disappears or changes its size.
	BlockDevicesSHA string `json:"block_devices_sha,omitempty"`
	// HostUUIDSHA is a checksum of the UUID by which libvirt tells hosts apart; empty if it is unknown.
	HostUUIDSHA string `json:"host_uuid_sha,omitempty"`
}

// Need is one thing that a VM requires of the host that starts it. The VM's own host
// lists the needs, and any host can check them without the VM's definition. Equal needs
// of different VMs are checked once. A need never holds a secret.
type Need struct {
	Kind NeedKind `json:"kind"`
	// Name identifies the thing among those of its kind: a path, a UUID or a name.
	Name string `json:"name"`
	// Value is what the thing must match, such as a file's identity or a size. Its format
	// depends on Kind.
	Value string `json:"value,omitempty"`
}

// NeedKind classifies a Need. A host answers Unknown for a kind that it does not know.
type NeedKind string

// The kinds that code outside the hypervisor adapter handles. The adapter defines more.
const (
	// NeedDisk is a file or block device that holds data of the VM. Name is its path and
	// Value its identity on the VM's host: another file at that path does not meet the need.
	NeedDisk NeedKind = "disk"
	// NeedMedium is like NeedDisk, for the image in a CD or floppy drive. Where it is not
	// met, the VM starts with an empty drive.
	NeedMedium NeedKind = "medium"
	// NeedHugePages is memory from the host's huge pages.
	NeedHugePages NeedKind = "hugepages"
	// NeedGuestCPU is the CPU that a running guest has. Only a live migration needs it.
	NeedGuestCPU NeedKind = "guest-cpu"
	// NeedWayBack is met by a host from which a running VM could migrate back. It is only a preference.
	NeedWayBack NeedKind = "way-back"
	// NeedFirmwarePlace is a path of UEFI variables or TPM state, which must be shared on all hosts or on none.
	// Value is FirmwareLocal or FirmwareShared. The ledger has such needs from level 8 on.
	NeedFirmwarePlace NeedKind = "firmware-place"
)

// The values of a NeedFirmwarePlace.
const (
	FirmwareLocal  = "local"
	FirmwareShared = "shared"
)

// HoldsData reports whether the need is for the VM's own data. A start without it may do harm,
// because libvirt would use whatever is there. Without any other need a start merely fails.
func (n Need) HoldsData() bool {
	switch n.Kind { //nolint:exhaustive // Each hypervisor adapter adds kinds of its own.
	case NeedDisk, NeedMedium, "optional-disk", "directory", "volume", "local-export":
		return true
	}
	return false
}

// Unidentified reports whether the need is for a disk that the VM's host could not identify.
// The Value of a disk is its identity, optionally followed by "?" and its storage pool or size.
func (n Need) Unidentified() bool { return n.Kind == NeedDisk && (n.Value == "" || n.Value[0] == '?') }

// BlockDevice reports whether the need is for a disk that is a block device. An older version lists no size.
func (n Need) BlockDevice() bool {
	return n.HoldsData() && !n.Optional() && (strings.HasPrefix(n.Name, "/dev/") || strings.Contains(n.Value, "size="))
}

// Optional reports whether a VM starts on a host that does not meet the need.
func (n Need) Optional() bool { return n.Kind == NeedMedium }

// NeedCheck is one host's result for one Need.
type NeedCheck struct {
	// Met is Unknown when the host could not find out, for example because its storage hangs.
	Met Tri `json:"met"`
	// Problem says what is missing or could not be checked, without naming the host or the
	// VM: "libvirt secret 5b1d… is not defined". It is empty when Met is Yes.
	Problem string `json:"problem,omitempty"`
	// Fix is advice on how to fix the problem.
	Fix string `json:"remedy,omitempty"`
	// Unmounted is set if the need is not met because nothing is mounted where its file should be.
	Unmounted bool `json:"unmounted,omitempty"`
	// TooShort is set if the host has the right block device, but with a smaller size.
	TooShort bool `json:"too_short,omitempty"`
}

// String joins the problem and its remedy.
func (c NeedCheck) String() string {
	if c.Fix == "" {
		return c.Problem
	}
	return c.Problem + " (fix: " + c.Fix + ")"
}

// GuestNetwork is what a VM's network interface is connected to, as its definition names it.
type GuestNetwork struct {
	Kind      GuestNetworkKind `json:"kind"`
	Name      string           `json:"name"`
	PortGroup string           `json:"portgroup,omitempty"`
	// VLAN is the tag that the interface itself sets; 0 for none.
	VLAN uint16 `json:"vlan,omitempty"`
}

// GuestNetworkKind says what the name of a GuestNetwork refers to.
type GuestNetworkKind string

// The kinds of guest networks.
const (
	NetworkBridge  GuestNetworkKind = "bridge"  // a Linux or Open vSwitch bridge
	NetworkLibvirt GuestNetworkKind = "network" // a libvirt network
	NetworkDevice  GuestNetworkKind = "device"  // a device of the host, as with macvtap
)

// String returns a name such as "bridge br0 VLAN 20".
func (n GuestNetwork) String() string {
	name := string(n.Kind) + " " + n.Name
	if n.PortGroup != "" {
		name += " portgroup " + n.PortGroup
	}
	if n.VLAN != 0 {
		name += " VLAN " + strconv.Itoa(int(n.VLAN))
	}
	return name
}

// GuestNetworks returns the networks that the VM is connected to. If an older version read the
// definition, they lack VLAN tags and portgroups. The caller must not change the result.
func (n *VMNeeds) GuestNetworks() (all []GuestNetwork) {
	if len(n.Connected) > 0 {
		return slices.Clip(n.Connected)
	}
	for _, network := range n.Networks {
		kind, name, _ := strings.Cut(network, ":")
		all = append(all, GuestNetwork{Kind: GuestNetworkKind(kind), Name: name})
	}
	for _, need := range n.Host {
		if need.Kind == "interface" {
			all = append(all, GuestNetwork{Kind: NetworkDevice, Name: need.Name})
		}
	}
	return all
}

// NetworkLostPolicy selects the response when a VM's host has lost one of the VM's networks.
type NetworkLostPolicy string

// The responses to a lost network. Without one, the cluster's configuration decides.
const (
	NetworkLostReport  NetworkLostPolicy = "report"  // report it, and avoid that host
	NetworkLostMigrate NetworkLostPolicy = "migrate" // also move it live to a host that has the network
	NetworkLostIgnore  NetworkLostPolicy = "ignore"  // its networks are not watched
)
