package power

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
)

// deviceSet holds the devices of all hosts. A change replaces it as a whole.
type deviceSet struct {
	config   *config.Config // the configuration from which the set was built
	hosts    map[haven.HostID]hostSet
	replaced chan struct{}
}

// hostSet holds one host's devices twice. The drivers in direct contact the device from this host. Those in
// relayed fall back to asking another agent, called a delegate.
type hostSet struct {
	direct, relayed HostDevices
	revision        uint64 // grows when the devices or their secrets change
	secretChanges   uint64
	broken          bool // the devices could not be built
}

func (pw *Devices) current() *deviceSet {
	if s := pw.set.Load(); s != nil {
		return s
	}
	return &deviceSet{}
}

// Levels returns a host's fencing levels. The caller must not modify them.
func (pw *Devices) Levels(host haven.HostID) [][]Device {
	return pw.current().hosts[host].relayed.Levels
}

// Storage returns a host's devices of fencing.storage. The caller must not modify them.
func (pw *Devices) Storage(host haven.HostID) []Device {
	return pw.current().hosts[host].relayed.Storage
}

// Direct returns a host's devices with drivers that never use a delegate.
func (pw *Devices) Direct(host haven.HostID) HostDevices { return pw.current().hosts[host].direct }

// Revisions returns, for each host, a number that changes when its devices or their passwords do.
func (pw *Devices) Revisions() map[haven.HostID]uint64 {
	all := map[haven.HostID]uint64{}
	for id, h := range pw.current().hosts {
		all[id] = h.revision
	}
	return all
}

// Changed returns a channel that is closed the next time the devices are rebuilt from the configuration.
func (pw *Devices) Changed() <-chan struct{} { return pw.current().replaced }

// prepare turns a host's newly built devices into a hostSet. A device whose settings are unchanged keeps its
// old driver and session. A changed device that still acts on the same machine (see targetOf) keeps its
// earlier readings.
func (pw *Devices) prepare(was *deviceSet, cfg *config.Config, host haven.HostID, built HostDevices) (h hostSet) {
	old := was.hosts[host].direct.All()
	h.direct = built.mapped(func(dev Device, storage bool) Device {
		i := slices.IndexFunc(old, func(o Device) bool { return o.Name == dev.Name && o.Key == dev.Key })
		if i >= 0 && sameDevice(was.config, cfg, pw.d.Host, host, dev.Name) {
			return old[i]
		}
		dev.target, dev.retired, dev.driverID = targetOf(cfg.Hosts[host], dev.Name), new(atomic.Bool), new(byte)
		if storage {
			dev.fingerprint, dev.covers = cfg.Hosts[host].StorageFingerprint(dev.Name), cfg.Hosts[host].Fencing.Devices[dev.Name].Covers
		}
		same := func(o Device) bool {
			return o.Key == dev.Key && o.target == dev.target && o.Storage == dev.Storage && (o.fingerprint != "") == storage
		}
		if i = slices.IndexFunc(old, same); i >= 0 {
			dev.retired = old[i].retired
		}
		return dev
	})
	h.relayed = h.direct.mapped(func(dev Device, storage bool) Device {
		// A delegate refuses a power-off that must run to its end.
		if storage || dev.Completion == 0 {
			dev.Driver = Relayed{pw, host, dev}
		}
		return dev
	})
	h.secretChanges = pw.secretChanges(cfg, host)
	return h
}

// secretChanges counts how often the secrets of a host's devices have changed.
func (pw *Devices) secretChanges(cfg *config.Config, host haven.HostID) (n uint64) {
	for _, d := range cfg.Hosts[host].Fencing.Devices {
		for _, ref := range cfg.SecretRefs(d) {
			if _, named := config.SecretName(ref); named && pw.d.Secrets != nil {
				n += pw.d.Secrets.File(ref).Changes()
			}
		}
	}
	return n
}

// levels returns the fencing levels of all hosts, with the devices' own drivers.
func (s *deviceSet) levels() map[haven.HostID][][]Device {
	all := make(map[haven.HostID][][]Device, len(s.hosts))
	for id, h := range s.hosts {
		all[id] = h.direct.Levels
	}
	return all
}

// ErrReplaced is returned for a device that was removed or given another address while it was in use.
var ErrReplaced = errors.New("the device's settings changed during the operation")

// Target returns a digest of what the device acts on and covers.
func (d Device) Target() string { return d.target }

// Covers returns the disks that a device of fencing.storage covered in the settings that it was built from.
func (d Device) Covers() haven.Coverage { return d.covers }

// Replaced reports whether a change of settings has removed the device or pointed it elsewhere. It must then
// get no commands, and its readings prove nothing.
func (d Device) Replaced() bool { return d.retired != nil && d.retired.Load() }

// unlessReplaced returns a permit that also refuses once the device is replaced.
func (d Device) unlessReplaced(permit fencing.Permit) fencing.Permit {
	if permit == nil {
		return nil
	}
	return func(ctx context.Context) error {
		err := permit(ctx)
		if d.Replaced() {
			return ErrReplaced
		}
		return err
	}
}
