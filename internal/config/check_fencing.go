package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

func deviceKey(id haven.HostID, n string) string {
	return fmt.Sprintf("hosts.%s.fencing.devices.%s", id, n)
}

// fencing checks that the fence devices that each host uses are completely configured.
func (k *checker) fencing() {
	used := map[string]bool{}
	var unfenced []string
	lacks := map[string][]haven.HostID{} // "device" or "device.key" → hosts that lack it
	for _, id := range k.c.HostIDs() {
		h, section := k.c.Hosts[id], fmt.Sprintf("hosts.%s.fencing", id)
		switch {
		case k.failed[fmt.Sprintf("hosts.%s.role", id)]:
			continue
		case h.Role == haven.RoleWitness:
			if k.isSet(section) {
				k.reject("a witness is never fenced", "remove it", section)
			}
			continue
		case len(h.Fencing.InUse()) == 0:
			unfenced = append(unfenced, string(id))
		}
		for _, n := range h.Fencing.InUse() {
			used[n] = true
			for _, what := range k.missingKeys(id, n) {
				lacks[what] = append(lacks[what], id)
			}
		}
	}
	for _, what := range sortedKeys(lacks) {
		k.reportMissing(what, lacks[what])
	}
	k.warnUnusedDevices(used)
	k.checkCommandDevices()
	k.ipmiKeys(used)
	k.warnUnfenced(unfenced)
	if a := k.c.Fencing.Action; a == haven.ActionNone || a == haven.ActionBlink {
		k.warn("a failed host is only reported; its VMs are restarted only if its power is off already or an operator confirms that it is off", "write off to fence failed hosts", "fencing.action")
	}
}

// missingKeys returns the required keys that device n of a host lacks, as "device.key". If the device
// is not defined at all, it returns just n.
func (k *checker) missingKeys(id haven.HostID, n string) []string {
	v, ok := k.c.Hosts[id].Fencing.Devices[n]
	if !ok {
		return []string{n}
	}
	var lacks []string
	need := func(name string, missing bool) {
		if missing && !k.isSet(deviceKey(id, n)+"."+name) && !k.isSet("fencing.devices."+n+"."+name) {
			lacks = append(lacks, n+"."+name)
		}
	}
	need("driver", v.Driver == "")
	if v.Driver == "command" {
		need("command.program", v.Command.Program == "")
		return lacks
	}
	if v.StorageOnly() {
		return lacks // storageFault checks the rest.
	}
	need("address", v.Target() == "")
	need("username", v.Username == "")
	need("password_file", v.PasswordFile == "")
	if v.Driver == "redfish" && v.Redfish.CAFile == "" && !k.isSet(deviceKey(id, n)+".redfish.ca_file") && !k.isSet("fencing.devices."+n+".redfish.ca_file") {
		need("redfish.pin", v.Redfish.Pin == "")
	}
	return lacks
}

// ipmiUsername is the longest user name in RAKP message 1 of IPMI 2.0.
const ipmiUsername = 16

// ipmiKeys rejects user names that are too long for IPMI, and warns of IPMI-only keys on devices with
// another driver.
func (k *checker) ipmiKeys(used map[string]bool) {
	for _, id := range k.c.HostIDs() {
		for _, n := range slices.Sorted(maps.Keys(k.c.Hosts[id].Fencing.Devices)) {
			if v := k.c.Hosts[id].Fencing.Devices[n]; used[n] && v.Driver == "ipmi" && len(v.Username) > ipmiUsername {
				k.reject(fmt.Sprintf("is longer than the %d characters that IPMI allows (device %s of host %s)", ipmiUsername, n, id), "use another BMC account",
					deviceKey(id, n)+".username", "fencing.devices."+n+".username")
			}
			if v := k.c.Hosts[id].Fencing.Devices[n]; used[n] && v.KGFile != "" && v.Driver != "" && v.Driver != "ipmi" {
				k.warn(fmt.Sprintf("device %s of host %s has driver %s, which does not support kg_file", n, id, v.Driver), "remove it, or use driver ipmi",
					deviceKey(id, n)+".kg_file", "fencing.devices."+n+".kg_file")
			}
			v := k.c.Hosts[id].Fencing.Devices[n]
			for _, set := range [][2]string{{"privilege", v.Privilege}, {"workaround", v.Workaround}} {
				if key := set[0]; used[n] && set[1] != "" && v.Driver != "" && v.Driver != "ipmi" {
					k.warn(fmt.Sprintf("has no effect: device %s of host %s has driver %s", n, id, v.Driver), "remove it, or use driver ipmi",
						deviceKey(id, n)+"."+key, "fencing.devices."+n+"."+key)
				}
			}
		}
	}
}

// reportMissing reports one result of missingKeys for all the hosts that it applies to.
func (k *checker) reportMissing(what string, ids []haven.HostID) {
	n, name, hasKey := strings.Cut(what, ".")
	common, hosts := "fencing.devices."+n, joinWords(ids)
	if !hasKey {
		levels := []string{"fencing.levels"}
		if own := fmt.Sprintf("hosts.%s.fencing.levels", ids[0]); k.isSet(own) {
			levels[0] = own
		}
		if slices.Contains(k.c.Hosts[ids[0]].Fencing.Storage, n) {
			levels = k.fencingKeys(fmt.Sprintf("hosts.%s.fencing.", ids[0]), "storage")
		}
		k.reject(fmt.Sprintf("there is no device %q (%s)", n, hosts), "describe it in "+common+" and in hosts.NAME.fencing.devices", levels...)
		return
	}
	if name == "address" {
		for _, id := range ids {
			k.reject("is missing", "add the address of this host's BMC", deviceKey(id, n)+".address")
		}
		return
	}
	if name == "redfish.pin" {
		k.reject("is missing ("+hosts+"), and so is ca_file: the BMC's identity cannot be verified", "add the pin of each BMC, or ca_file for all; docs/recipes/bmcs.md shows how to get a pin", common+"."+name, deviceKey(ids[0], n)+"."+name)
		return
	}
	if k.isSet(common) {
		k.reject("is missing ("+hosts+")", "add it here, or to the hosts' devices", common+"."+name)
		return
	}
	k.reject("is missing ("+hosts+")", "add it here, or to "+common+" for all hosts", deviceKey(ids[0], n)+"."+name)
}

// warnUnusedDevices warns of devices that no host uses.
func (k *checker) warnUnusedDevices(used map[string]bool) {
	reported := map[string]bool{}
	warnIfUnused := func(key, n string) {
		if used[n] || reported[n] {
			return
		}
		reported[n] = true
		k.warn("the device is not in any level, so it is never used", fmt.Sprintf("add it to fencing.levels, as in [[%s]], or remove it", n), key, "fencing.levels")
	}
	for _, n := range sortedKeys(k.c.Fencing.Devices) {
		warnIfUnused("fencing.devices."+n, n)
	}
	for _, id := range k.c.Hypervisors() {
		for _, n := range sortedKeys(k.c.Hosts[id].Fencing.Devices) {
			warnIfUnused(deviceKey(id, n), n)
		}
	}
}
