package sim

import (
	"strings"

	"github.com/haven-ha/haven/internal/config"
)

// initSettings returns the settings that 'haven init' writes for Scenario.Init. From the simulator's
// own settings it takes only where things are: hosts, stores, helpers and the BMC's password.
func (c *Cluster) initSettings(own config.Settings) config.Settings {
	plan := *c.s.Init
	plan.Cluster, plan.BMC, plan.BMCUser = clusterName, "10.1.0.11", "haven"
	if c.s.NoBMCs {
		plan.BMC, plan.BMCUser = "", ""
	}
	settings, err := plan.Settings(c.hosts[0].ID)
	c.must(err)
	if !plan.Lease && !plan.Watchdog { // The operator has answered "no".
		settings[config.PulledPlugKey] = string(config.PlugOperator)
	}
	for key, value := range own {
		if c.s.NoBMCs && strings.Contains(key, "fencing.devices.") {
			continue
		}
		for _, prefix := range []string{"hosts.", "heartbeat.stores", "helper.", "fencing.devices.bmc.password_file"} {
			if strings.HasPrefix(key, prefix) {
				settings[key] = value
			}
		}
	}
	return settings
}
