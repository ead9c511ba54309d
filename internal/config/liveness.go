package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// class describes how a change of a key takes effect in a running cluster.
type class int

const (
	classLive    class = iota + 1 // running agents apply it
	classRestart                  // each agent applies it at its next start
	classFixed                    // it cannot change
	classLocal                    // it is set in each host's own file
)

// keyClass is one row of the table of classes.
type keyClass struct {
	class class
	// keys are separated by spaces. A key covers everything below it, and * stands for any name.
	keys string
	// value returns the comparable value of a key of class restart or fixed.
	value func(*Config) any
	// advice explains what to do instead of changing a fixed key.
	advice string
}

const newClusterAdvice = "set up a new cluster with 'haven init' and move the hosts to it"

// keyClasses gives every key its class. List a new key as live only if running agents follow it.
func keyClasses() []keyClass {
	return []keyClass{
		{classFixed, "cluster", func(c *Config) any { return c.Cluster }, "certificates and stores carry the name; " + newClusterAdvice},
		{classFixed, "api.port", func(c *Config) any { return c.API.Port }, "hosts on different ports cannot reach each other; " + newClusterAdvice},
		{classFixed, "gossip.port", func(c *Config) any { return c.Gossip.Port }, "hosts on different ports cannot reach each other; " + newClusterAdvice},
		{classFixed, "helper.port", func(c *Config) any { return c.Helper.Port }, "a helper on another port looks dead; " + newClusterAdvice},
		{classFixed, "helper.plain", func(c *Config) any { return c.Helper.Plain }, "a helper with another protocol cannot be probed; " + newClusterAdvice},
		// CheckStores compares the stores by name. A change of role is refused where the host list is changed.
		{class: classFixed, keys: "heartbeat.stores.type heartbeat.stores.path heartbeat.stores.pool heartbeat.stores.namespace"},
		{class: classFixed, keys: "heartbeat.stores.ceph_conf heartbeat.stores.ceph_user hosts.*.role"},

		// The Raft and gossip libraries take their timing when they start.
		{class: classRestart, keys: "raft.heartbeat_timeout", value: func(c *Config) any { return c.Raft.Heartbeat }},
		{class: classRestart, keys: "raft.election_timeout", value: func(c *Config) any { return c.Raft.Election }},
		{class: classRestart, keys: "raft.lease_timeout", value: func(c *Config) any { return c.Raft.Lease }},
		{class: classRestart, keys: "raft.commit_timeout", value: func(c *Config) any { return c.Raft.Commit }},
		{class: classRestart, keys: "gossip.probe_interval", value: func(c *Config) any { return c.Gossip.ProbeInterval }},
		{class: classRestart, keys: "gossip.probe_timeout", value: func(c *Config) any { return c.Gossip.ProbeTimeout }},
		{class: classRestart, keys: "gossip.suspicion_multiplier", value: func(c *Config) any { return c.Gossip.SuspicionMultiplier }},
		{class: classRestart, keys: "gossip.gossip_interval", value: func(c *Config) any { return c.Gossip.Interval }},
		{class: classRestart, keys: "gossip.push_pull_interval", value: func(c *Config) any { return c.Gossip.PushPullInterval }},
		{class: classRestart, keys: "gossip.rejoin_interval", value: func(c *Config) any { return c.Gossip.RejoinInterval }},
		{class: classRestart, keys: "helper.username", value: func(c *Config) any { return c.Helper.Username }},

		{class: classLocal, keys: "data_dir log libvirt recorder allowed_programs peers gossip.key_file"},
		{class: classLocal, keys: "api.ca_file api.cert_file api.key_file api.socket helper.cert_file helper.key_file helper.password_file"},

		{class: classLive, keys: "bootstrap_expect fence_without_store lock_release holds.alarm_after holds.repeat_every notify"},
		{class: classLive, keys: "heartbeat.interval heartbeat.stale_after heartbeat.io_timeout heartbeat.durable_stores heartbeat.stores.name"},
		{class: classLive, keys: prefixedKeys("detection", `profile report_interval suspect_after silence rounds round_interval probe_timeout probe_count
			off_readings off_reading_gap start_up_grace isolation_addresses mass_failure_share mass_failure_calm
			flap_count flap_window flap_calm disk_idle disk_repeats`)},
		{class: classLive, keys: prefixedKeys("fencing", "action release limit levels storage check_interval verify_timeout poison_pill lease pulled_plug devices watchdog kdump")},
		{class: classLive, keys: prefixedKeys("restart", `protect max_starts_in_flight max_starts_total memory_reserve_mib memory_overhead_mib memory_percent
			vcpu_ratio host_failures admission start_guard wait_for_dark_hosts release_nfs_locks shared_paths`)},
		{class: classLive, keys: prefixedKeys("migration", "max_per_host max_total network bandwidth timeout failback failback_after_failure failback_delay failback_max rebalance")},
		{class: classLive, keys: prefixedKeys("response", "isolation storage_lost network_lost hardware shutdown guest_hung")},
		{class: classLive, keys: "platform hosts.*.platform_name"},
		{class: classLive, keys: prefixedKeys("hosts.*", "address other_addresses storage_addresses checked_nfs_mounts zone fencing response")},
	}
}

func prefixedKeys(section, names string) string {
	return section + "." + strings.Join(strings.Fields(names), " "+section+".")
}

// differing returns the rows of a class whose values differ between two configurations.
func differing(of class, a, b *Config) []keyClass {
	a, b = a.Configured(), b.Configured()
	return slices.DeleteFunc(keyClasses(), func(k keyClass) bool { return k.class != of || k.value == nil || k.value(a) == k.value(b) })
}

// CheckChange returns an error if next changes what cannot change in a running cluster.
func CheckChange(current, next *Config) error {
	var errs []error
	for _, k := range differing(classFixed, current, next) {
		errs = append(errs, fmt.Errorf("%s cannot change in a running cluster: %s", k.keys, k.advice))
	}
	return errors.Join(append(errs, CheckStores(current, next))...)
}

// CheckStores returns an error if a new store of next has the name or the location of one that current
// uses. A transition runs both side by side.
func CheckStores(current, next *Config) error {
	var errs []error
	used := current.Heartbeat.Stores
	for _, s := range next.Configured().Heartbeat.Stores {
		if slices.Contains(used, s) {
			continue
		}
		if i := slices.IndexFunc(used, s.sameLocation); i >= 0 {
			errs = append(errs, fmt.Errorf("store %s is at %s, which is in use as store %s: remove that store first, and add this one "+
				"when 'haven config show' no longer waits for a host", s.Name, s.Location(), used[i].Name))
		} else if slices.ContainsFunc(used, func(o Store) bool { return o.Name == s.Name }) {
			errs = append(errs, fmt.Errorf("store %s is in use and cannot be changed: give the new one another name, and remove this one", s.Name))
		}
	}
	return errors.Join(errs...)
}

func (s Store) sameLocation(o Store) bool {
	return s.Location() == o.Location() && s.CephConf == o.CephConf
}

// NeedsRestart returns the keys that differ in next and that an agent applies only when it starts.
func NeedsRestart(current, next *Config) (keys []string) {
	for _, k := range differing(classRestart, current, next) {
		keys = append(keys, strings.Fields(k.keys)[0])
	}
	return keys
}

// WaitsForRestart returns the keys that this agent has not applied. Call it on [Live.Current].
func (c *Config) WaitsForRestart() []string { return c.keysAwaitingRestart }

// keepStartupValues restores the values that the process still runs with. A shorter lease applies at once:
// voters that have restarted elect a new master sooner (P3).
func (c *Config) keepStartupValues(started *Config) {
	lease := min(c.Raft.Lease, started.Raft.Lease)
	c.Raft, c.Gossip, c.Helper.Username = started.Raft, started.Gossip, started.Helper.Username
	c.Raft.Lease = lease
}
