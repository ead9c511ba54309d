package config

// RebalanceMode selects whether Haven suggests or performs migrations that improve VM placement.
type RebalanceMode string

// The modes.
const (
	RebalanceOff     RebalanceMode = "off"
	RebalanceSuggest RebalanceMode = "suggest"
	RebalanceAuto    RebalanceMode = "auto"
)

func (m *Migration) rebalanceKey() field {
	return enum("rebalance", &m.Rebalance, []RebalanceMode{RebalanceOff, RebalanceSuggest, RebalanceAuto}, nil,
		"What to do if live migrations would make a host failure survivable, repair a placement rule, relieve a host or spread the VMs more evenly. suggest shows that in the status, and auto makes them. The command haven rebalance works in every mode.")
}
