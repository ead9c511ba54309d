package config

import (
	"fmt"
	"slices"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// Watchdog configures a host's watchdog device.
type Watchdog struct {
	Device  string        // empty: none; "auto": chosen when the agent starts
	Timeout time.Duration // the timeout that is set in the device
	Silence time.Duration // how long the device is fed after the last acknowledged report or written heartbeat
	// AllowSoftdog also accepts the Linux software watchdog.
	AllowSoftdog bool
	// KeepOpen has systemd keep the device open while the agent is down.
	KeepOpen bool `json:",omitempty"`
	// CheckOnJoin turns the watchdog off for a joining host that is a VM or has no usable device. An agent on a VM
	// obeys it too, because the hosts of a file-based cluster never join. It is false for a host with its own Device.
	CheckOnJoin bool `json:",omitempty"`
}

func defaultWatchdog() Watchdog {
	return Watchdog{Timeout: 10 * time.Second, Silence: 10 * time.Second}
}

func (w *Watchdog) keys() []field {
	return []field{
		watchdogDevice("device", &w.Device, "The device, such as /dev/watchdog, or auto to choose a usable hardware watchdog when the agent starts; empty turns the watchdog off. An armed watchdog resets the host when no report is acknowledged and no heartbeat is written for the silence time. Nothing else may use the device, including systemd (RuntimeWatchdogSec). Haven clears its pretimeout, and refuses a device that keeps one."),
		duration("timeout", &w.Timeout, 2*time.Second, time.Minute, "The device's timeout, in whole seconds. The agent feeds it at least four times per timeout."),
		duration("silence", &w.Silence, 2*time.Second, 10*time.Minute, "How long the agent keeps feeding the device after its last acknowledged report or written heartbeat. The host is reset within silence + 3 × timeout, or silence + 2 × timeout with keep_open; Intel's chip counts the timeout twice. At least 2 × (raft.heartbeat_timeout + raft.election_timeout) + 4 × detection.report_interval, so that a change of master resets no host, and at least 3 × heartbeat.interval + 2 × heartbeat.io_timeout. With keep_open, the timeout less 2s counts towards both, and the minimum is 3 × heartbeat.interval."),
		boolean("keep_open", &w.KeepOpen, "Rely on haven-watchdog.service to keep the device open, so that the agent's exit does not feed it. Recovery is then one timeout faster. A host on which that fails keeps the longer deadline and reports it."),
		boolean("check_on_join", &w.CheckOnJoin, "Have 'haven join' switch the watchdog off for a host that is a virtual machine or has no usable device, unless that host was invited with a device setting of its own. A virtual machine without such a setting then never arms its watchdog, also in a file-based cluster. 'haven init' sets it together with the watchdog that it proposes."),
		boolean("allow_softdog", &w.AllowSoftdog, "Also accept the Linux software watchdog. It is unsafe: it does not reset a kernel that hangs completely, but the cluster assumes that it did."),
	}
}

// hostKeys is like keys, for a host's overrides. ownDevice is set if they have a device.
func (w *Watchdog) hostKeys(ownDevice *bool) []field {
	keys := w.keys()
	device := &keys[slices.IndexFunc(keys, func(f field) bool { return f.name == "device" })]
	setDevice := device.set
	device.set = func(d *decoder, path string, n *yaml.Node) {
		*ownDevice = true
		setDevice(d, path, n)
	}
	return keys
}

// watchdogDevice declares a key for a device path, "auto", or "" for none.
func watchdogDevice(key string, dst *string, doc string) field {
	f := file(key, dst, doc)
	setBase := f.set
	f.kind, f.limits, f.defaultText = "path", `absolute, at most 4095 bytes, auto or ""`, ""
	f.set = func(d *decoder, path string, n *yaml.Node) {
		if n.Kind == yaml.ScalarNode && n.Value == "" && quoted(n) && n.Style&yaml.TaggedStyle == 0 {
			*dst = ""
			return
		}
		if n.Kind == yaml.ScalarNode && n.Value == "auto" && n.Style&yaml.TaggedStyle == 0 {
			*dst = n.Value
			return
		}
		setBase(d, path, n)
	}
	return f
}

// WatchdogIsOptional reports whether the watchdog may be turned off for a joining host; see CheckOnJoin.
func (c *Config) WatchdogIsOptional(id haven.HostID) bool {
	w := c.Hosts[id].Fencing.Watchdog
	return w.Device != "" && w.CheckOnJoin
}

// DeviceOn returns the device that a host is to use, given whether it is a virtual machine.
func (w Watchdog) DeviceOn(virtual bool) string {
	if virtual && w.CheckOnJoin {
		return ""
	}
	return w.Device
}

// watchdogs checks that watchdogs can be relied on.
func (k *checker) watchdogs() {
	shared := false // whether the cluster-wide settings were already checked
	for _, id := range k.c.Hypervisors() {
		w, own := k.c.Hosts[id].Fencing.Watchdog, fmt.Sprintf("hosts.%s.fencing.watchdog", id)
		if w.Device == "" || (shared && !k.isSet(own)) {
			continue
		}
		shared = shared || !k.isSet(own)
		keys := func(name string) []string {
			if k.isSet(own + "." + name) {
				return []string{own + "." + name}
			}
			return []string{"fencing.watchdog." + name, own + ".device", "fencing.watchdog.device"}
		}
		k.watchdog(w, keys)
	}
}

// watchdog checks the watchdog settings of one host.
func (k *checker) watchdog(w Watchdog, keys func(name string) []string) {
	if k.noStore() {
		k.reject("a watchdog proves nothing without a store: an isolated host would look the same as one that was reset",
			"configure a store in heartbeat.stores, or remove the device", keys("device")...)
	}
	if w.Timeout%time.Second != 0 {
		k.reject(formatDuration(w.Timeout)+" is not a whole number of seconds, which watchdog devices require", "write "+formatDuration(w.Timeout.Round(time.Second)), keys("timeout")...)
	}
	var credit time.Duration
	less := ""
	if w.KeepOpen {
		// The reset comes one timeout after the last feeding, and feeding resumes if a report or a heartbeat
		// succeeds before then.
		credit, less = keepOpenCredit(w.Timeout), " - (timeout - 2s)"
		k.checkWatchdogSilence(w, keys("silence"), 3*k.c.Heartbeat.Interval, "3 × heartbeat.interval: one late heartbeat must not stop the feeding")
	}
	k.checkWatchdogSilence(w, keys("silence"), k.c.masterChangeTakes()-credit,
		"2 × (raft.heartbeat_timeout + raft.election_timeout) + 4 × detection.report_interval"+less+": a change of master must not reset any host")
	k.checkWatchdogSilence(w, keys("silence"), k.c.slowHeartbeatTakes()-credit,
		"3 × heartbeat.interval + 2 × heartbeat.io_timeout"+less+": a slow store must not reset any host")
	if w.AllowSoftdog {
		k.warn("a software watchdog does not reset a kernel that hangs completely: its hosts' VMs may then be started twice", "use a hardware watchdog", keys("allow_softdog")...)
	}
}

// keepOpenCredit is by how much keep_open lets a watchdog's silence be shorter.
func keepOpenCredit(timeout time.Duration) time.Duration { return timeout - 2*time.Second }

// LeastWatchdogSilence returns the shortest silence that the other timings allow for a watchdog with keep_open and
// this timeout, rounded up to whole seconds.
func (c *Config) LeastWatchdogSilence(timeout time.Duration) time.Duration {
	least := max(3*c.Heartbeat.Interval, max(c.masterChangeTakes(), c.slowHeartbeatTakes())-keepOpenCredit(timeout))
	return (least + time.Second - 1).Truncate(time.Second)
}

func (k *checker) checkWatchdogSilence(w Watchdog, keys []string, least time.Duration, why string) {
	if w.Silence < least {
		k.reject(fmt.Sprintf("%s is too short: it must be at least %s (%s)", formatDuration(w.Silence), formatDuration(least), why),
			fmt.Sprintf("raise it to %s or more", formatDuration(least)), keys...)
	}
}
