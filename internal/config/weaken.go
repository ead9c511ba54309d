package config

import "slices"

// MayWeakenProtection reports whether a change may turn off or loosen a way to fence a host, to restart a VM,
// to keep it from running twice, or to report a failure. Timing and capacity settings do not count.
func (c Change) MayWeakenProtection() bool {
	key := c.Key
	_, rest, forHost := SplitHostKey(key)
	if forHost {
		key = rest
	}
	within := func(sections ...string) bool {
		return slices.ContainsFunc(sections, func(s string) bool { return Within(key, s) })
	}
	if safe, ok := protectiveValues()[key]; ok {
		return !slices.Contains(safe, c.New)
	}
	switch {
	case within("fencing.devices", "heartbeat.stores", "lock_release", "platform", "notify.email", "notify.snmp", "notify.webhook"):
		return c.New == "" // Something was removed. A new device or password weakens nothing.
	case within("fencing.levels", "fencing.storage"):
		return c.Old != "" || forHost // A host's list replaces the cluster's.
	case key == "fencing.watchdog.device":
		return c.New == "" || c.New == `""`
	}
	return within("fence_without_store", "fencing.limit", "fencing.watchdog.allow_softdog", "fencing.kdump.trust_network",
		"restart.shared_paths", "restart.wait_for_dark_hosts", "heartbeat.durable_stores", "helper.plain", "notify.min_severity")
}

// protectiveValues returns, for the keys that switch a protection, the values that leave it fully on. An empty
// value stands for the default.
func protectiveValues() map[string][]string {
	return map[string][]string{
		LeaseKey:                       {"true"},
		PulledPlugKey:                  {"", "restart"},
		"fencing.poison_pill":          {"true"},
		"fencing.kdump.enabled":        {"true"},
		"fencing.action":               {"", "off", "reboot"},
		"restart.protect":              {"", "all"},
		"restart.release_nfs_locks":    {"", "true"},
		"restart.start_guard":          {"", "enforce"},
		"restart.admission":            {"enforce"},
		"response.isolation.action":    {"shutdown", "power-off"},
		"response.storage_lost.action": {"restart-elsewhere"},
		"response.network_lost.action": {"migrate"},
		HardwareKey:                    {"", "migrate"},
	}
}
