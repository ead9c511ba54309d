package config

import (
	"fmt"
	"time"
)

// Migration is about VMs that are moved while they run, for planned work.
type Migration struct {
	PerHost, Total int
	Timeout        time.Duration
	Failback       bool
}

func (m *Migration) keys() []field {
	return []field{
		integer("max_per_host", &m.PerHost, 1, 16, "Number of VMs that migrate from or to one host at the same time. They share its bandwidth."),
		integer("max_total", &m.Total, 1, 256, "Number of simultaneous migrations in the whole cluster."),
		duration("timeout", &m.Timeout, time.Minute, 24*time.Hour, "How long a migration may take before it is cancelled. A guest that changes memory faster than the network can copy it never finishes."),
		boolean("failback", &m.Failback, "Migrate VMs back to their host after planned work, once it accepts VMs again."),
	}
}

// mostLeaving is how many VMs libvirt's adapter lets leave one host at the same time.
const mostLeaving = 2

func (k *checker) migration() {
	if n := k.c.Migration.PerHost; n > mostLeaving {
		k.warn(fmt.Sprintf("%d is more than has an effect: no more than %d VMs leave a host at the same time, and the others wait there", n, mostLeaving), fmt.Sprintf("write %d", mostLeaving), "migration.max_per_host")
	}
}

// ShutdownAction is what becomes of the VMs of a host that shuts down.
type ShutdownAction string

// The actions when a host shuts down.
const (
	ShutdownFreeze   ShutdownAction = "freeze"
	ShutdownFailover ShutdownAction = "failover"
	ShutdownMigrate  ShutdownAction = "migrate"
)

func shutdownAction(key string, dst *ShutdownAction, doc string) field {
	return word(key, dst, []ShutdownAction{ShutdownFreeze, ShutdownFailover, ShutdownMigrate}, nil, doc)
}
