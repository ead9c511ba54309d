package config

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// checker validates the rules that involve several values of a decoded configuration.
type checker struct {
	c        *Config
	src      *source
	problems []Problem
	warnings []Problem
	failed   map[string]bool // keys whose value could not be used
	// storeTypes are the store types that this build supports. If it is empty, all are accepted.
	storeTypes []string
}

func newChecker(c *Config, found []Problem) *checker {
	k := &checker{c: c, src: c.src, problems: found, failed: map[string]bool{}}
	for _, p := range found {
		k.failed[p.Key] = true
	}
	return k
}

// reject records an error, located at the first of the keys that is in the file. It does nothing if
// one of the keys already failed to decode, to avoid follow-on errors.
func (k *checker) reject(message, advice string, keys ...string) {
	if !k.anyFailed(keys) {
		k.problems = append(k.problems, k.src.problem(k.src.positionOf(keys...), keys[0], message, advice))
	}
}

// rejectInFavourOf is reject for an error whose advice is to set the key instead.
func (k *checker) rejectInFavourOf(instead, message, advice string, keys ...string) {
	if !k.anyFailed(keys) {
		k.reject(message, advice, keys...)
		k.problems[len(k.problems)-1].Instead = instead
	}
}

func (k *checker) warn(message, advice string, keys ...string) {
	if !k.anyFailed(keys) {
		k.warnings = append(k.warnings, k.src.problem(k.src.positionOf(keys...), keys[0], message, advice))
	}
}

func (k *checker) anyFailed(keys []string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { return k.failed[key] })
}

// isSet reports whether the key is set, even to an invalid value.
func (k *checker) isSet(key string) bool {
	_, ok := k.src.positions[key]
	return ok
}

// noStore reports whether no store is configured. A store with errors counts as configured.
func (k *checker) noStore() bool {
	for key := range k.failed {
		if strings.HasPrefix(key, "heartbeat.stores") {
			return false
		}
	}
	return len(k.c.Heartbeat.Stores) == 0
}

func (k *checker) checkRelations() {
	k.ports()
	k.sockets()
	k.gossip()
	k.raft()
	k.heartbeat()
	k.detection()
	k.helper()
	k.stores()
	k.notify()
	k.migration()
	if len(k.c.Hosts) == 0 {
		if k.isSet("hosts") {
			k.reject("is empty", "name at least one host, as NAME: {address: IP}", "hosts")
		}
		return
	}
	k.checkHostCount()
	k.slowGossip()
	k.responses()
	k.addresses()
	k.deviceAddresses()
	k.warnLoopback()
	k.lockRelease()
	k.platform()
	k.fencing()
	k.storageFencing()
	k.cephDevices()
	k.checkLease()
	k.watchdogs()
	k.checkPoisonPills()
	k.kdump()
	k.massFailure()
	k.allowedPrograms()
	k.ignoredKeys()
}

// atLeast rejects a value below least, a bound that is derived from the keys in others.
func (k *checker) atLeast(key string, value time.Duration, why string, least time.Duration, others ...string) {
	if value >= least {
		return
	}
	k.reject(
		fmt.Sprintf("%s is too short: it must be at least %s (%s)", formatDuration(value), formatDuration(least), why),
		fmt.Sprintf("raise %s to %s or more, or lower %s", key, formatDuration(least), strings.Join(others, " or ")),
		append([]string{key}, others...)...)
}

func (k *checker) atMost(key string, value time.Duration, why string, most time.Duration, others ...string) {
	if value <= most {
		return
	}
	k.reject(
		fmt.Sprintf("%s is too long: it must be at most %s (%s)", formatDuration(value), formatDuration(most), why),
		fmt.Sprintf("lower %s to %s or less, or raise %s", key, formatDuration(most), strings.Join(others, " or ")),
		append([]string{key}, others...)...)
}

func (k *checker) ports() {
	type use struct {
		key  string
		port int
	}
	uses := []use{{"gossip.port", k.c.Gossip.Port}, {"api.port", k.c.API.Port}, {"helper.port", k.c.Helper.Port}}
	for i, a := range uses {
		for _, b := range uses[:i] {
			if a.port == b.port {
				k.reject(fmt.Sprintf("%d is also the port of %s", a.port, b.key), "use different ports", a.key, b.key)
			}
		}
	}
}

// migrationSocketSuffix is the length that a migration socket's path adds to the directory of
// api.socket: "/migrate/", the VM's UUID and ".sock".
const migrationSocketSuffix = 50

func (k *checker) sockets() {
	api, virt := k.c.API.Socket, k.c.Libvirt.Socket
	if api == virt {
		k.reject("is also libvirt's socket, which the agent would replace", "give the agent a socket of its own, such as /run/haven/havend.sock", "api.socket", "libvirt.socket")
	}
	if dir := filepath.Dir(api); len(dir) > maxSocket-migrationSocketSuffix {
		// This is only a warning, because everything except migration still works.
		k.warn(fmt.Sprintf("its directory is longer than %d bytes: the migration sockets do not fit in it, so this host cannot migrate VMs", maxSocket-migrationSocketSuffix),
			"choose a shorter path, such as /run/haven/havend.sock", "api.socket")
	}
}

func (k *checker) gossip() {
	g := k.c.Gossip
	if g.ProbeTimeout >= g.ProbeInterval {
		k.reject(
			fmt.Sprintf("%s must be less than gossip.probe_interval, which is %s: indirect probes need the remaining time", formatDuration(g.ProbeTimeout), formatDuration(g.ProbeInterval)),
			"lower gossip.probe_timeout to half of gossip.probe_interval", "gossip.probe_timeout", "gossip.probe_interval")
	}
}

// slowGossip warns if gossip is so slow that it determines the detection time. The profile fast does
// not wait for gossip.
func (k *checker) slowGossip() {
	if needs, silence := k.c.GossipDetectionTime(), k.c.Detection.Silence; needs > 2*silence && k.c.Detection.Profile != ProfileFast {
		k.warn(fmt.Sprintf("gossip needs about %s to mark a silent host dead, so detection takes that long although detection.silence is %s", formatDuration(needs.Round(time.Second)), formatDuration(silence)),
			"lower gossip.probe_interval or gossip.suspicion_multiplier", "gossip.probe_interval", "gossip.suspicion_multiplier", "detection.silence")
	}
}

func (k *checker) raft() {
	r := k.c.Raft
	k.atLeast("raft.election_timeout", r.Election, "raft.heartbeat_timeout", r.Heartbeat, "raft.heartbeat_timeout")
	k.atMost("raft.lease_timeout", r.Lease, "raft.heartbeat_timeout: a master must step down before another is elected", r.Heartbeat, "raft.heartbeat_timeout")
	k.atLeast("raft.lease_timeout", r.Lease, "half of raft.heartbeat_timeout: otherwise the master may not hear from its voters in time", r.Heartbeat/2, "raft.heartbeat_timeout")
	k.atMost("raft.commit_timeout", r.Commit, "half of raft.heartbeat_timeout", r.Heartbeat/2, "raft.heartbeat_timeout")
}

func (k *checker) heartbeat() {
	b := k.c.Heartbeat
	k.atLeast("heartbeat.stale_after", b.StaleAfter,
		"2 × heartbeat.interval + heartbeat.io_timeout: the slowest successful heartbeat must not look stale",
		2*b.Interval+b.IOTimeout, "heartbeat.interval", "heartbeat.io_timeout")
	k.atLeast("heartbeat.stale_after", b.StaleAfter, "3 × heartbeat.interval: one missed heartbeat must be tolerated", 3*b.Interval, "heartbeat.interval")
	if most := b.Interval * 5 / 2; b.IOTimeout > most {
		// This is only a warning, because a long timeout is harmless while the store is fast.
		k.warn(fmt.Sprintf("while a store takes longer than %s (2.5 × heartbeat.interval), Haven cannot tell that a heartbeat has stopped, and a dead host's verdict may stay unknown", formatDuration(most)),
			fmt.Sprintf("if it often does, raise heartbeat.interval to %s or more", formatDuration(b.IOTimeout*2/5)), "heartbeat.io_timeout", "heartbeat.interval")
	}
	k.atLeast("heartbeat.stale_after", b.StaleAfter,
		"2 × detection.report_interval: a host's report on a store expires after this time", 2*k.c.Detection.ReportInterval, "detection.report_interval")
}

func (k *checker) detection() {
	d := k.c.Detection
	k.atLeast("detection.suspect_after", d.SuspectAfter,
		"2 × detection.report_interval: one lost report must be tolerated",
		2*d.ReportInterval, "detection.report_interval")
	k.atLeast("detection.silence", d.Silence,
		"heartbeat.stale_after + heartbeat.interval: a host must not fail while its heartbeat could still arrive",
		k.c.Heartbeat.StaleAfter+k.c.Heartbeat.Interval, "heartbeat.stale_after", "heartbeat.interval")
	k.atLeast("detection.silence", d.Silence,
		"detection.suspect_after + detection.probe_timeout: other hosts need time to probe it",
		d.SuspectAfter+d.ProbeTimeout, "detection.suspect_after", "detection.probe_timeout")
	k.atLeast("detection.round_interval", d.RoundInterval,
		"detection.probe_timeout: each round must wait for its probes",
		d.ProbeTimeout, "detection.probe_timeout")
	k.atLeast("detection.silence", d.Silence,
		"detection.rounds × detection.round_interval: all rounds must fit into it",
		time.Duration(d.Rounds)*d.RoundInterval, "detection.rounds", "detection.round_interval")
	if d.Silence <= d.RoundInterval {
		k.reject(fmt.Sprintf("%s must be longer than detection.round_interval, which is %s: otherwise outdated probe results would count", formatDuration(d.Silence), formatDuration(d.RoundInterval)),
			"lower detection.round_interval, and raise detection.rounds", "detection.silence", "detection.round_interval")
	}
	k.atLeast("detection.mass_failure_calm", d.MassFailureCalm,
		"detection.round_interval: it must last at least one probe round", d.RoundInterval, "detection.round_interval")
	k.atLeast("detection.flap_window", d.FlapWindow,
		"detection.flap_count × detection.silence: that many dropouts must fit into it",
		time.Duration(d.FlapCount)*d.Silence, "detection.flap_count", "detection.silence")
	k.atLeast("detection.flap_calm", d.FlapCalm,
		"detection.silence: the next dropout takes that long to detect", d.Silence, "detection.silence")
	for i, addr := range d.IsolationAddresses {
		for _, id := range k.c.HostIDs() {
			if k.c.Hosts[id].HasAddress(addr) {
				k.reject(fmt.Sprintf("%s is the address of host %s, so pinging it adds no information", addr, id),
					"name a machine outside the cluster, such as a gateway or a switch", fmt.Sprintf("detection.isolation_addresses.%d", i))
			}
		}
	}
	for i, addr := range d.IsolationAddresses {
		if addr.IsLoopback() {
			k.reject(addr.String()+" is a loopback address: it always answers, so no host would ever detect that it is isolated",
				"name a machine outside the cluster, such as a gateway or a switch", fmt.Sprintf("detection.isolation_addresses.%d", i))
		}
	}
	if d.DiskIdle < diskIdle {
		k.warn(fmt.Sprintf("guests delay writes for up to %s, so one that writes little may look idle", diskIdle), "raise it", "detection.disk_idle")
	}
}

func (k *checker) helper() {
	h := k.c.Helper
	need := func(key, value, why string) {
		if value == "" && !k.isSet("helper."+key) {
			k.reject("is missing", "add it, "+why, "helper."+key)
		}
	}
	if h.Plain {
		k.warn("the helper serves plain HTTP to anyone who can reach it", "remove plain, and give cert_file, key_file, username and password_file", "helper.plain")
	} else {
		const why = "or write plain: true for HTTP without TLS and password"
		need("cert_file", h.CertFile, why)
		need("key_file", h.KeyFile, why)
		need("username", h.Username, why)
	}
	if h.Username != "" {
		need("password_file", h.PasswordFile, "since there is a user name")
	}
	if h.Username == "" && h.PasswordFile != "" {
		k.reject("is missing", "add it, or remove password_file", "helper.username", "helper.password_file")
	}
}

func (k *checker) stores() {
	b := k.c.Heartbeat
	for i, s := range b.Stores {
		key := fmt.Sprintf("heartbeat.stores.%d", i)
		k.checkStoreKeys(key, s, b.Stores[:i])
		for _, other := range b.Stores[:i] {
			if s.Name != "" && s.Name == other.Name {
				k.reject(fmt.Sprintf("%q is the name of another store", s.Name), "give each store a name of its own", key+".name")
			}
			if s.Path != "" && s.Path == other.Path {
				k.reject("is the path of another store", "remove one of the two stores; they are not independent", key+".path")
			}
		}
		if s.Path != "" && (s.Path == k.c.DataDir || strings.HasPrefix(s.Path, k.c.DataDir+"/")) {
			k.reject("is inside data_dir, on the host's own disk", "a store must be shared by all hosts: name a directory on shared storage", key+".path")
		}
		if s.Type == "block" && strings.HasPrefix(s.Path, "/dev/sd") {
			k.warn("is a device name that may point to another disk after a reboot", "use its name in /dev/disk/by-id, or the store may be missing after a reboot", key+".path")
		}
	}
	switch {
	case len(b.Stores) > 0 && k.c.FenceWithoutStore:
		k.warn("has no effect, since there are stores", "remove it", "fence_without_store")
	case k.noStore() && k.c.FenceWithoutStore:
		k.warn("failures are detected only through the network and the helper", "configure a store in heartbeat.stores", "fence_without_store")
	case len(b.Stores) == 0:
		k.warn(
			"there is no store, so a host whose power is on is never fenced unless its VMs' disks are seen to be idle",
			"configure a store, or write fence_without_store: true to fence on network evidence alone", "heartbeat.stores")
	}
}

// checkHostCount checks the rules that depend on the number of hosts.
func (k *checker) checkHostCount() {
	n, majority := len(k.c.Hosts), k.c.Majority()
	if n > maxHosts {
		k.reject(fmt.Sprintf("there are %d hosts; at most %d are possible", n, maxHosts), "split them into two clusters", "hosts")
	}
	if b := k.c.HostsToBootstrap(); b < majority || b > n {
		k.reject(
			fmt.Sprintf("%d does not fit %d configured hosts: it must be %d to %d, because with fewer, two halves could each create a cluster, and with more, none is ever created", b, n, majority, n),
			fmt.Sprintf("remove it to get %d", n), "bootstrap_expect", "hosts")
	}
	if len(k.c.Hypervisors()) == 0 {
		k.reject("there is no hypervisor", "give at least one host the role hypervisor", "hosts")
	}
	switch {
	case n == 1:
		k.warn("there is only one host: no other host can detect its failure or restart its VMs", "add hosts", "hosts")
	case n == 2 && len(k.c.VoteStores()) > 0 && len(k.c.Hypervisors()) == 2:
	case n == 2:
		k.warn(
			"there are two hosts and no third vote: if one fails, the other has no majority and restarts nothing",
			"two hypervisors need a store in a directory or on a block device, or a third machine with role: witness", "hosts")
	case n%2 == 0:
		k.warn(
			fmt.Sprintf("%d hosts can be cut into two equal halves, of which only the one with most voters can restart VMs", n),
			"add a witness", "hosts")
	}
}

// addresses checks that every address belongs to one host or one BMC.
func (k *checker) addresses() {
	owner := map[netip.Addr]haven.HostID{}
	for _, id := range k.c.HostIDs() {
		a := k.c.Hosts[id].Address
		if other, twice := owner[a]; twice && a.IsValid() {
			k.reject(fmt.Sprintf("%s is also the address of host %s", a, other), "give each host its own address", fmt.Sprintf("hosts.%s.address", id))
			continue
		}
		owner[a] = id
	}
	k.otherAddresses(owner)
	hypervisors := k.c.Hypervisors()
	for _, n := range sortedKeys(k.c.Fencing.Devices) {
		if v := k.c.Fencing.Devices[n]; v.Driver != "command" && v.Address.IsValid() && len(hypervisors) > 1 {
			k.reject("all hosts would share this BMC", "move the address to each host: hosts.NAME.fencing.devices."+n+".address", "fencing.devices."+n+".address")
		}
	}
	bmc := map[netip.AddrPort][]bmcSystem{}
	for _, id := range hypervisors {
		devices := k.c.Hosts[id].Fencing.Devices
		for _, n := range sortedKeys(devices) {
			v, key := devices[n], deviceKey(id, n)+".address"
			if !k.isSet(key) || !v.Address.IsValid() {
				continue
			}
			if host, ok := owner[v.Address]; ok {
				k.reject(fmt.Sprintf("%s is the address of host %s itself, not of a BMC", v.Address, host), "write the address of the BMC: it must answer when the host cannot", key)
			}
			if v.Driver == "command" {
				continue // One power strip has an outlet for each host.
			}
			at, s := netip.AddrPortFrom(v.Address, uint16(v.Port)), bmcSystem{id, v.system()}
			if i := slices.IndexFunc(bmc[at], s.same); i >= 0 {
				k.reject(fmt.Sprintf("%s is also a device of host %s: the wrong host could be powered off", v.Address, bmc[at][i].host), "give each host the address of its own BMC", key)
				continue
			}
			bmc[at] = append(bmc[at], s)
		}
	}
}

// massFailure checks that the mass-failure limit allows a single failed host to be fenced.
func (k *checker) massFailure() {
	n := len(k.c.Hypervisors())
	if share := k.c.Detection.MassFailureShare; n > 1 && share*float64(n) < 1 {
		k.reject(
			fmt.Sprintf("%g of %d hypervisors is less than one: even a single failed host would not be fenced", share, n),
			fmt.Sprintf("raise it to at least %g", math.Ceil(100/float64(n))/100), "detection.mass_failure_share", "hosts")
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
