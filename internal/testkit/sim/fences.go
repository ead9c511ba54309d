package sim

import (
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

// A BMC answers at an address in each of the first two networks.
const (
	bmcNetwork      = 1
	bmcOtherNetwork = 2
	bmcNoNetwork    = 3
)

// fences builds a host's devices as one agent reaches them; see power.Builder.
func (l *processRun) fences(cfg *config.Config, secrets *config.Secrets, id haven.HostID) (all power.HostDevices, _ error) {
	h, f := l.h.c.Host(id), cfg.Hosts[id].Fencing
	if h == nil {
		return all, nil
	}
	all.Storage = h.storageFences(l, f)
	if len(f.Levels) == 0 {
		return all, nil
	}
	var outlets []power.Device
	for i, b := range h.Outlets {
		key := fmt.Sprintf("outlet-%d-%s", i+1, id)
		outlets = append(outlets, power.Device{Name: fmt.Sprintf("psu-%d", i+1), Key: key, Address: key, Driver: driver{b: b, l: l}})
	}
	if len(outlets) > 0 {
		all.Levels = append(all.Levels, outlets)
	}
	// The key stays when the address changes, as with a fence agent. That is the harder case.
	conf, key := f.Devices["bmc"], "bmc-"+string(id)
	d := driver{b: h.bmcAt(conf.Address), l: l}
	if _, named := config.SecretName(conf.PasswordFile); named {
		d.password = secrets.File(conf.PasswordFile)
	}
	all.Levels = append(all.Levels, []power.Device{{Name: "bmc", Key: key, Address: conf.Address.String(), Driver: h.c.withSensors(d), Chassis: true}})
	return all, nil
}

// BMCAddress returns the address of the host's BMC in a network.
func (h *Host) BMCAddress(network byte) netip.Addr { return netip.AddrFrom4(address(network, h.n)) }

// ForeignBMC is the address of the BMC of a running machine outside the cluster.
const ForeignBMC = "10.1.99.99"

// bmcAt returns the BMC that answers at an address that is configured for this host.
func (h *Host) bmcAt(addr netip.Addr) *BMC {
	for _, o := range h.c.Hosts() {
		if addr == o.BMCAddress(bmcNetwork) || addr == o.BMCAddress(bmcOtherNetwork) {
			return o.BMC
		}
	}
	if addr.String() == ForeignBMC {
		return &BMC{h: h, guid: "dd23456789abcdefa123456789abcd09", takes: bmcSessionTime, lies: haven.PowerOn}
	}
	return &BMC{h: h, dark: true}
}

// SetPassword makes the BMC refuse every other password. At first it takes any.
func (b *BMC) SetPassword(password string) { b.change(func(b *BMC) { b.password = password }) }

// ChangeDevices makes an agent apply change to each device of each fencing level that it builds.
func ChangeDevices(d *agent.Deps, change func(*power.Device)) {
	build := d.Fences
	d.Fences = func(cfg *config.Config, secrets *config.Secrets, id haven.HostID) (power.HostDevices, error) {
		all, err := build(cfg, secrets, id)
		for _, level := range all.Levels {
			for i := range level {
				change(&level[i])
			}
		}
		return all, err
	}
}
