package power

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/plain"
)

// deviceTests keeps the latest test of each fence device.
type deviceTests struct {
	mu   sync.Mutex
	last map[string]deviceTest // by key; as many as there are devices
}

// deviceTest is the result of a device's latest test.
type deviceTest struct {
	host    haven.HostID
	Reading fencing.Reading
	Failure fencing.Failure
	detail  string
	newPin  string
	at      time.Time // when it ended
	since   time.Time // when this result first occurred
	// refreshedAt is when the latest refresh began, even if it had no result. It is zero after any other test.
	refreshedAt time.Time
	// unlisted is the address from which this agent's host reaches the storage, if its settings lack it.
	unlisted netip.Addr
}

// MaxDetail bounds the stored text of an error, in bytes.
const MaxDetail = 600

// note records a test. It returns the new result, the previous one, and whether there was a previous one.
func (d *deviceTests) note(r fencing.TestResult, now time.Time) (is, was deviceTest, known bool) {
	err := r.Err
	if err == nil {
		err = r.Weak
	}
	is = deviceTest{host: r.Host, Reading: r.Reading, Failure: fencing.FailureOf(err), newPin: fencing.PresentedPin(err), at: now, since: now}
	if err != nil {
		text := fencing.Explain(err)
		is.detail = plain.Clip(text, MaxDetail)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if was, known = d.last[r.Key]; known && was.Failure == is.Failure {
		is.since = was.since
	}
	if e, ok := errors.AsType[*fencing.UnlistedAddressError](r.Err); ok {
		is.unlisted = e.Source
	} else if r.Err != nil {
		is.unlisted = was.unlisted // The test did not get as far as the address.
	}
	if d.last == nil {
		d.last = map[string]deviceTest{}
	}
	d.last[r.Key] = is
	return is, was, known
}

// noteRefresh records when a refresh of a device's test began.
func (d *deviceTests) noteRefresh(key string, begun time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t, ok := d.last[key]; ok {
		t.refreshedAt = begun
		d.last[key] = t
	}
}

func (d *deviceTests) forget(key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.last, key)
}

// Get returns a device's latest test, or false if it has had none.
func (d *deviceTests) Get(key string) (deviceTest, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t, ok := d.last[key]
	return t, ok
}

// RunTests tests devices periodically; see devicesToTest.
func (pw *Devices) RunTests(ctx context.Context) { config.Follow(ctx, pw.testPolicy, pw.runTester) }

func (pw *Devices) testPolicy() (fencing.TestPolicy, <-chan struct{}) {
	policy, set := fencing.DefaultTestPolicy(), pw.current()
	policy.Spread = 2 * time.Second
	for _, d := range pw.allDevices() {
		policy.Limit = max(policy.Limit, d.SessionLimit())
	}
	policy.Every = cmp.Or(set.config.Fencing.CheckInterval, policy.Every)
	policy.AfterRefusal = max(policy.AfterRefusal, policy.Every)
	return policy, set.replaced
}

func (pw *Devices) runTester(ctx context.Context, policy fencing.TestPolicy) {
	var searches sync.WaitGroup
	defer searches.Wait()
	slots := make(chan struct{}, refreshAtOnce)
	t := &fencing.Tester{
		Policy: policy, Random: rand.Float64, Log: pw.d.Log, Again: pw.Reloaded,
		Devices: func() []fencing.Device { return pw.devicesToTest(pw.d.Consensus.Election.Votes()) },
		Report: func(r fencing.TestResult) {
			pw.recordTest(ctx, r)
			if !errors.Is(r.Err, fencing.ErrUnreachable) {
				return
			}
			select {
			case slots <- struct{}{}:
				searches.Go(func() { pw.findRoute(ctx, r.Host, r.Key); <-slots })
			default: // The device's next test may find a free slot.
			}
		},
	}
	if err := t.Run(ctx); err != nil && ctx.Err() == nil {
		pw.d.Log.Error("fence device tests have stopped", "error", err)
	}
}

// devicesToTest lists every device for a voter, so that a new master already knows which to trust. Another
// agent tests only those of its own devices that check its address.
func (pw *Devices) devicesToTest(voter bool) (all []fencing.Device) {
	hosts := []haven.HostID{pw.d.Host}
	if voter {
		hosts = pw.d.Config.Current().HostIDs()
	}
	for _, host := range hosts {
		for _, d := range pw.devicesOf(host) {
			if voter || d.ChecksAddress {
				all = append(all, fencing.Device{Host: host, Key: d.Key, Driver: pw.testQueue.backgroundDriver(pw.Readings.Gate, d)})
			}
		}
	}
	return all
}

// Retest triggers an early test of all fence devices, because a password may have changed.
func (pw *Devices) Retest() {
	select {
	case pw.Reloaded <- struct{}{}:
	default:
	}
}

// recordTest records a device test. Every voter tests all devices, but only the master notifies: when a device
// fails, fails differently, or recovers. A new master reports the failures that it finds.
func (pw *Devices) recordTest(ctx context.Context, r fencing.TestResult) {
	if errors.Is(r.Err, ErrReplaced) {
		return
	}
	dev, storage := pw.storageByKey(r.Host, r.Key)
	if storage {
		pw.checkStorage(dev, &r)
	}
	is, was, known := pw.tests.note(r, time.Now())
	switch {
	case storage:
	case r.Err == nil:
		pw.Readings.Add(r.Host, r.Key, r.Reading)
	default:
		pw.Readings.Contacts.recordFailure(r.Key, r.Err)
	}
	if is.Failure != fencing.FailureNone {
		pw.d.Throttle.Warn(ctx, pw.d.Log, "test/"+r.Key+"/"+string(is.Failure), "fence device failed its test",
			"host", r.Host, "device", r.Key, "kind", is.Failure, "error", is.detail)
	}
	if !pw.d.Consensus.IsMaster() || (is.Failure == fencing.FailureNone && (!known || was.Failure == fencing.FailureNone)) {
		return
	}
	e := notify.Event{Kind: notify.KindDeviceBad, Host: r.Host}
	about := is
	if is.Failure != fencing.FailureNone {
		e.Text = fmt.Sprintf("Fence device %s of %s failed its test (%s): %s", r.Key, r.Host, is.Failure, is.detail)
		advice := is.Failure.Advice()
		if storage {
			advice = storageAdvice(is.Failure)
		}
		if advice != "" {
			e.Do = strings.ReplaceAll(advice, "{host}", string(r.Host)) + ". Then: haven fence test " + string(r.Host)
		}
		if bmc, ok := pw.directDevice(r.Host, r.Key); ok && is.newPin != "" {
			e.Do = NewKeyAdvice(pw.d.Config.Current(), r.Host, bmc.Name, is.newPin)
		}
	} else {
		about = was
		e.Kind, e.Text = notify.KindDeviceGood, fmt.Sprintf("Fence device %s of %s works again", r.Key, r.Host)
	}
	e.ID = notify.NewID(e.Kind, string(r.Host), r.Key, string(about.Failure), about.since.UTC().Format("20060102T1504Z"))
	e.Audience = pw.testAudience(r, is.Failure != fencing.FailureNone)
	if !storage && len(slices.Concat(pw.Levels(r.Host)...)) == 1 {
		e.Audience = notify.OnlyDetailed // The status reports a host's only device.
	}
	pw.d.Notices.Notify(e)
}

// testAudience chooses who is notified of a test result. A device is expected to fail while its host is
// down, so that failure and the later recovery go only to receivers that want all events.
func (pw *Devices) testAudience(r fencing.TestResult, failed bool) notify.Audience {
	registered, down := false, false
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[r.Host]; h != nil { // After a reboot, the test may have begun before the power returned.
			registered, down = true, h.Incident != "" || h.ConfirmedOff() || time.Since(h.RebootedAt) < time.Minute
		}
	})
	if !failed {
		if _, announced := pw.announcedBad.LoadAndDelete(r.Key); announced {
			return notify.Everyone
		}
	} else if !registered || (!down && slices.Contains(pw.d.Consensus.LiveHosts(), r.Host)) {
		pw.announcedBad.Store(r.Key, true)
		return notify.Everyone
	}
	return notify.OnlyDetailed
}

// ViewDevices returns the latest test of each of a host's fence devices.
func (pw *Devices) ViewDevices(id haven.HostID, known ledger.PowerTrust, now time.Time) []client.DeviceStatus {
	var views []client.DeviceStatus
	for l, level := range pw.Levels(id) {
		for _, dev := range level {
			w := client.DeviceStatus{Device: dev.Name, Level: l + 1, Power: haven.PowerUnknown}
			if t, ok := pw.tests.Get(dev.Key); ok {
				w.Power = cmp.Or(t.Reading.State, haven.PowerUnknown)
				w.GUID, w.Via, w.Restore = string(t.Reading.GUID), t.Reading.Via, string(t.Reading.Restore)
				w.Failed, w.Detail, w.NewPin = string(t.Failure), t.detail, t.newPin
				w.Tested, w.Since, w.Age = t.at, t.since, client.MillisOf(now.Sub(t.at))
				w.Took = client.MillisOf(t.Reading.Finish.Sub(t.Reading.Start))
			}
			pw.Readings.updateDevice(&w, dev.Key, now)
			pw.addTrust(&w, id, dev, known, now)
			views = append(views, w)
		}
	}
	for _, dev := range pw.Storage(id) {
		w := pw.viewStorage(dev, known, now)
		if pw.Readings.Contacts.get(dev.Key).err != nil {
			pw.Readings.updateDevice(&w, dev.Key, now)
		}
		views = append(views, w)
	}
	return views
}

// addTrust adds to a device's view whether its off would be a proof, and advice if it has a problem.
func (pw *Devices) addTrust(w *client.DeviceStatus, id haven.HostID, dev Device, known ledger.PowerTrust, now time.Time) {
	w.Trusted, w.Why = pw.Readings.WouldTrust(id, dev.Key, known.WhyDoubted(), now)
	i := slices.IndexFunc(known.Doubts, func(d ledger.DeviceDoubt) bool { return d.Device == dev.Key })
	if i >= 0 && w.Failed == "" {
		w.Failed, w.Detail = string(fencing.FailureIdentity), known.Doubts[i].Why
	}
	w.Advice = strings.ReplaceAll(fencing.Failure(w.Failed).Advice(), "{host}", string(id))
	if w.NewPin != "" {
		w.Advice = NewKeyAdvice(pw.d.Config.Current(), id, dev.Name, w.NewPin)
	}
}

// NewKeyAdvice says how to accept the new key of a host's device.
func NewKeyAdvice(cfg *config.Config, host haven.HostID, device, pin string) string {
	return strings.ReplaceAll(fencing.NewKeyAdvice(device, pin, !cfg.Managed()), "{host}", string(host))
}

// MeasureDevices registers metrics for the latest tests. The labels come from the configuration.
func (pw *Devices) MeasureDevices(m *prom.Metrics) {
	each := func(emit func(host, device string, t deviceTest)) {
		for _, host := range pw.d.Config.Current().HostIDs() {
			for _, dev := range pw.devicesOf(host) {
				if t, ok := pw.tests.Get(dev.Key); ok {
					if c := pw.Readings.Contacts.get(dev.Key); c.At.After(t.at) && (c.err != nil || c.disproves(t.Failure)) {
						t.Failure = fencing.FailureOf(c.err)
					}
					emit(string(host), dev.Name, t)
				}
			}
		}
	}
	m.GaugesFunc("fence_device_ok", "1 when a fence device passed its latest test, 0 when it failed it.",
		[]string{"host", "device"}, func(emit func(float64, ...string)) {
			each(func(host, device string, t deviceTest) {
				ok := 0.0
				if t.Failure == fencing.FailureNone {
					ok = 1
				}
				emit(ok, host, device)
			})
		})
	m.GaugesFunc("fence_device_test_age_seconds", "Time since a fence device was tested.",
		[]string{"host", "device"}, func(emit func(float64, ...string)) {
			each(func(host, device string, t deviceTest) { emit(time.Since(t.at).Seconds(), host, device) })
		})
}
