package audit

import "strings"

// Class groups the entries that share one limit in the audit log.
type Class int

// The classes. The ledger trims its log by them, so moving a request to another class needs a new ledger level.
const (
	// Administration is every entry of no other class, such as a change of settings or an override.
	Administration Class = iota
	// Access is a change of who or what may use the cluster.
	Access
	// Routine is daily work, which scripts do by the thousand.
	Routine
)

// ClassOf returns the class of an entry by its What.
func ClassOf(what string) Class {
	if strings.HasPrefix(what, "migrate from ") { // A policy has migrated a VM.
		return Routine
	}
	request, _, _ := strings.Cut(what, " {")
	_, path, _ := strings.Cut(request, "/v1/")
	if path == "raft/snapshot" || path == "raft/transfer" {
		return Routine
	}
	kind, rest, _ := strings.Cut(path, "/")
	_, route, _ := strings.Cut(rest, "/")
	switch kind {
	case "tokens", "certificates", "keys", "invitations", "join", "signer", "nfs":
		return Access
	case "notify", "rebalance", "roll", "drill", "report":
		return Routine
	case "vms":
		if !strings.HasPrefix(route, "firmware/") {
			return Routine
		}
	case "hosts":
		switch route {
		case "maintenance", "maintenance/end", "fence/status", "fence/test", "report":
			return Routine
		}
	}
	return Administration
}
