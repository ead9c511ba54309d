// Package setup makes this machine the first host of a new cluster, or a member of an
// existing one, and undoes that. It checks the machine, writes the keys, the local configuration and the
// settings cache, starts the services and waits for the result.
//
// All operations can be repeated. The local configuration is written last, and the
// services do not start without it, so an interrupted run never leaves an agent with half
// of its files.
package setup

import (
	"context"
	"net/netip"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx/bmckey"
)

// Host is the machine that is set up.
type Host struct {
	// Config is the path of the local configuration. Keys and certificates go beside it.
	Config  string
	DataDir string
	// Hostname is the kernel's, by which the services find their entry in the host list.
	Hostname string
	// LibvirtSocket and Programs go into the local configuration unless they are empty.
	LibvirtSocket string
	Programs      []string
	// Ignore names the checks whose failures are only warnings.
	Ignore []string
	// Timeout bounds each wait for the cluster.
	Timeout time.Duration

	ConfigOptions []config.Option
	// StoreChild starts the child process that does a store's I/O.
	StoreChild []string
	// Services is nil if the operator starts the services.
	Services Services
	// WatchdogFile is where the agent records whether the watchdog is armed.
	WatchdogFile string
	// Examine looks at this machine with a configuration, as havend --examine does.
	Examine func(ctx context.Context, configPath string) (doctor.Collected, error)
	// DialBMC connects to a BMC's Redfish service.
	DialBMC bmckey.Dial
	// Get reads a document from the local agent's API.
	Get func(ctx context.Context, path string, out any) error
	Now func() time.Time
	// Progress reports a step to the person who waits.
	Progress func(text string)
}

// Services is the machine's service manager.
type Services interface {
	// Running reports whether a unit is both enabled and active.
	Running(ctx context.Context, unit string) bool
	// Start enables a unit and starts it.
	Start(ctx context.Context, unit string) error
	// Stop disables a unit and stops it.
	Stop(ctx context.Context, unit string) error
	// StopWatchdogHolder ends the service that keeps the watchdog open, which must be disarmed.
	StopWatchdogHolder(ctx context.Context) error
}

// Result describes the host after Init or Join.
type Result struct {
	// Changed is false if everything was in place already.
	Changed bool              `json:"changed"`
	Cluster string            `json:"cluster"`
	Host    haven.HostID      `json:"host"`
	Role    haven.Role        `json:"role"`
	Address netip.Addr        `json:"address"`
	Action  haven.FenceAction `json:"fence_action"`
	// BMC is the address of this host's BMC; empty if it has none.
	BMC      string   `json:"bmc,omitempty"`
	Stores   []string `json:"stores,omitempty"`
	Watchdog Watchdog `json:"watchdog,omitzero"`
	// Lease means that the storage lease is turned on. The host holds one only while it meets the conditions.
	Lease bool `json:"lease,omitempty"`
	// ProposedAddresses could become the other_addresses of a host that has none.
	ProposedAddresses []netip.Addr `json:"proposed_addresses,omitempty"`
	// CAKey is the path of the root CA's key while it is on this host.
	CAKey string `json:"ca_key,omitempty"`
	// PowerLoss is advice on how the cluster could confirm a host off that loses power together with its BMC.
	PowerLoss string   `json:"power_loss,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
	// NoNotifications means that no notification target is set.
	NoNotifications bool `json:"no_notifications,omitempty"`
	// Status is nil if the services were not started.
	Status *client.Status `json:"status,omitempty"`
}

// describe fills in what the configuration says about this host.
func (r *Result) describe(cfg *config.Config, id haven.HostID) {
	self := cfg.Hosts[id]
	r.Cluster, r.Host, r.Role, r.Address, r.Action = cfg.Cluster, id, self.Role, self.Address, self.Fencing.Action
	r.NoNotifications = !cfg.Notify.HasTarget()
	if interfaces, err := Interfaces(); err == nil && cfg.Managed() {
		r.ProposedAddresses = proposeAddresses(interfaces, self)
	}
	if bmc := self.Fencing.Devices[bmcDevice]; bmc.Address.IsValid() {
		r.BMC = bmc.Address.String()
	}
	if self.Role != haven.RoleWitness {
		r.Lease = cfg.Fencing.Lease
		r.Watchdog.describe(cfg.Fencing.Watchdog, self.Fencing.Watchdog)
		for _, s := range cfg.Heartbeat.Stores {
			r.Stores = append(r.Stores, s.Location())
		}
	}
}
