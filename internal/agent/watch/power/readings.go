package power

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
)

// Readings holds the power readings of all hosts, and how far each device is trusted.
type Readings struct {
	Gate     *fencing.Gate
	Contacts Contacts

	mu         sync.Mutex
	Trust      map[string]*fencing.Trust // by device key
	readings   map[haven.HostID][]Reading
	session    uint64
	reading    map[hostDevice]bool   // a reading of a suspect is in progress
	boots      map[haven.HostID]boot // the boot that the readings belong to
	cleared    map[haven.HostID]uint64
	lastAlive  map[haven.HostID]time.Time                // the latest sign of life
	busy       map[haven.HostID]bool                     // a power operation is in progress
	histories  map[haven.HostID]map[string]deviceHistory // by key, for the present boot
	replacedAt map[hostDevice]time.Time                  // when the device with this key was last replaced

	layout atomic.Pointer[layout] // written under mu
}

// layout holds lookup tables derived from the configured devices. It is read-only.
type layout struct {
	levels          map[haven.HostID][][]Device
	keys            map[haven.HostID][]string // the devices of each host
	levelPeers      map[string][]string       // the other devices of a device's level, by key
	noPowerEvidence map[string]bool           // devices whose status is no evidence about power, by key
	needsCompletion map[string]bool           // devices whose off must complete, by key
	shared          map[string]string         // why a device is configured for two hosts, by key
}

// boot is a host's current boot and when this agent learned of it, or zero for the first boot seen. unread
// means that no reading has been requested since.
type boot struct {
	id     haven.BootID
	since  time.Time
	unread bool
}

// Reading is a successful power reading, with its device key and a number that is unique to the call.
type Reading struct {
	fencing.Reading
	Device  string
	Session uint64
}

// MaxReadings bounds the readings kept for one host: ten seconds' worth at the
// shortest gap, for two devices.
const MaxReadings = 64

// NewReadings returns an empty record for the given fencing levels.
func NewReadings(fences map[haven.HostID][][]Device) *Readings {
	p := &Readings{
		Gate: fencing.NewGate(), Trust: map[string]*fencing.Trust{},
		readings: map[haven.HostID][]Reading{}, reading: map[hostDevice]bool{},
		boots: map[haven.HostID]boot{}, cleared: map[haven.HostID]uint64{}, lastAlive: map[haven.HostID]time.Time{},
		busy: map[haven.HostID]bool{}, histories: map[haven.HostID]map[string]deviceHistory{}, replacedAt: map[hostDevice]time.Time{},
	}
	p.setDevices(fences, nil)
	return p
}

// setDevices replaces the fencing levels, and drops the readings and trust of retired devices. A new device
// with the same key must be verified afresh, and its readings must not combine with the old device's into a
// proof (P2).
func (p *Readings) setDevices(fences map[haven.HostID][][]Device, retired []hostDevice) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range retired {
		p.Contacts.forget(d.key)
		delete(p.Trust, d.key)
		delete(p.histories[d.host], d.key)
		p.readings[d.host] = slices.DeleteFunc(slices.Clone(p.readings[d.host]), func(r Reading) bool { return r.Device == d.key })
		p.replacedAt[d] = time.Now()
	}
	for host := range p.cleared {
		if _, listed := fences[host]; !listed {
			delete(p.cleared, host) // The ledger counts from 0 for a new host of that name.
		}
	}
	l := &layout{
		levels: fences, levelPeers: levelPeers(fences), keys: map[haven.HostID][]string{}, noPowerEvidence: map[string]bool{}, needsCompletion: map[string]bool{},
	}
	var stations []fencing.Station
	for host, levels := range fences {
		for _, d := range slices.Concat(levels...) {
			if p.Trust[d.Key] == nil {
				p.Trust[d.Key] = new(fencing.Trust)
			}
			l.noPowerEvidence[d.Key], l.needsCompletion[d.Key] = !d.reportsPower(), d.Completion > 0
			l.keys[host] = append(l.keys[host], d.Key)
			stations = append(stations, fencing.Station{Host: host, Key: d.Key, Address: d.Address})
		}
	}
	l.shared = fencing.CrossCheck(stations)
	for key, t := range p.Trust {
		t.Conflict(l.shared[key])
	}
	p.layout.Store(l)
}

// isCurrent reports whether a reading is about the host's present boot and device. The caller holds p.mu.
func (p *Readings) isCurrent(host haven.HostID, key string, r fencing.Reading) bool {
	at, replaced := p.replacedAt[hostDevice{host, key}]
	return !r.Start.Before(p.boots[host].since) && (!replaced || !r.Start.Before(at))
}

// RecordBoot drops the readings of a host's previous boot when a new boot registers. An old off proves nothing
// about the new boot, and the new boot's activity does not show that the BMC was wrong.
func (p *Readings) RecordBoot(host haven.HostID, id haven.BootID, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.boots[host]
	switch {
	case id == "" || old.id == id:
	case old.id == "":
		p.boots[host] = boot{id: id}
	default:
		p.boots[host] = boot{id, now, true}
		delete(p.readings, host)
		delete(p.histories, host)
	}
}

// TakeNewBoot returns true once per new boot, to request a power reading. The next background reading may be a
// minute away, and a BMC becomes trusted by reporting on while the host is alive.
func (p *Readings) TakeNewBoot(host haven.HostID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.boots[host]
	was := b.unread
	b.unread = false
	if was {
		p.boots[host] = b
	}
	return was
}

// Add records a reading that succeeded.
func (p *Readings) Add(host haven.HostID, key string, r fencing.Reading) {
	p.Contacts.recordAnswer(key, r)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isCurrent(host, key, r) {
		return // see RecordBoot and setDevices
	}
	if p.layout.Load().noPowerEvidence[key] {
		// This device does not report power. Its "on" still shows that it belongs to the host. Its "off" is ignored:
		// that does not prove the host off, and is no reason for distrust if the host stays alive.
		if t := p.Trust[key]; t != nil && r.State == haven.PowerOn {
			t.Read(r)
		}
		return
	}
	p.addToHistory(host, key, r)
	p.session++
	own := Reading{r, key, p.session}
	p.readings[host] = append(p.readings[host], own)
	if over := len(p.readings[host]) - MaxReadings; over > 0 {
		p.readings[host] = slices.Clone(p.readings[host][over:])
	}
	// One of two power supplies can correctly be off while the host is alive.
	if t := p.Trust[key]; t != nil && (r.State != haven.PowerOff || p.MaybeOffTogether(p.readings[host], own)) {
		t.Read(r)
	}
}

// AppendReadings appends a host's readings to out in the detector's format, oldest first.
func (p *Readings) AppendReadings(
	out []detector.PowerReading, host, by haven.HostID, since time.Time, ledger ledger.PowerTrust, at func(time.Time) time.Duration,
) []detector.PowerReading {
	p.mu.Lock()
	all := p.readings[host] // More are appended, and none is ever changed.
	p.mu.Unlock()
	plugged := p.liveOutletsOfOffHost(host)
	firstOff := map[string]*fencing.Reading{}
	for i := range all {
		r := &all[i]
		if r.State != haven.PowerOff {
			delete(firstOff, r.Device)
		} else if _, ok := firstOff[r.Device]; !ok {
			firstOff[r.Device] = &r.Reading
		}
		if r.Finish.Before(since) || slices.Contains(plugged, r.Device) {
			continue
		}
		d := detector.PowerReading{
			Device: r.Device, Session: r.Session, By: by, State: r.State, Started: at(r.Start), Finished: at(r.Finish),
		}
		if r.Via != "" {
			d.By = r.Via
		}
		first, off := firstOff[r.Device]
		if !off {
			first = &r.Reading
		}
		d.Trusted, d.Why = p.Trusted(r.Device, *first, ledger.WhyDoubted())
		if d.Trusted && off && len(p.layout.Load().levelPeers[r.Device]) > 0 {
			d.Trusted, d.Why = p.levelOffTogether(all, *r, ledger.WhyDoubted())
		}
		if d.Trusted && off {
			if err := p.crossCheck(host, r.Device); err != nil {
				d.Trusted, d.Why = false, err.Error()
			}
		}
		if fencing.GUID(ledger.GUID).Clean() != "" && r.GUID != "" {
			d.GUID = haven.TriOf(string(r.GUID) == ledger.GUID)
		}
		out = append(out, d)
	}
	return out
}

// ReportsOff reports whether the latest reading of any of a host's devices is off.
func (p *Readings) ReportsOff(host haven.HostID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := map[string]haven.PowerState{}
	for _, r := range p.readings[host] {
		last[r.Device] = r.State
	}
	for _, state := range last {
		if state == haven.PowerOff {
			return true
		}
	}
	return false
}

// errBusyHost is returned while another power operation on the host is in progress.
var errBusyHost = errors.New("another power operation on this host is in progress")

// isBusy reports whether a power operation on the host is in progress.
func (p *Readings) isBusy(host haven.HostID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.busy[host]
}

// Acquire reserves a host for one power operation, or fails if another is in progress. Call leave to
// release it.
func (p *Readings) Acquire(host haven.HostID) (leave func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy[host] {
		return nil, errBusyHost
	}
	p.busy[host] = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, host)
	}, nil
}
