package sim

import (
	"io"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// Scenario describes one simulation: the cluster to build and the script to run in it.
type Scenario struct {
	Seed uint64
	// Schedule selects another order of goroutines and timers for the same seed.
	Schedule uint64
	// Hosts is the number of hypervisors, 3 by default; Witnesses come on top.
	Hosts, Witnesses int
	// Founders, if set, makes only the first hosts members, with settings in the ledger. The others
	// can join.
	Founders int
	// Init, if set, gives the cluster the settings that 'haven init' writes for this plan, and default
	// timers. It implies Guard, Founders and, if the plan has them, Watchdogs and StorageLeases.
	Init *setup.Plan
	// VMs are started by their user before the scenario begins, spread over the
	// hosts: the first on the first host, and so on.
	VMs int
	// Stores is the number of stores, 1 by default.
	Stores int
	// NoHeartbeats disables storage heartbeats, so that the stores hold only the VMs' disks.
	NoHeartbeats bool
	// NoStoreVote says that no store may become the third voter of two hosts, so the set-up does not wait for that.
	NoStoreVote bool
	// Supplies is the number of PDU outlets of each host. If there are any, they are the first fencing level,
	// and the BMC is the second.
	Supplies int
	// PoolApart puts the VMs' disks on a pool of their own, which shares no fault
	// with the stores; else they are on the first store.
	PoolApart bool
	// Datastores, if set, replace that single datastore; see DatastoreOf. Every second VM then also
	// needs a bridge and a network filter.
	Datastores []Datastore
	// GuestNetwork connects every VM to the guests' bridge, and makes Chaos break its uplinks.
	GuestNetwork bool
	// IsolatedBridge leaves that bridge without an uplink on every host.
	IsolatedBridge bool
	// Cuts gives every hypervisor the storage devices pool and lun. Unless PoolApart is set, a cut
	// of the pool takes the first store along.
	Cuts bool
	// Guard enforces the start guard, and has libvirt ask it before each start by hand.
	Guard bool
	// HandStarts, with Guard, makes Chaos start any VM on any host at any moment.
	HandStarts bool
	// NoUUIDs gives the machines no system UUIDs.
	NoUUIDs bool
	// Watchdogs gives every hypervisor an armed watchdog.
	Watchdogs bool
	// FastWatchdogs gives those watchdogs the recommended timings, with keep_open.
	FastWatchdogs bool
	// Chips are given to the hosts in turn. Without any, every watchdog fires on time.
	Chips []Chip
	// PlainHelpers has helpers answer without TLS, which spares a handshake for each probe.
	PlainHelpers bool
	// Rules gives the VMs policies: priorities, strict groups, allowed hosts.
	Rules bool
	// StartAfter adds start-after dependencies to the VMs' policies.
	StartAfter bool
	// Leases is for how long the storage keeps the locks of a machine that died.
	Leases time.Duration
	// NFS puts the disks on an NFSv4 server that releases those locks on request. HostName, if set,
	// gives the name by which it knows a host.
	NFS      bool
	HostName func(*Host) string
	// NFSDaemon, if set, puts several daemons behind the server's address. It returns the number of the daemon that a
	// host's next connection reaches. They share the files and the locks, but no clients.
	NFSDaemon func(*Host) int
	// StorageLeases gives the hypervisors NFS gates, and turns fencing.lease on. It implies NFS, with locks that last
	// 90 s unless Leases is set.
	StorageLeases bool
	// Ceph puts all stores and disks on Ceph daemons that run on the three hypervisors, so that the loss of a host
	// stalls the others. The fault StoreHangs then takes a host off Ceph's network, with its daemons.
	Ceph bool
	// BlockStores is how many of the stores, from the last, are not on NFS.
	BlockStores int
	// Sensors lets the BMCs and the kernels report the parts of the hypervisors; see Host.SetPart.
	Sensors bool
	// NoBMCs, with Init, leaves the hosts without fence devices.
	NoBMCs bool
	// FreeBSD makes that server drop every client that it is asked about.
	FreeBSD bool
	// Certificates is the lifetime of the host certificates. Zero selects the default.
	Certificates time.Duration
	// SparePaths gives hypervisors that many other addresses, each on a network with faults of its own.
	// Witnesses get one fewer.
	SparePaths int
	// Link sets the latency and packet loss between any two machines.
	Link simnet.Link
	// Script injects faults and checks the results. It runs once the cluster is ready.
	Script func(c *Cluster)
	// Unsettled skips the final phase, which heals all faults and waits until every VM runs exactly once.
	Unsettled bool
	// Unwatched disables the checker's connectivity samples, which cost more than the agents when there are
	// hundreds of hosts. The checker then reports false violations for power-offs and VM starts.
	Unwatched bool
	// Config changes the YAML of the configuration.
	Config func(yaml string) string
	// BootTakes is the time from power to the first agent, 4 s by default.
	BootTakes time.Duration
	// Wrap modifies an agent's dependencies before it starts.
	Wrap func(h *Host, d *agent.Deps)
	// Logs keeps the agents' logs for the transcript.
	Logs bool
	// Stream, if set, gets each line of the transcript at once, so that a panic loses none.
	Stream io.Writer
}
