package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

func notPrintable(r rune) bool { return !unicode.IsPrint(r) }

// formatIfSet returns the formatted value, or nothing if the value is empty.
func formatIfSet(format, value string) string {
	if value == "" {
		return ""
	}
	return fmt.Sprintf(format, value)
}

// ledgerAction describes an entry that the ledger wrote itself, and that therefore has no API request.
func ledgerAction(kind, host string) action {
	switch kind {
	case "cap-reset":
		return clusterAction("fence/cap/reset", "", details{})
	case "confirm":
		return hostAction("confirm-dead", host, details{})
	case "trust-bmc":
		return hostAction(kind, host, details{})
	}
	return hostAction("fence/"+kind, host, details{})
}

func hostAction(route, host string, d details) action {
	switch {
	case route == "remove" && d.Cancel:
		return action{"cancel", "cancelled", "the removal of " + host}
	case route == "remove" && d.Drain:
		return action{"start", "started", "draining and removing " + host}
	}
	vms := map[string]string{"migrate": ", migrating its VMs", "shutdown": ", shutting down its VMs"}[d.VMs]
	return map[string]action{
		"maintenance":     {"put", "put", host + " into maintenance" + vms},
		"maintenance/end": {"end", "ended", "the maintenance of " + host},
		"confirm-dead":    {"confirm", "confirmed", "that " + host + " is off"},
		"release":         {"stop", "stopped", "waiting for " + host + " after a restore"},
		"trust-bmc":       {"mark", "marked", "the BMC of " + host + " as trusted"},
		"acknowledge":     {"acknowledge", "acknowledged", "the hardware faults of " + host},
		"report":          {"collect", "collected", "a bug report from " + host},
		"remove":          {"remove", "removed", host + " from the cluster"},
		"fence/on":        {"power", "powered", "on " + host},
		"fence/off":       {"power", "powered", "off " + host},
		"fence/blink":     {"switch", "switched", "the identify light of " + host},
		"fence/status":    {"read", "read", "the power state of " + host},
		"fence/test":      {"test", "tested", "the fence devices of " + host},
		"fence/readmit":   {"restore", "restored", "the storage access of " + host},
		"fence/release":   {"allow", "allowed", host + " to run VMs again"},
	}[route]
}

func vmAction(route, vm string, d details) action {
	switch {
	case route == "migrate" && d.Cancel:
		return action{"cancel", "cancelled", "the migration of " + vm}
	case route == "firmware/restore":
		return action{"restore", "restored", fmt.Sprintf("the UEFI and TPM state %d of %s", d.State, vm)}
	case route == "firmware/discard":
		return action{"delete", "deleted", fmt.Sprintf("the UEFI and TPM state %d of %s", d.State, vm)}
	case route == "policy":
		return policyAction(vm, d)
	}
	return map[string]action{
		"migrate":    {"request", "requested", "the migration of " + vm + formatIfSet(" to %s", d.To)},
		"retry":      {"retry", "retried", "the start of " + vm},
		"start":      {"start", "started", vm + formatIfSet(" on %s", d.To)},
		"reboot":     {"request", "requested", "the reboot of " + vm},
		"definition": {"read", "read", "the definition of " + vm},
		"shutdown":   {"request", "requested", "the shutdown of " + vm},
	}[route]
}

func policyAction(vm string, d details) action {
	var changes []string
	for _, key := range slices.Sorted(maps.Keys(d.Set)) {
		changes = append(changes, key+"="+policyValue(d.Set[key]))
	}
	for _, key := range d.Clear {
		changes = append(changes, key+" reset")
	}
	list := formatIfSet(" (%s)", strings.Join(changes, ", "))
	switch d.Protect {
	case "yes":
		return action{"protect", "protected", vm + list}
	case "no":
		return action{"stop", "stopped", "protecting " + vm + list}
	}
	return action{"change", "changed", "the policy of " + vm + list}
}

func policyValue(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []any:
		items := make([]string, len(v))
		for i, item := range v {
			items[i] = policyValue(item)
		}
		return cmp.Or(strings.Join(items, ","), "none")
	case map[string]any: // A group or a start condition, spelled as in "haven vm set".
		var parts []string
		for _, key := range []string{"name", "rule", "strength", "vm", "ready", "timeout_s"} {
			if part, ok := v[key]; ok {
				parts = append(parts, policyValue(part))
			}
		}
		return strings.Join(parts, "/")
	}
	return fmt.Sprint(v)
}

func clusterAction(route, name string, d details) action {
	token := "an API token"
	if name := cmp.Or(name, d.Name); name != "" {
		token = "the API token " + strconv.Quote(name)
	}
	certificates := "the certificates of " + d.Name
	if d.KeyID != "" {
		certificates = "one certificate of " + d.Name
	}
	descendants := ""
	if d.Tokens {
		descendants = ", with --tokens"
	}
	disarm := "recovery"
	if d.Now {
		disarm += ", including what was under way"
	}
	return map[string]action{
		"arm":                 {"arm", "armed", "recovery"},
		"disarm":              {"disarm", "disarmed", disarm},
		"fence/cap/reset":     {"reset", "reset", "the power-off limit"},
		"rules":               {"apply", "applied", "a file of rules" + formatIfSet(" to %s", d.Change)},
		"notify/test":         {"send", "sent", "a test notification"},
		"drill":               {"run", "ran", "a drill" + formatIfSet(" of %s", d.Name)},
		"report":              {"collect", "collected", "a bug report"},
		"roll":                {"start", "started", "a roll" + formatIfSet(" (%s)", d.Change)},
		"roll/pause":          {"pause", "paused", "the roll"},
		"roll/resume":         {"resume", "resumed", "the roll"},
		"roll/skip":           {"skip", "skipped", "a step of the roll" + formatIfSet(" (%s)", d.Change)},
		"roll/cancel":         {"cancel", "cancelled", "the roll"},
		"roll/confirm":        {"confirm", "confirmed", "the upgrade"},
		"cluster/shutdown":    {"shut", "shut", "the cluster down"},
		"cluster/start":       {"end", "ended", "the cluster shutdown"},
		"rebalance":           {"start", "started", "a rebalance"},
		"rebalance/cancel":    {"cancel", "cancelled", "the rebalance"},
		"tokens":              {"create", "created", token + formatIfSet(" (%s)", d.Role)},
		"tokens/revoke":       {"revoke", "revoked", token + descendants},
		"certificates/revoke": {"revoke", "revoked", certificates + descendants},
		"keys/install":        {"install", "installed", "a gossip key"},
		"keys/use":            {"switch", "switched", "to another gossip key"},
		"keys/remove":         {"remove", "removed", "a gossip key"},
		"raft/transfer":       {"move", "moved", "the master role to " + cmp.Or(d.To, "another host")},
		"raft/servers/remove": {"remove", "removed", name + " from the voters"},
		"raft/snapshot":       {"download", "downloaded", "a backup of the ledger"},
		"raft/restore":        {"restore", "restored", "the ledger from a backup"},
		"config":              {"change", "changed", "the settings" + formatIfSet(" (%s)", d.Change)},
		"config/rollback":     {"roll", "rolled", "back the settings" + formatIfSet(" %s", d.Change)},
		"nfs/setup":           {"create", "created", "the SSH key for NFS fencing"},
		"nfs/enable":          {"enable", "enabled", "NFS fencing"},
		"config/adopt":        {"move", "moved", "the settings from the hosts' files into the cluster"},
		"invitations":         {"create", "created", "a join token" + formatIfSet(" for %s", strings.TrimPrefix(d.Change, "invite "))},
		"invitations/revoke":  {"revoke", "revoked", "the join token of " + name},
		"signer":              {"set", "set", "the key that signs the hosts' certificates"},
		"join/redeem":         {"join", "joined", "the cluster"},
		"join/withdraw":       {"withdraw", "withdrew", "from joining the cluster"},
	}[route]
}
