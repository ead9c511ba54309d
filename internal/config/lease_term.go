package config

import "time"

// minLeaseTerm is the term of a storage lease with the default timers.
const minLeaseTerm = 10 * time.Second

// LeaseTerm returns how long a storage lease lasts after a liveness event, or 0 if fencing.lease is off. Like a
// watchdog's silence, it outlasts a change of master, and a slow write to a store.
func (c *Config) LeaseTerm() time.Duration {
	if !c.Fencing.Lease {
		return 0
	}
	return max(minLeaseTerm, c.masterChangeTakes(), c.slowHeartbeatTakes())
}

// masterChangeTakes is the longest time without a master's answer that a change of master causes.
func (c *Config) masterChangeTakes() time.Duration {
	return 2*(c.Raft.Heartbeat+c.Raft.Election) + 4*c.Detection.ReportInterval
}

// slowHeartbeatTakes is the longest time between two heartbeats on a store that is slow but works.
func (c *Config) slowHeartbeatTakes() time.Duration {
	return 3*c.Heartbeat.Interval + 2*c.Heartbeat.IOTimeout
}
