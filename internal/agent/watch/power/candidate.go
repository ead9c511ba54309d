package power

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// maxProblems bounds the devices that one refusal lists.
const maxProblems = 5

// CheckCuts returns an error if the proposed configuration, next, removes or redirects a device
// through which a host is currently cut off from its storage. Haven could then neither keep the host
// cut off (P1) nor restore its access.
func (pw *Devices) CheckCuts(next *config.Config) (err error) {
	cfg := pw.d.Config.Current()
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range s.HostIDs() {
			was, now, cut := cfg.Hosts[id], next.Hosts[id], s.Hosts[id].Cut
			if _, listed := next.Host(id); cut == nil || !listed {
				continue
			}
			for _, name := range cut.Names() {
				if breaksCut(was, now, name) {
					err = fmt.Errorf("%[1]s is cut off through device %[2]s, so only the device's login and timeouts can change. "+
						"Wait until Haven has readmitted %[1]s, or restore its access by hand and run: haven fence readmit %[1]s --force", id, name)
				}
			}
		}
	})
	return err
}

// breaksCut reports whether a change of a host's settings removes or redirects a device of its cut.
func breaksCut(was, now config.Host, device string) bool {
	switch {
	case !slices.Contains(was.Fencing.Storage, device):
		return false
	case !slices.Contains(now.Fencing.Storage, device):
		return true
	case was.AwaitsNFSCheck(device): // The device has denied nothing, and cannot readmit the host until the NFS check is recorded.
		return false
	case now.AwaitsNFSCheck(device): // A denied host cannot pass the check.
		return true
	}
	return targetOf(was, device) != targetOf(now, device)
}

// TestCandidate tests the fence devices of a proposed configuration, next. It reads every device that next
// adds or changes, or that uses one of changedSecrets. A device that fails is an error, unless the device
// that it replaces is failing too. secrets must hold the values for next. The test takes at most
// OperatorWait.
func (pw *Devices) TestCandidate(ctx context.Context, next *config.Config, secrets *config.Secrets, changedSecrets []string) error {
	if pw.d.Build == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, OperatorWait)
	defer cancel()
	cfg := pw.d.Config.Current()
	var mu sync.Mutex
	var problems []string
	eachHost(next.HostIDs(), func(host haven.HostID) {
		found := pw.testHost(ctx, next, secrets, host, func(name string) bool {
			d, f := next.Hosts[host].Fencing.Devices[name], cfg.Hosts[host].Fencing
			inUse := slices.Contains(slices.Concat(f.Levels...), name) || slices.Contains(f.Storage, name)
			return !inUse || !sameDevice(cfg, next, pw.d.Host, host, name) ||
				slices.ContainsFunc(next.SecretRefs(d), func(ref string) bool { return slices.Contains(changedSecrets, ref) })
		})
		mu.Lock()
		defer mu.Unlock()
		problems = append(problems, found...)
	})
	slices.Sort(problems)
	var errs []error
	for _, p := range problems[:min(len(problems), maxProblems)] {
		errs = append(errs, errors.New(p))
	}
	if more := len(problems) - maxProblems; more > 0 {
		errs = append(errs, fmt.Errorf("and %d more", more))
	}
	return errors.Join(errs...)
}

// testHost builds a host's devices from next, and returns the problems of those that changed.
func (pw *Devices) testHost(ctx context.Context, next *config.Config, secrets *config.Secrets, host haven.HostID, changed func(name string) bool) []string {
	f := next.Hosts[host].Fencing
	if !slices.ContainsFunc(append(slices.Concat(f.Levels...), f.Storage...), changed) {
		return nil
	}
	built, err := pw.d.Build(next, secrets, host)
	if err != nil {
		return []string{err.Error()}
	}
	devices := built.testable(next.Hosts[host])
	defer pw.d.Tasks.Go(func() { closeSessions(devices) })
	problems := make([]string, len(devices))
	var wg sync.WaitGroup
	for i, dev := range devices {
		if !changed(dev.Name) {
			continue
		}
		wg.Go(func() {
			lane := dev.Key
			dev.target = targetOf(next.Hosts[host], dev.Name)
			if old, ok := pw.directDevice(host, dev.Key); ok && old.target != dev.target {
				lane += " as a candidate" // It need not wait for a fence at the old address.
			}
			r := fencing.TestDevice(ctx, fencing.Device{Host: host, Key: dev.Key, Driver: pw.testQueue.requestedDriver(dev, pw.Readings.Gate.Read(lane, dev.Driver))}, true)
			err := pw.candidateProblem(dev, r)
			if fencing.PresentedPin(r.Err) != "" && f.Devices[dev.Name].Redfish.Pin != pw.d.Config.Current().Hosts[host].Fencing.Devices[dev.Name].Redfish.Pin {
				err = r.Err // A wrong pin is refused even if the present one is wrong too.
			}
			if err != nil {
				problems[i] = fmt.Sprintf("fence device %s of %s, tested from %s: %v", dev.Name, host, pw.d.Host, err)
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(problems, func(p string) bool { return p == "" })
}

// candidateProblem returns why a proposed device is refused after its test, or nil. A device that seems to
// belong to another host is always refused. A device that fails is accepted if the current device fails too,
// because the change then makes nothing worse.
func (pw *Devices) candidateProblem(dev Device, r fencing.TestResult) error {
	if err := errors.Join(r.Err, r.Weak); err != nil {
		if pw.failsNow(r.Host, dev.Name) {
			return nil
		}
		return err
	}
	var owner haven.HostID
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			if guid := r.Reading.GUID.Clean(); id != r.Host && guid != "" && guid == fencing.GUID(h.Power.GUID).Clean() {
				owner = id
			}
		}
	})
	switch {
	case owner != "" && r.Reading.GUID.Clean() != fencing.GUID(pw.LedgerTrust(r.Host).GUID).Clean():
		return fmt.Errorf("it has the GUID of the BMC of %s; check its address", owner)
	case dev.Chassis && r.Reading.State == haven.PowerOff && !pw.mayBeCut(r.Host) && slices.Contains(pw.d.Consensus.LiveHosts(), r.Host):
		return errors.New("it reports that the host is off, but the host is running; check its address")
	}
	return pw.foreignGUID(dev, r.Host, r.Reading.GUID.Clean())
}

// foreignGUID returns an error if a new device's GUID is none of those by which the host is known.
func (pw *Devices) foreignGUID(dev Device, host haven.HostID, guid fencing.GUID) error {
	var uuid string
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			uuid = h.UUID
		}
	})
	known := pw.LedgerTrust(host)
	recorded := fencing.GUID(known.GUID).Clean()
	old, _ := pw.directDevice(host, dev.Key)
	switch {
	case guid == "" || recorded == "" || guid == recorded || guid.MatchesUUID(uuid) == haven.Yes || slices.Contains(known.AcceptedGUIDs, string(guid)):
	case old.target == dev.target: // Only its login changes, as after the replacement of a mainboard.
	case guid.MatchesUUID(uuid) == haven.No || slices.Index(pw.DeviceKeys(host), dev.Key) == 0:
		return fmt.Errorf("it has GUID %s, but the BMC of %s has %s; check its address. For a replaced BMC, use --force and then 'haven host trust-bmc %[2]s'", guid, host, recorded)
	}
	return nil
}

// failsNow reports whether the latest exchange with a host's present device of that name failed.
func (pw *Devices) failsNow(host haven.HostID, name string) bool {
	return slices.ContainsFunc(pw.devicesOf(host), func(d Device) bool {
		t, _ := pw.tests.Get(d.Key)
		return d.Name == name && (t.Failure != fencing.FailureNone || pw.Readings.Contacts.get(d.Key).err != nil)
	})
}
