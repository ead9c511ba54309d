package audit

import "strings"

// The policies that migrate VMs. The ledger stores these values.
const (
	Failback    = "failback"
	Rebalance   = "rebalance"
	NetworkLost = "network_lost"
	Hardware    = "hardware"
)

// Migration is a migration that a policy caused.
type Migration struct{ Policy, VMName, From, To string }

func (m Migration) action() action {
	route := " from " + m.From + " to " + m.To
	switch m.Policy {
	case Failback:
		route = " back" + route
	case Rebalance:
		route += " in a rebalance"
	case Hardware:
		route = " from the failing host " + m.From + " to " + m.To
	}
	return action{"migrate", "migrated", m.VMName + route}
}

// migrationBelowLevel5 parses an entry that was stored before the ledger had a field for migrations.
func migrationBelowLevel5(e Entry) Migration {
	route, ok := strings.CutPrefix(e.What, "migrate from ")
	if !ok {
		return Migration{}
	}
	policy, vm, _ := strings.Cut(e.By, " of ")
	from, to, _ := strings.Cut(route, " to ")
	return Migration{Policy: strings.TrimSuffix(policy, " policy"), VMName: vm, From: from, To: to}
}
