package client

import (
	"net/url"
	"time"

	"github.com/haven-ha/haven"
)

// PathVM returns the path of a VM, given its name or UUID.
func PathVM(vm string) string { return "/v1/vms/" + url.PathEscape(vm) }

// PathVMPolicy returns the path that takes a VMAct.
func PathVMPolicy(vm string) string { return PathVM(vm) + "/policy" }

// VMAct changes a VM's protection or policy. Anything that it does not mention is unchanged.
type VMAct struct {
	Act
	// Protect is yes, no, or default, which leaves it to restart.protect.
	Protect string `json:"protect,omitempty"`
	// Set holds the policy fields to override, and Clear names the overrides to remove.
	Set   haven.Policy `json:"set,omitzero"`
	Clear []string     `json:"clear,omitempty"`
}

// VMDetail is a VM's state together with its policy and requirements.
type VMDetail struct {
	VM
	// Policy is the effective policy. The part from the VM's definition is known only for protected VMs.
	Policy   haven.EffectivePolicy `json:"policy"`
	Needs    haven.VMNeeds         `json:"needs,omitzero"`
	Override *VMOverride           `json:"wish,omitempty"`
	// Configured has the values that the settings give to the fields that Policy leaves empty.
	Configured haven.Policy `json:"configured,omitzero"`
	// Problems lists the errors in the policy.
	Problems []string `json:"problems,omitempty"`
	// Summary describes its state.
	Summary Summary `json:"summary,omitzero"`
	// Downtime has all its recorded outages, if there are any.
	Downtime *VMDowntime `json:"downtime,omitempty"`
}

// VMOverride holds the operators' overrides for a VM, and who last changed them.
type VMOverride struct {
	Protect *bool        `json:"protect,omitempty"`
	Policy  haven.Policy `json:"policy,omitzero"`
	By      string       `json:"by"`
	At      time.Time    `json:"at"`
}

// VMDefinition is the definition of a protected VM in one host's copy of the ledger.
type VMDefinition struct {
	VM   haven.VMID   `json:"vm"`
	Name string       `json:"name"`
	Host haven.HostID `json:"host"` // where it was last known to be
	XML  string       `json:"xml"`
	// Stale is set if the host has no master. Outdated is set if the VM's disks are known to have changed since.
	Stale    bool `json:"stale,omitempty"`
	Outdated bool `json:"outdated,omitempty"`
}

// VMName is an entry of the list of VMs in its brief form.
type VMName struct {
	VM    haven.VMID   `json:"vm"`
	Name  string       `json:"name"`
	Owner haven.HostID `json:"owner"`
}
