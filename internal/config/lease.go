package config

import "strings"

// LeaseKey is the setting that turns the storage lease on.
const LeaseKey = "fencing.lease"

// LeaseMinHosts is how many machines must vote before a host declares a storage lease. A store's vote does not
// count, because a host whose lease has expired cannot reach it.
const LeaseMinHosts = 3

// SupportsLease reports whether the other settings allow the storage lease.
func (c *Config) SupportsLease() bool {
	return len(c.Heartbeat.Stores) > 0 && c.Restart.ReleaseNFSLocks && c.Helper.Username != ""
}

// checkLease checks the settings that the storage lease relies on. Each host checks the rest itself, and
// declares no lease if something is missing.
func (k *checker) checkLease() {
	if !k.c.Fencing.Lease {
		return
	}
	if k.noStore() {
		k.reject("the storage lease needs a store: without one, every host would stop its NFS traffic while there is no master",
			"configure a store in heartbeat.stores, or turn fencing.lease off", LeaseKey)
	}
	if !k.c.Restart.ReleaseNFSLocks {
		k.reject("the storage lease needs restart.release_nfs_locks: a late write could land unless the failed host's NFS sessions are ended",
			"set restart.release_nfs_locks to true, or turn fencing.lease off", LeaseKey, "restart.release_nfs_locks")
	}
	if k.c.Helper.Plain && k.c.Helper.Username == "" { // Without plain, the helper's own check requires a user name.
		k.reject("the storage lease needs a helper with a password, because a request to the helper can open the NFS gate",
			"set helper.username and helper.password_file, or turn fencing.lease off", LeaseKey, "helper.username")
	}
}

// warnUnfenced warns of hosts without a fence device, unless a storage lease can take its place.
func (k *checker) warnUnfenced(hosts []string) {
	if len(hosts) == 0 {
		return
	}
	problem := "no fence device for " + strings.Join(hosts, ", ")
	switch {
	case !k.c.Fencing.Lease:
		k.warn(problem+": if one of them fails, its VMs wait until an operator confirms that it is off", "add levels and devices", "fencing.levels", "fencing")
	case len(k.c.Hosts) < LeaseMinHosts:
		k.warn(problem+", and a storage lease needs three machines", "add a third host or a witness, or add levels and devices", "hosts")
	}
}
