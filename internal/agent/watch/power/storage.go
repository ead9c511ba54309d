package power

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// The devices in the setting fencing.storage revoke a host's access to shared storage, which is called a
// cut. For them, "off" means cut off and "on" means that the host has access. They say nothing about power,
// so they are in no fencing level and give the detector no readings.

// StorageDevice returns a device of a host's fencing.storage.
func (pw *Devices) StorageDevice(host haven.HostID, name string) (Device, error) {
	all := pw.Storage(host)
	i := slices.IndexFunc(all, func(d Device) bool { return d.Name == name })
	if i < 0 {
		return Device{}, fmt.Errorf("device %s is not in fencing.storage of %s on %s", name, host, pw.d.Host)
	}
	return all[i], nil
}

func (pw *Devices) storageByKey(host haven.HostID, key string) (Device, bool) {
	all := pw.Storage(host)
	if i := slices.IndexFunc(all, func(d Device) bool { return d.Key == key }); i >= 0 {
		return all[i], true
	}
	return Device{}, false
}

// NoteStorage records a reading that a cut or a readmission has made.
func (pw *Devices) NoteStorage(host haven.HostID, dev Device, r fencing.Reading) {
	missed := pw.CheckAddress(host, dev)
	pw.tests.note(fencing.TestResult{Host: host, Key: dev.Key, Reading: r, Weak: missed}, time.Now())
	if r.State == haven.PowerOn {
		pw.storageTrust.set(dev, pw.LedgerTrust(host), missed == nil)
	}
}

// checkStorage evaluates the test of a storage device. It fails if a live host is cut off without
// a record: somebody did that by hand, a command took effect very late, or the device is wrong.
func (pw *Devices) checkStorage(dev Device, r *fencing.TestResult) {
	switch missed := pw.CheckAddress(r.Host, dev); {
	case missed != nil:
		r.Weak = missed
		pw.storageTrust.set(dev, pw.LedgerTrust(r.Host), false)
	case errors.Is(r.Err, fencing.ErrNoState) && !pw.mayBeCut(r.Host):
		pw.distrustIfAlive(r.Host, dev) // The host may reach the storage from another address.
	case r.Err != nil:
	case r.Reading.State == haven.PowerOn:
		pw.storageTrust.set(dev, pw.LedgerTrust(r.Host), true)
	case r.Reading.State == haven.PowerOff && !pw.mayBeCut(r.Host):
		pw.distrustIfAlive(r.Host, dev)
		r.Weak = fmt.Errorf("%w: it reports that %[2]s is cut off, and Haven has not cut it off; check the device's settings, or run: haven fence readmit %[2]s",
			fencing.ErrUnfit, r.Host)
	}
}

// mayBeCut reports whether a device can be expected to report "off" for a host: the host is unregistered,
// cut off by Haven, confirmed off or suspected.
func (pw *Devices) mayBeCut(host haven.HostID) (may bool) {
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[host]
		may = h == nil || h.Cut != nil || h.ConfirmedOff()
	})
	return may || pw.d.Suspects(host)
}

// viewStorage returns the latest test of a storage device.
func (pw *Devices) viewStorage(dev Device, known ledger.PowerTrust, now time.Time) client.DeviceStatus {
	w := client.DeviceStatus{Device: dev.Name, Storage: true, Power: haven.PowerUnknown, Why: "it has not reported that the host has access"}
	if t, ok := pw.tests.Get(dev.Key); ok {
		w.Power, w.Via = cmp.Or(t.Reading.State, haven.PowerUnknown), t.Reading.Via
		w.Failed, w.Detail = string(t.Failure), t.detail
		w.Tested, w.Since, w.Age = t.at, t.since, client.MillisOf(now.Sub(t.at))
		w.Took = client.MillisOf(t.Reading.Finish.Sub(t.Reading.Start))
	}
	if w.Trusted = pw.storageTrust.get(dev, known); w.Trusted {
		w.Why = "for the VMs that it covers"
	} else if w.Power == haven.PowerOn && w.Failed != "" {
		w.Why = "it fails its test"
	}
	w.Advice = storageAdvice(fencing.Failure(w.Failed))
	return w
}

func storageAdvice(f fencing.Failure) string {
	if f == fencing.FailureNone {
		return ""
	}
	return "Check the device's settings, and that this host reaches the storage server; see docs/reference/storage-fencing.md"
}
