package config

import (
	"fmt"
	"net/netip"
	"time"
)

// Migration configures live migration for planned work and failback.
type Migration struct {
	PerHost, Total int
	Timeout        time.Duration
	Failback       bool

	FailbackAfterFailure bool          `json:",omitzero"`
	FailbackDelay        time.Duration `json:",omitzero"`
	FailbackMax          int           `json:",omitzero"`

	Network   netip.Prefix `json:",omitzero"`
	Bandwidth int64        `json:",omitzero"` // bytes a second from one host; 0 is no limit

	Rebalance RebalanceMode `json:",omitzero"`
}

const (
	defaultFailbackDelay = 10 * time.Minute
	defaultFailbackMax   = 1
)

// fingerprinted leaves out the same defaults as the former version, which compares fingerprints during an upgrade.
func (m *Migration) fingerprinted() Migration {
	out := *m
	if out.Rebalance == RebalanceSuggest {
		out.Rebalance = ""
	}
	if out.FailbackDelay == defaultFailbackDelay {
		out.FailbackDelay = 0
	}
	if out.FailbackMax == defaultFailbackMax {
		out.FailbackMax = 0
	}
	return out
}

func (m *Migration) keys() []field {
	return []field{
		integer("max_per_host", &m.PerHost, 1, 16, "Number of VMs that migrate from or to one host at the same time. They share its bandwidth."),
		integer("max_total", &m.Total, 1, 256, "Number of simultaneous migrations in the whole cluster."),
		subnet("network", &m.Network, "Migrations go to the target's address in this subnet, usually one of its other_addresses. If it has none or cannot be reached there, they use the management network."),
		bandwidth("bandwidth", &m.Bandwidth, "Speed limit for all migrations from one host together, such as 100MiB/s or 2.5Gbit/s. A bare number is in MiB/s, and 0 means no limit. A change also applies to running migrations."),
		duration("timeout", &m.Timeout, time.Minute, 24*time.Hour, "How long a migration may take before it is cancelled. A guest that changes memory faster than the network can copy it never finishes."),
		boolean("failback", &m.Failback, "Migrate VMs back to their host after planned work, once it accepts VMs again."),
		boolean("failback_after_failure", &m.FailbackAfterFailure, "Migrate VMs that a host failure displaced back to their preferred hosts, or to their previous host if they have none. A VM's failback policy overrides this."),
		duration("failback_delay", &m.FailbackDelay, 10*time.Second, 7*24*time.Hour, "How long a host must be healthy and accept VMs before VMs that a failure displaced migrate to it."),
		integer("failback_max", &m.FailbackMax, 1, 256, "Number of VMs in the whole cluster that migrate back after a failure at the same time. They also count towards max_per_host and max_total."),
		m.rebalanceKey(),
	}
}

// maxOutgoing is the number of simultaneous outgoing migrations that the libvirt adapter allows.
const maxOutgoing = 2

func (k *checker) migration() {
	k.migrationNetwork()
	if n := k.c.Migration.PerHost; n > maxOutgoing {
		k.warn(fmt.Sprintf("%d has no extra effect: at most %d VMs migrate from a host at the same time, and the others wait", n, maxOutgoing), fmt.Sprintf("write %d", maxOutgoing), "migration.max_per_host")
	}
}

// ShutdownAction selects what happens to the VMs of a host that shuts down.
type ShutdownAction string

// The actions when a host shuts down.
const (
	ShutdownFreeze   ShutdownAction = "freeze"
	ShutdownFailover ShutdownAction = "failover"
	ShutdownMigrate  ShutdownAction = "migrate"
)

func shutdownAction(key string, dst *ShutdownAction, doc string) field {
	return enum(key, dst, []ShutdownAction{ShutdownFreeze, ShutdownFailover, ShutdownMigrate}, nil, doc)
}
