package power

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// DeviceTests keeps the latest test of each fence device.
type DeviceTests struct {
	mu   sync.Mutex
	last map[string]DeviceTest // by key; as many as there are devices
}

// DeviceTest is the result of a device's latest test.
type DeviceTest struct {
	host    haven.HostID
	Reading fencing.Reading
	Failure fencing.Failure
	detail  string
	at      time.Time // when it ended
	since   time.Time // when this result first occurred
}

// MaxDetail bounds the stored text of an error, in bytes.
const MaxDetail = 600

// note records a test. It returns the new result, the previous one, and whether there was a previous one.
func (d *DeviceTests) note(r fencing.TestResult, now time.Time) (is, was DeviceTest, known bool) {
	err := r.Err
	if err == nil {
		err = r.Weak
	}
	is = DeviceTest{host: r.Host, Reading: r.Reading, Failure: fencing.FailureOf(err), at: now, since: now}
	if err != nil {
		is.detail = strings.ToValidUTF8(err.Error()[:min(len(err.Error()), MaxDetail)], "")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if was, known = d.last[r.Key]; known && was.Failure == is.Failure {
		is.since = was.since
	}
	if d.last == nil {
		d.last = map[string]DeviceTest{}
	}
	d.last[r.Key] = is
	return is, was, known
}

// Get returns a device's latest test, or false if it has had none.
func (d *DeviceTests) Get(key string) (DeviceTest, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t, ok := d.last[key]
	return t, ok
}

// Tested records a device test. Every voter tests all devices, but only the master notifies: when a device
// fails, fails differently, or recovers. A new master reports the failures that it finds.
func (pw *Devices) Tested(ctx context.Context, r fencing.TestResult) {
	is, was, known := pw.Devices.note(r, time.Now())
	if r.Err == nil {
		pw.Readings.Add(r.Host, r.Key, r.Reading)
	} else {
		pw.Readings.Contacts.failed(r.Key, r.Err)
	}
	if is.Failure != fencing.FailureNone {
		pw.d.Throttle.Warn(ctx, pw.d.Log, "test/"+r.Key+"/"+string(is.Failure), "fence device failed its test",
			"host", r.Host, "device", r.Key, "kind", is.Failure, "error", is.detail)
	}
	if !pw.d.Consensus.IsMaster() || is.Failure == fencing.FailureNone && (!known || was.Failure == fencing.FailureNone) {
		return
	}
	e := notify.Event{Kind: notify.KindDeviceBad, Host: r.Host}
	about := is
	if is.Failure != fencing.FailureNone {
		e.Text = fmt.Sprintf("fence device %s of %s fails its test, %s: %s", r.Key, r.Host, is.Failure, is.detail)
		if advice := is.Failure.Advice(); advice != "" {
			e.Do = strings.ReplaceAll(advice, "{host}", string(r.Host)) + ". Then: haven fence test " + string(r.Host)
		}
	} else {
		about = was
		e.Kind, e.Text = notify.KindDeviceGood, fmt.Sprintf("fence device %s of %s works again", r.Key, r.Host)
	}
	e.ID = notify.NewID(e.Kind, string(r.Host), r.Key, string(about.Failure), about.since.UTC().Format("20060102T1504Z"))
	pw.d.Notices.Notify(e)
}

// ViewDevices returns the latest test of each of a host's fence devices.
func (pw *Devices) ViewDevices(id haven.HostID, known ledger.PowerTrust, now time.Time) []client.DeviceWord {
	var views []client.DeviceWord
	for l, level := range pw.Levels[id] {
		for _, dev := range level {
			w := client.DeviceWord{Device: dev.Name, Level: l + 1, Power: haven.PowerUnknown}
			if t, ok := pw.Devices.Get(dev.Key); ok {
				w.Power = cmp.Or(t.Reading.State, haven.PowerUnknown)
				w.GUID, w.Via, w.Restore = string(t.Reading.GUID), t.Reading.Via, string(t.Reading.Restore)
				w.Failed, w.Detail = string(t.Failure), t.detail
				w.Tested, w.Since, w.Age = t.at, t.since, client.MillisOf(now.Sub(t.at))
				w.Took = client.MillisOf(t.Reading.Finish.Sub(t.Reading.Start))
			}
			pw.Readings.updateDevice(&w, dev.Key, now)
			pw.addTrust(&w, id, dev, known, now)
			views = append(views, w)
		}
	}
	return views
}

// addTrust adds to a device's view whether its off would be a proof, and advice if it has a problem.
func (pw *Devices) addTrust(w *client.DeviceWord, id haven.HostID, dev Device, known ledger.PowerTrust, now time.Time) {
	w.Trusted, w.Why = pw.Readings.Verifies(id, dev.Key, known.Doubted(), now)
	i := slices.IndexFunc(known.Doubts, func(d ledger.DeviceDoubt) bool { return d.Device == dev.Key })
	if i >= 0 && w.Failed == "" {
		w.Failed, w.Detail = string(fencing.FailureIdentity), known.Doubts[i].Why
	}
	w.Advice = strings.ReplaceAll(fencing.Failure(w.Failed).Advice(), "{host}", string(id))
}

// LedgerTrust returns the ledger's record of a host's devices.
func (pw *Devices) LedgerTrust(host haven.HostID) (known ledger.PowerTrust) {
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil {
			known = h.Power
		}
	})
	return known
}

// MeasureDevices registers metrics for the latest tests. The labels come from the configuration.
func (pw *Devices) MeasureDevices(m *prom.Metrics) {
	each := func(emit func(host, device string, t DeviceTest)) {
		for _, host := range pw.d.Config.HostIDs() {
			for _, dev := range slices.Concat(pw.Levels[host]...) {
				if t, ok := pw.Devices.Get(dev.Key); ok {
					if c := pw.Readings.Contacts.get(dev.Key); c.err != nil && c.At.After(t.at) {
						t.Failure = fencing.FailureOf(c.err)
					}
					emit(string(host), dev.Name, t)
				}
			}
		}
	}
	m.GaugesFunc("fence_device_ok", "1 when a fence device passed its latest test, 0 when it failed it.",
		[]string{"host", "device"}, func(emit func(float64, ...string)) {
			each(func(host, device string, t DeviceTest) {
				ok := 0.0
				if t.Failure == fencing.FailureNone {
					ok = 1
				}
				emit(ok, host, device)
			})
		})
	m.GaugesFunc("fence_device_test_age_seconds", "Time since a fence device was tested.",
		[]string{"host", "device"}, func(emit func(float64, ...string)) {
			each(func(host, device string, t DeviceTest) { emit(time.Since(t.at).Seconds(), host, device) })
		})
}

// Doubts returns the devices that seem to belong to another host, by comparing device GUIDs with host
// UUIDs and with each other. A GUID that an operator accepted is not doubted.
func (pw *Devices) Doubts(s *ledger.State) map[haven.HostID][]ledger.DeviceDoubt {
	var stations []fencing.Station
	guids := map[string]fencing.GUID{}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for i, key := range pw.DeviceKeys(id) {
			guid := pw.Readings.guid(key)
			if guid == "" && i == 0 {
				guid = fencing.GUID(h.Power.GUID)
			}
			guids[key] = guid
			accepted := guid != "" && slices.Contains(h.Power.Accepted, string(guid))
			stations = append(stations, fencing.Station{Host: id, Key: key, GUID: guid, UUID: h.UUID, Accepted: accepted})
		}
		if len(pw.DeviceKeys(id)) == 0 && h.UUID != "" {
			stations = append(stations, fencing.Station{Host: id, UUID: h.UUID})
		}
	}
	found := fencing.Identify(stations)
	out := map[haven.HostID][]ledger.DeviceDoubt{}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for _, key := range pw.DeviceKeys(id) {
			guid := guids[key]
			before := slices.IndexFunc(h.Power.Doubts, func(d ledger.DeviceDoubt) bool { return d.Device == key })
			is, doubted := found[key]
			switch {
			case pw.Readings.shared[key] != "":
				// An operator cannot accept this: a command for one host would hit the other.
				out[id] = append(out[id], ledger.DeviceDoubt{Device: key, Why: pw.Readings.shared[key] + "; correct the configuration"})
			case doubted:
				out[id] = append(out[id], ledger.DeviceDoubt{Device: key, GUID: string(guid), Why: is.Why, Twin: is.Twin})
			case before >= 0 && (pw.Readings.unseen(key) || pw.doubtRemains(h.Power.Doubts[before], guid)):
				out[id] = append(out[id], h.Power.Doubts[before])
			}
		}
	}
	return out
}

// doubtRemains reports whether an earlier master's doubt remains valid because this master has not yet read the
// device that it depends on. The ledger's record of an unread device does not refute it (P7).
func (pw *Devices) doubtRemains(before ledger.DeviceDoubt, guid fencing.GUID) bool {
	return before.Twin != "" && before.GUID == string(guid) && pw.Readings.unseen(before.Twin)
}

// WrongDevice returns why no command may be sent to a host's devices, or an empty string. It checks the
// ledger, and also recent readings that are not in the ledger yet.
func (pw *Devices) WrongDevice(host haven.HostID) (why string) {
	pw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[host]
		if h == nil {
			return
		}
		if why = h.Power.Blocked(); why == "" {
			why = ledger.PowerTrust{Doubts: pw.Doubts(s)[host]}.Blocked()
		}
	})
	return why
}

// observedDriver wraps a driver and records the device's identity from each answer, also during a fence: the next
// command might otherwise reach the wrong BMC (P2).
type observedDriver struct {
	fencing.Driver
	answered func(fencing.GUID)
	asked    func()
	failed   func(error)
}

func (d observedDriver) Power(ctx context.Context) (fencing.Reading, error) {
	d.asked()
	r, err := d.Driver.Power(ctx)
	if err == nil {
		d.answered(r.GUID)
	} else {
		d.failed(err)
	}
	return r, err
}

func (d observedDriver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return fencing.Light(ctx, d.Driver, length, permit)
}

// meet records the GUID that a device reported.
func (p *Readings) meet(key string, guid fencing.GUID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.Trust[key]; t != nil {
		t.Meet(guid)
	}
}

// DoubtCommands returns the commands that bring the ledger's doubts up to date.
func (pw *Devices) DoubtCommands(s *ledger.State, doubts map[haven.HostID][]ledger.DeviceDoubt) []ledger.Command {
	var cmds []ledger.Command
	for _, id := range s.HostIDs() {
		if h := s.Hosts[id]; !slices.Equal(doubts[id], h.Power.Doubts) {
			cmds = append(cmds, ledger.DoubtDevices{Host: id, Doubts: doubts[id], Cleared: h.Power.Cleared})
		}
	}
	return cmds
}

// unseen reports whether a configured device has not been read yet or reported no GUID.
func (p *Readings) unseen(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.Trust[key]
	return t != nil && t.Seen() == ""
}

// guid returns the GUID that a device reported last, or an empty string.
func (p *Readings) guid(key string) fencing.GUID {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.Trust[key]; t != nil {
		return t.Seen()
	}
	return ""
}
