package config

import (
	"maps"
	"time"

	"github.com/haven-ha/haven"
)

func checkHostName(s string) error {
	_, err := haven.ParseHostID(s)
	return err
}

// hostKeys returns the fields of the host called n. Its fence settings start
// as the cluster's, which were read before, and its own keys override them.
func (c *Config) hostKeys(n string) ([]field, func()) {
	h := Host{
		ID: haven.HostID(n), Role: haven.RoleHypervisor,
		Fencing: HostFencing{
			Action: c.Fencing.Action, Release: c.Fencing.Release, Limit: c.Fencing.Limit.PerHost, Levels: c.Fencing.Levels,
			Devices: maps.Clone(c.Fencing.Devices), Watchdog: c.Fencing.Watchdog, PoisonPill: c.Fencing.PoisonPill,
			Storage: c.Fencing.Storage,
		},
		Response: HostResponse{Isolation: c.Response.Isolation.Action, StorageLost: c.Response.StorageLost.Action, Shutdown: c.Response.Shutdown.Action},
	}
	ownWatchdog := false
	fields := []field{
		requiredKey(address("address", &h.Address, "The host's address on the management network. When it changes, the host's agent restarts by itself.")),
		addresses("other_addresses", &h.OtherAddresses, MaxOtherAddresses, "The host's addresses on other networks, such as the storage network, in order of preference. Agents use them while its first address does not answer. See docs/reference/network-paths.md."),
		addresses("storage_addresses", &h.StorageAddresses, maxStorageAddresses, "The addresses from which this host reaches its storage, as the storage server sees them. The lock_release steps get them as {addresses}. No other machine may use them. The default is the host's address."),
		checkedNFSMountsKey(&h.CheckedNFSMounts),
		platformNameKey(&h),
		name("zone", &h.Zone, "Failure domain, such as a rack. Voters and VMs are spread over zones."),
		enum("role", &h.Role, []haven.Role{haven.RoleHypervisor, haven.RoleWitness}, nil, "hypervisor: runs VMs. witness: votes and observes only, and is never fenced."),
		section("fencing", "Overrides for this host. Keys that are not set come from the cluster's fencing section, not from the defaults shown here.", []field{
			actionKey(&h.Fencing.Action, "Overrides fencing.action."),
			releaseKey(&h.Fencing.Release, "Overrides fencing.release."),
			section("limit", "Overrides fencing.limit.per_host. The cluster's limit still applies.", []field{
				integer("count", &h.Fencing.Limit.Count, 0, 100, "Number of power-offs allowed within the window; 0 means no per-host limit."),
				duration("window", &h.Fencing.Limit.Window, time.Minute, 7*24*time.Hour, "Length of the sliding window."),
			}),
			levels("levels", &h.Fencing.Levels, "Overrides fencing.levels."),
			storageKey(&h.Fencing.Storage, "Overrides fencing.storage."),
			poisonPill(&h.Fencing.PoisonPill, "Overrides fencing.poison_pill."),
			section("watchdog", "Overrides for this host's watchdog. Keys that are not set come from fencing.watchdog.", h.Fencing.Watchdog.hostKeys(&ownWatchdog)),
			deviceTable(h.Fencing.Devices, c.Fencing.Devices, "This host's fence devices. Keys that are not set come from the cluster's device of the same name."),
		}),
		section("response", "Overrides for this host. Keys that are not set come from the cluster's response section, not from the defaults shown here.", h.Response.keys()),
	}
	return fields, func() {
		h.Fencing.Levels = lowerLevels(h.Fencing.Levels)
		if ownWatchdog {
			h.Fencing.Watchdog.CheckOnJoin = false
		}
		if h.Role == haven.RoleWitness {
			h.Fencing = HostFencing{Action: haven.ActionNone, Release: ReleaseAuto}
			h.Response = HostResponse{Isolation: IsolationLeave, StorageLost: StorageLostReport, Shutdown: ShutdownFreeze}
		}
		c.Hosts[h.ID] = h
	}
}
