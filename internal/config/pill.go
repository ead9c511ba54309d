package config

import "fmt"

// checkPoisonPills checks the hosts that have poison_pill set. Each needs a store on which to receive the
// master's reset request, and a watchdog to prove that the reset happened.
func (k *checker) checkPoisonPills() {
	shared := false // whether the cluster-wide settings were already checked
	for _, id := range k.c.Hypervisors() {
		f, own := k.c.Hosts[id].Fencing, fmt.Sprintf("hosts.%s.fencing", id)
		if !f.PoisonPill || (shared && !k.isSet(own+".poison_pill") && !k.isSet(own+".watchdog")) {
			continue
		}
		shared = shared || (!k.isSet(own+".poison_pill") && !k.isSet(own+".watchdog"))
		keys := []string{"fencing.poison_pill"}
		if k.isSet(own + ".poison_pill") {
			keys = []string{own + ".poison_pill"}
		}
		if k.noStore() {
			k.reject("poison pills need a store, and none is configured", "configure one in heartbeat.stores, or remove it", keys...)
		}
		if f.Watchdog.Device == "" && !k.failed["fencing.watchdog.device"] && !k.failed[own+".watchdog.device"] {
			k.reject(fmt.Sprintf("poison pills need a watchdog to prove that a host has reset, and host %s has none", id),
				"name one in fencing.watchdog.device, or remove it", keys...)
		}
	}
}
