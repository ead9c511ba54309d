package holds

// AcceptPulledPlug says how to accept that VMs wait for an operator after a pulled plug. It has no final period.
func AcceptPulledPlug(settingsInFiles bool) string {
	if settingsInFiles {
		return "To accept that they wait, add pulled_plug: operator to the section fencing of haven.yaml on every host, and restart the agents one at a time"
	}
	return "To accept that they wait: haven config set fencing.pulled_plug=operator"
}
