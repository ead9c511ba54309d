package config

import "time"

// Kdump configures how long fencing waits for a host that writes a crash dump.
type Kdump struct {
	Enabled bool
	Port    int
	// Wait is how long a power-off is postponed for the crash kernel's first message. Max is the limit while
	// messages keep arriving. Both count from when the host fell silent.
	Wait, Max time.Duration
	// TrustNetwork takes the message of fence_kdump_send as a proof.
	TrustNetwork bool
}

// IsZero keeps the section out of the fingerprint while it is off, as the former version does.
func (k Kdump) IsZero() bool { return !k.Enabled }

func defaultKdump() Kdump { return Kdump{Port: 7410, Wait: time.Minute, Max: 15 * time.Minute} }

func (k *Kdump) keys() []field {
	return []field{
		boolean("enabled", &k.Enabled, "Listen for crash kernels, and postpone the power-off of a failed host so that it can write its dump. A host that hangs without a dump is recovered later, after the wait."),
		port(&k.Port, "UDP port on each host's address, to which crash kernels send."),
		duration("wait", &k.Wait, 10*time.Second, 10*time.Minute, "How long to postpone the power-off of a silent host while waiting for its first message. It must cover the start of the crash kernel and its network."),
		duration("max", &k.Max, 10*time.Second, 4*time.Hour, "The longest time to postpone the power-off of a silent host while unauthenticated messages keep arriving."),
		boolean("trust_network", &k.TrustNetwork, "Take the unauthenticated message of fence_kdump_send as a proof that a silent host has crashed. Set it only if no guest or other machine can send from a host's address."),
	}
}

func (k *checker) kdump() {
	const section = "fencing.kdump."
	d := k.c.Fencing.Kdump
	if !d.Enabled {
		if d.TrustNetwork {
			k.warn("has no effect while fencing.kdump.enabled is false", "set enabled: true, or remove it", section+"trust_network")
		}
		return
	}
	k.atLeast(section+"max", d.Max, "the wait for a first message", d.Wait, section+"wait")
	if d.Port == k.c.Gossip.Port {
		k.reject("is the same as gossip.port", "use different ports", section+"port", "gossip.port")
	}
	for _, id := range k.c.Hypervisors() {
		if k.c.Hosts[id].Fencing.Watchdog.Device != "" {
			k.warn("an armed watchdog resets a crashed host after its timeout, usually before the dump is written", "read docs/reference/kdump.md", section+"enabled")
			return
		}
	}
}
