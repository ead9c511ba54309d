package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// IsolationAction selects what a host does with its VMs when it reaches no other host.
type IsolationAction string

// The actions of an isolated host.
const (
	IsolationLeave    IsolationAction = "leave"
	IsolationShutdown IsolationAction = "shutdown"
	IsolationPowerOff IsolationAction = "power-off"
)

// StorageLostAction selects the response to a host that has lost its storage.
type StorageLostAction string

// The actions on lost storage.
const (
	StorageLostReport  StorageLostAction = "report"
	StorageLostRestart StorageLostAction = "restart-elsewhere"
)

// Response configures how Haven responds to hosts that are alive but in trouble. By default, it stops
// none of their VMs.
type Response struct {
	Isolation struct {
		Action          IsolationAction
		Delay           time.Duration
		ShutdownTimeout time.Duration
	}
	StorageLost struct {
		Action StorageLostAction
		Delay  time.Duration
	}
	Shutdown struct {
		Action  ShutdownAction
		Timeout time.Duration
		// Left out of the fingerprint while unset, so that it equals the former version's.
		RestartAfter time.Duration `json:",omitzero"`
		Fence        bool          `json:",omitzero"`
	}
	GuestHung   struct{ Silence time.Duration }
	NetworkLost NetworkLost      `json:",omitzero"`
	Hardware    HardwareResponse `json:",omitzero"`
}

// HostResponse is the part of Response that a host can override.
type HostResponse struct {
	Isolation   IsolationAction
	StorageLost StorageLostAction
	Shutdown    ShutdownAction
}

// Holds configures the alarms about holds, the conditions that pause recovery.
type Holds struct {
	AlarmAfter  time.Duration
	RepeatEvery time.Duration
}

func defaultResponse() (r Response) {
	r.Isolation.Action, r.Isolation.Delay, r.Isolation.ShutdownTimeout = IsolationLeave, 30*time.Second, 2*time.Minute
	r.StorageLost.Action, r.StorageLost.Delay = StorageLostReport, time.Minute
	r.Shutdown.Action, r.Shutdown.Timeout = ShutdownFreeze, 5*time.Minute
	r.Shutdown.RestartAfter = 10 * time.Minute
	r.NetworkLost = NetworkLost{Action: haven.NetworkLostReport, Delay: defaultNetworkLostDelay}
	r.Hardware.Action = haven.HardwareMigrate
	r.GuestHung.Silence = time.Minute // as vSphere HA's medium sensitivity
	return r
}

// HungShutdownUndecided reports whether a host that hangs in its shutdown would need an operator only because nobody
// has set response.shutdown.fence. An operator accepts that wait by setting the key to false, by letting VMs wait for
// their host without a limit, or by accepting the same wait after a pulled plug.
func (c *Config) HungShutdownUndecided() bool {
	shutdown := c.Response.Shutdown
	if shutdown.Fence || shutdown.RestartAfter == 0 || c.Fencing.PulledPlug == PlugOperator || c.src == nil {
		return false
	}
	_, declined := c.src.positions["response.shutdown.fence"]
	return !declined && slices.ContainsFunc(c.Hypervisors(), c.CanFence)
}

// latestOutletFence is how long after a shutdown Haven can still fence a host through a device without a GUID, and
// rely on that. It trusts such a device for ten minutes from its last reading while the host was running.
const latestOutletFence = 8 * time.Minute

// HungShutdownOutlastsTrust returns the hypervisors that would need an operator after a hang in their shutdown,
// because their first fence device is a program, which Haven no longer trusts by the time that it fences them.
func (c *Config) HungShutdownOutlastsTrust() []haven.HostID {
	shutdown := c.Response.Shutdown
	if !shutdown.Fence || shutdown.RestartAfter <= latestOutletFence || c.Fencing.PulledPlug == PlugOperator {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Hypervisors()), func(id haven.HostID) bool {
		f := c.Hosts[id].Fencing
		devices := slices.Concat(f.Levels...)
		return !c.CanFence(id) || len(f.Storage) > 0 || f.Devices[devices[0]].Driver != "command"
	})
}

// CanFence reports whether a host has a fence device, and fencing.action lets Haven use it.
func (c *Config) CanFence(id haven.HostID) bool {
	f := c.Hosts[id].Fencing
	return (f.Action == haven.ActionOff || f.Action == haven.ActionReboot) && len(f.Levels)+len(f.Storage) > 0
}

func isolationAction(dst *IsolationAction, doc string) field {
	return enum("action", dst, []IsolationAction{IsolationLeave, IsolationShutdown, IsolationPowerOff}, nil, doc)
}

func (r *Response) keys() []field {
	i, s := &r.Isolation, &r.StorageLost
	return []field{
		section("isolation", "Response of a host that reaches no other host, while the heartbeats of a majority of the others show that they have a master.", []field{
			isolationAction(&i.Action, "leave: keep the VMs running. shutdown: shut each VM down, and destroy it after shutdown_timeout. power-off: destroy each VM immediately. The host announces this in its heartbeat, and VMs that are proved stopped restart elsewhere. Needs a store."),
			duration("delay", &i.Delay, 10*time.Second, time.Hour, "How long the isolation must last before the action starts. If the network returns earlier, nothing is done."),
			duration("shutdown_timeout", &i.ShutdownTimeout, 10*time.Second, time.Hour, "How long a guest may take to shut down."),
		}),
		section("storage_lost", "Response to a host that still reports to the master but cannot write heartbeats to any store, while other hosts can.", []field{
			enum("action", &s.Action, []StorageLostAction{StorageLostReport, StorageLostRestart}, nil, "report: only report it. restart-elsewhere: destroy each VM for which another host has room, and start it there once it is proved stopped. If the storage hangs, that cannot be proved, and the VM is held."),
			duration("delay", &s.Delay, 10*time.Second, 24*time.Hour, "How long the storage must be lost before the action starts."),
		}),
		r.NetworkLost.section(),
		r.Hardware.section(),
		section("shutdown", "Response to a clean shutdown or reboot of a host, such as systemctl reboot.", []field{
			shutdownAction("action", &r.Shutdown.Action, "freeze: the VMs go down with the host and start there when it is back. failover: the VMs are shut down and started elsewhere. migrate: the VMs are live-migrated, and those that cannot be are failed over. The host's shutdown waits for this."),
			duration("timeout", &r.Shutdown.Timeout, 10*time.Second, time.Hour, "How long the host's shutdown waits for VMs to leave. A guest that is still running after half of this time is destroyed."),
			duration("restart_after", &r.Shutdown.RestartAfter, 0, 7*24*time.Hour, "How long VMs that went down with their host wait for its return before they start on other hosts. The last heartbeat of the host's helper must list no VM, or its BMC must have confirmed it off, unless fence is set. 0s means that they wait until the host returns or an operator confirms that it is off."),
			boolean("fence", &r.Shutdown.Fence, "Whether a host that is neither back nor confirmed off after restart_after is fenced, as when it hangs while shutting down. A host that has stopped its guests, whose helper runs, or whose VMs are seen to write, is left alone. haven init sets true. While it is not set, 'haven status --check' fails, unless fencing.pulled_plug is operator. Set false to accept that the VMs of such a host wait for you."),
		}),
		section("guest_hung", "Detection of hung guests. It applies only to VMs whose heartbeat policy is reset or restart.", []field{
			duration("silence", &r.GuestHung.Silence, 10*time.Second, time.Hour, "How long a guest agent that answered before must be silent. In addition, the VM must have run without disk or network activity for twice as long."),
		}),
	}
}

func (h *HostResponse) keys() []field {
	return []field{
		enum("isolation", &h.Isolation, []IsolationAction{IsolationLeave, IsolationShutdown, IsolationPowerOff}, nil, "Overrides response.isolation.action."),
		enum("storage_lost", &h.StorageLost, []StorageLostAction{StorageLostReport, StorageLostRestart}, nil, "Overrides response.storage_lost.action."),
		shutdownAction("shutdown", &h.Shutdown, "Overrides response.shutdown.action."),
	}
}

func (h *Holds) keys() []field {
	return []field{
		duration("alarm_after", &h.AlarmAfter, 10*time.Second, 24*time.Hour, "A hold that lasts this long raises an alarm. The start-up grace period does not count."),
		duration("repeat_every", &h.RepeatEvery, time.Minute, 7*24*time.Hour, "How often the alarm is repeated while the hold lasts."),
	}
}

// responses checks that configured responses can work.
func (k *checker) responses() {
	k.networkLost()
	if !k.noStore() {
		return
	}
	k.lostWithoutStore()
	const advice = "configure a store in heartbeat.stores, or write leave"
	if k.c.Response.Isolation.Action != IsolationLeave {
		k.reject("an isolated host needs a store to announce that it stops its VMs, and none is configured", advice, "response.isolation.action")
	}
	for _, id := range k.c.HostIDs() {
		if key := fmt.Sprintf("hosts.%s.response.isolation", id); k.isSet(key) && k.c.Hosts[id].Response.Isolation != IsolationLeave {
			k.reject("an isolated host needs a store to announce that it stops its VMs, and none is configured", advice, key)
		}
	}
}

// lostWithoutStore warns that response.storage_lost has no effect without a store.
func (k *checker) lostWithoutStore() {
	warn := func(key string) {
		k.warn("has no effect, because no store is configured", "configure a store in heartbeat.stores, or write report", key)
	}
	if k.c.Response.StorageLost.Action == StorageLostRestart {
		warn("response.storage_lost.action")
	}
	for _, id := range k.c.HostIDs() {
		if key := fmt.Sprintf("hosts.%s.response.storage_lost", id); k.isSet(key) && k.c.Hosts[id].Response.StorageLost == StorageLostRestart {
			warn(key)
		}
	}
}
