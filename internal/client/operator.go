package client

import (
	"cmp"
	"time"

	"github.com/haven-ha/haven"
)

// Done is the default response to an action.
type Done struct {
	Status string `json:"status"` // done
	// Revoked is set by the revocation of a token or certificate.
	Revoked Revoked `json:"revoked,omitzero"`
	// Notes say what differs from the usual result, or needs an operator.
	Notes []string `json:"notes,omitempty"`
}

// Health is the response of /healthz.
type Health struct {
	Status string `json:"status"` // ok
}

// Ready is the response of /readyz when the agent is in a cluster that has a master.
type Ready struct {
	Status string       `json:"status"` // ready
	Master haven.HostID `json:"master"`
}

// Maintenance describes a host's maintenance mode.
type Maintenance struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
	// Keeps is set if the host was powered off during the maintenance, and its VMs wait for it.
	Keeps bool `json:"keeps,omitempty"`
	// VMs is the action for the host's VMs: migrate, shutdown, or empty to leave them.
	VMs string `json:"vms,omitempty"`
	// Protected is set while protected VMs are still to migrate away. Until then the host is fenced if it fails.
	Protected bool `json:"protected,omitempty"`
	// Left lists the VMs that are still on the host.
	Left []LeftVM `json:"left,omitempty"`
	// Awaited lists the VMs that have left, but whose guests are still being verified or are cut off.
	Awaited []AwaitedGuest `json:"awaited,omitempty"`
	// Empty is set if no VM is on the host, the host confirms that, and none is Awaited. It can then safely be rebooted
	// or powered off, unless WhyNeeded gives a reason.
	Empty bool `json:"empty,omitempty"`
	// Ceph is why the Ceph daemons on the host should not stop now.
	Ceph string `json:"ceph,omitempty"`
	// Serves says which storage the other hosts get from this one.
	Serves string `json:"serves,omitempty"`
}

// WhyNeeded returns why the host should stay up even when it is empty, or "".
func (m Maintenance) WhyNeeded() string { return cmp.Or(m.Serves, m.Ceph) }

// LeftVM is a VM on a host in maintenance.
type LeftVM struct {
	VM          haven.VMID `json:"vm"`
	Name        string     `json:"name"`
	Unprotected bool       `json:"unprotected,omitempty"` // Haven does not touch it
	Why         string     `json:"why,omitempty"`         // why Haven does not
	Migration   *Migration `json:"migration,omitempty"`
}

// Migration is a VM's latest live migration.
type Migration struct {
	From    haven.HostID `json:"from"`
	To      haven.HostID `json:"to,omitempty"`
	Cause   string       `json:"cause"` // operator, maintenance, shutdown or failback
	By      string       `json:"by,omitempty"`
	BegunAt time.Time    `json:"begun_at"`
	EndedAt time.Time    `json:"ended_at,omitzero"`
	// Result is moved, failed, cancelled, lost or waits; empty while it is under way.
	Result  string `json:"result,omitempty"`
	Detail  string `json:"detail,omitempty"`
	Percent int    `json:"percent,omitempty"`
	Tries   int    `json:"tries,omitempty"`
	// NeedsFix is set if it waits because an obstacle rules out every target.
	NeedsFix bool `json:"needs_fix,omitempty"`
	// WaitsFor names the job of the VM that must end first, such as "backup job".
	WaitsFor string `json:"waits_for,omitempty"`
	// Pass counts the passes over the memory. Those after the first send what the guest has changed.
	Pass int `json:"pass,omitempty"`
	// Throttle is the percentage by which the guest is slowed so that the migration can end.
	Throttle int `json:"throttle,omitempty"`
	// DetailText repeats Detail.
	DetailText string `json:"detail_text,omitempty"`
}

// PendingMove is an operator's request for a migration that has not begun.
type PendingMove struct {
	To     haven.HostID `json:"to,omitempty"` // empty for any suitable host
	By     string       `json:"by"`
	Reason string       `json:"reason,omitempty"`
	At     time.Time    `json:"at"`
	// Why is what keeps it from beginning. It is empty while it only waits for its turn.
	Why string `json:"why,omitempty"`
}

// MigrationTargets says whether a running VM could migrate to some hosts, if its policy and their load allow it.
type MigrationTargets struct {
	Hosts    []haven.HostID `json:"hosts"`
	Possible haven.Tri      `json:"possible"`
	// Detail is the obstacle and its remedy, the reason why the answer is unknown, or a warning.
	Detail string `json:"detail,omitempty"`
}

// Held describes a hold on the cluster, an incident, a host, or several VMs with the same reason.
type Held struct {
	Of       string           `json:"of"` // cluster, incident, vm or host
	Incident haven.IncidentID `json:"incident,omitempty"`
	Host     haven.HostID     `json:"host,omitempty"`
	VMs      []string         `json:"vms,omitempty"` // names, at most 5
	Count    int              `json:"count,omitempty"`
	Hold     haven.Hold       `json:"hold"`
	Age      Millis           `json:"age_ms"`
	Release  string           `json:"release,omitempty"` // what ends it
	// HoldText is Hold in plain words.
	HoldText string `json:"hold_text,omitempty"`
}

// Decision records a change of a host's verdict by the master at that time.
type Decision struct {
	At       time.Time        `json:"at"`
	Term     haven.Term       `json:"term"`
	By       haven.HostID     `json:"by"`
	Host     haven.HostID     `json:"host"`
	Boot     haven.BootID     `json:"boot,omitempty"`
	From     haven.Verdict    `json:"from,omitempty"`
	To       haven.Verdict    `json:"to"`
	Why      string           `json:"why,omitempty"`
	Evidence []haven.Evidence `json:"evidence,omitempty"`
	LeftOut  int              `json:"left_out,omitempty"` // number of earlier changes that were not recorded
	WhyText  string           `json:"why_text,omitempty"` // repeats Why
}
