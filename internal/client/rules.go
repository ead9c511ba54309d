package client

import "github.com/haven-ha/haven"

// The paths of the rules of all VMs.
const (
	PathRules       = "/v1/rules"
	PathRulesExport = PathRules + "/export"
)

// MaxRulesAct bounds a RulesAct, whose file is encoded in base64.
const MaxRulesAct = 12 << 20

// Rules lists what the policies of all VMs say, apart from their defaults.
type Rules struct {
	Rules []Rule `json:"rules"`
	// Stale is set if no master answered, so that this is only what the agent last knew.
	Stale bool `json:"stale,omitempty"`
}

// Rule is a group, an entry of a VM's start_after, or another field of a VM.
type Rule struct {
	// Field is a field of a policy, or "protect". It is "definition" for a definition whose policy is invalid, and "name"
	// for a VM that has the rules while another has its name.
	Field string `json:"field"`
	Group string `json:"group,omitempty"`
	// VMs has one VM, or the members of Group. A VM that no host has lacks an owner.
	VMs     []VMName             `json:"vms"`
	Value   string               `json:"value"`
	Sources []haven.PolicySource `json:"sources"`
	State   RuleState            `json:"state"`
	Why     string               `json:"why,omitempty"` // why it does not hold
}

// RuleState says whether a rule holds now.
type RuleState string

// The states of a rule.
const (
	RuleHolds  RuleState = "holds"
	RuleBroken RuleState = "broken" // it is not met, or names something that does not exist
	RuleIdle   RuleState = "idle"   // it has no effect now, because its VM is off or not protected
)

// RulesFile has the rules that were set through Haven, in the form that a RulesAct takes.
type RulesFile struct {
	YAML  string `json:"yaml"`
	Stale bool   `json:"stale,omitempty"`
}

// RulesAct replaces the rules that were set through Haven with those in Act.File. Act.Force accepts hosts and VMs
// that do not exist, and rules that contradict each other.
type RulesAct struct {
	Act
	// Name is the file's name, for messages.
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Prune accepts a file that removes more than half of the rules.
	Prune bool `json:"prune,omitempty"`
}

// RulesApplied is the answer to a RulesAct.
type RulesApplied struct {
	Changes []RuleChange `json:"changes"`
	// Applied is false after a dry run, and if nothing differs.
	Applied bool `json:"applied"`
	// Warnings are the problems that the rules have with these changes.
	Warnings []string `json:"warnings,omitempty"`
}

// RuleChange is a difference in one field of one VM.
type RuleChange struct {
	VM    haven.VMID `json:"vm"`
	Name  string     `json:"name"`
	Field string     `json:"field"`
	// From or To is empty if the field is not set. Defined, the value in the VM's definition, or else the default then applies.
	From    string `json:"from"`
	To      string `json:"to"`
	Defined string `json:"defined,omitempty"`
}
