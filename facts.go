package haven

// VMFacts has a VM's policy and requirements, as read from its definition by the agent of its host. The
// ledger stores them beside the definition, so that planning needs no XML.
type VMFacts struct {
	// Version is that of the reader, FactsVersion or an older one; 0 when nobody has
	// read the definition.
	Version int `json:"version,omitempty"`
	// HasPolicy is set if its metadata has a haven element, and Policy is the content. If the element is
	// invalid, PolicyError gives the reason and Policy is empty.
	HasPolicy   bool   `json:"has_policy,omitempty"`
	Policy      Policy `json:"policy,omitzero"`
	PolicyError string `json:"policy_error,omitempty"`
	// Needs is what a host must have to run it.
	Needs VMNeeds `json:"needs,omitzero"`
	// Obstacles are the reasons why it can run on its host only.
	Obstacles []Obstacle `json:"obstacles,omitempty"`
	// Source is what the definition was made from.
	Source DefinitionSource `json:"source,omitzero" level:"4"`
}

// FactsVersion grows when more is read out of definitions: what an older reader
// read is read again.
const FactsVersion = 2

// VMNeeds is what a host must have to run a VM. An empty field needs nothing.
type VMNeeds struct {
	MachineType string   `json:"machine_type,omitempty"`
	CPUModel    string   `json:"cpu_model,omitempty"` // a model by name that the guest must see
	Networks    []string `json:"networks,omitempty"`  // "network:NAME" of libvirt, "bridge:NAME" of the host
	Disks       []string `json:"disks,omitempty"`     // paths that a start must read
	// Host lists everything that a host must provide beyond the fields above, and the disks
	// again with their identities. Listed is false when that list could not be made.
	Host   []Need `json:"host,omitempty" level:"3"`
	Listed bool   `json:"listed,omitempty" level:"3"`
	// FirmwareState is set when the VM has UEFI variables or an emulated TPM.
	FirmwareState bool `json:"firmware_state,omitempty" level:"3"`
	// Writes are the disks that no other VM may be writing to when it starts.
	Writes []WritableDisk `json:"writes,omitempty" level:"4"`
	// Connected lists what its network interfaces are connected to; see GuestNetworks.
	Connected []GuestNetwork `json:"connected,omitempty" level:"4"`
}

// HostOffers lists a host's capabilities, in the terms of VMNeeds. A nil list was not reported and rules
// out no VM. An empty list means that the host has none.
type HostOffers struct {
	MachineTypes []string `json:"machine_types,omitzero"`
	CPUModels    []string `json:"cpu_models,omitzero"`
	Networks     []string `json:"networks,omitzero"`
	// QEMU and Libvirt are their versions, such as "7.2.17"; empty if not reported.
	QEMU    string `json:"qemu,omitempty"`
	Libvirt string `json:"libvirt,omitempty"`
}
