package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Summary describes an incident, a host, a VM or a problem of the cluster in plain sentences.
type Summary struct {
	// Of is cluster, incident, host, vm, planned or readiness.
	Of       string   `json:"of"`
	Severity Severity `json:"severity"`
	// Title is a few words for a list, without a full stop.
	Title string `json:"title"`
	// Happened is what happened, Affected what that means for the VMs, and Next what to do.
	Happened string `json:"happened"`
	Affected string `json:"affected"`
	Next     string `json:"next"`
	// Guests says whether the guests worked after their restart or migration. It is empty if none was verified.
	Guests string `json:"guests,omitempty"`
	// Command is what Next refers to, if anything. Next then ends with a colon.
	// Step is as in ActionRequired, or power-off or release. It is empty if the command only shows something.
	Command  string           `json:"command,omitempty"`
	Step     string           `json:"step,omitempty"`
	Host     haven.HostID     `json:"host,omitempty"`
	Incident haven.IncidentID `json:"incident,omitempty"`
	// IfVotersLost says what to do if the missing voters are permanently gone. It is empty while one of them is known
	// to be up. It is dangerous otherwise too, so show it only on request.
	IfVotersLost string `json:"if_voters_lost,omitempty"`

	// The remaining fields stay in the agent, which makes its messages from them.
	Subject Subject `json:"-"`
	// VMsDown is set if protected VMs are down because of this.
	VMsDown bool `json:"-"`
	// MayBoot is set if the advice applies only once the host has had the time to boot.
	MayBoot bool `json:"-"`
	// Overtaken is set for the faults of a host that has gone down or into maintenance. They need no message then.
	Overtaken bool `json:"-"`
	// InFailover is set from the proof that the host is off until its incident is closed, which may follow a power-on.
	InFailover bool `json:"-"`
}

// Subject is what a Summary is about. It stays the same while the words and the advice change.
type Subject struct {
	Topic Topic
	// Name tells subjects of one topic apart, such as two hosts.
	Name string
}

// Topic is a kind of Subject. Its values are stored in the ledger.
type Topic string

// The topics.
const (
	TopicHost        Topic = "host"
	TopicImpostor    Topic = "impostor"
	TopicOutage      Topic = "outage" // of the whole cluster
	TopicPause       Topic = "pause"  // of the whole cluster's failover
	TopicDisarmed    Topic = "disarmed"
	TopicMount       Topic = "mount"
	TopicMaintenance Topic = "maintenance"
	TopicPlanned     Topic = "planned" // a roll or a cluster shutdown
	TopicHeldVMs     Topic = "held-vms"
	TopicVMStops     Topic = "vm-stops"
	TopicVMDisks     Topic = "vm-disks"
	TopicVMGuest     Topic = "vm-guest" // a fault that its host sees
	TopicVMNetwork   Topic = "vm-network"
	TopicReadiness   Topic = "readiness"
	TopicFenceDevice Topic = "fence-device"
	TopicHostNetwork Topic = "host-network"
	TopicHardware    Topic = "hardware" // of one host, or one kind of part of most hosts
	TopicCapacity    Topic = "capacity"
	TopicNoMaster    Topic = "no-master"
	TopicIsolated    Topic = "isolated"
	TopicCutOff      Topic = "cut-off"
)

// Of returns the subject of this topic with the given name.
func (t Topic) Of(name string) Subject { return Subject{Topic: t, Name: name} }

// Severity says how urgent a Summary is.
type Severity string

// The severities.
const (
	SeverityOK       Severity = "ok"       // nothing is wrong, or no longer
	SeverityWorking  Severity = "working"  // Haven is dealing with it
	SeverityWarning  Severity = "warning"  // needs attention, but no VM is known to wait for it
	SeverityCritical Severity = "critical" // VMs or failover depend on an operator
)

// Chart is an incident's time line, with a lane per path and per VM.
type Chart struct {
	From time.Time `json:"from"`
	// To is the end of the incident, or the time of the answer while it is open.
	To    time.Time `json:"to"`
	Lanes []Lane    `json:"lanes"`
}

// Lane is the history of one path or VM. Its spans are in order, and cover the chart without gaps.
type Lane struct {
	// Kind is haven (the steps of the incident), network, store, disk, power, watchdog, lease or vm.
	Kind  string     `json:"kind"`
	Label string     `json:"label"`
	VM    haven.VMID `json:"vm,omitempty"`
	Spans []Span     `json:"spans"`
}

// Span is a time in which a lane's state did not change. The last one may have no length.
type Span struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// State is up, down, busy or unknown.
	State string `json:"state"`
	Text  string `json:"text"`
}
