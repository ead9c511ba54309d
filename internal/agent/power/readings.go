package power

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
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
	lastAlive  map[haven.HostID]time.Time        // the latest sign of life
	levelPeers map[string][]string               // the other devices of a device's level, by key
	busy       map[haven.HostID]bool             // a power operation is in progress
	storage    map[string]bool                   // devices whose status is no evidence about power, by key
	completes  map[string]bool                   // devices whose off must complete, by key
	shared     map[string]string                 // why a device is configured for two hosts, by key
	levels     map[haven.HostID][][]Device       // read-only
	tracks     map[haven.HostID]map[string]track // by key, for the present boot
	keys       map[haven.HostID][]string         // the devices of each host; read-only
}

// boot is a host's current boot and when this agent learned of it, or zero for the first boot seen. unread
// means that no reading has been requested since.
type boot struct {
	id     haven.BootID
	since  time.Time
	unread bool
}

// Reading is a successful power reading, with its device key and a unique session number.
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
		levelPeers: levelPeers(fences),
		busy:       map[haven.HostID]bool{}, storage: map[string]bool{}, keys: map[haven.HostID][]string{},
		levels: fences, completes: map[string]bool{}, tracks: map[haven.HostID]map[string]track{},
	}
	var stations []fencing.Station
	for host, levels := range fences {
		for _, d := range slices.Concat(levels...) {
			if p.Trust[d.Key] == nil {
				p.Trust[d.Key] = new(fencing.Trust)
			}
			p.storage[d.Key], p.completes[d.Key] = !d.reportsPower(), d.Completion > 0
			p.keys[host] = append(p.keys[host], d.Key)
			stations = append(stations, fencing.Station{Host: host, Key: d.Key, Address: d.Address})
		}
	}
	p.shared = fencing.CrossCheck(stations)
	for key, why := range p.shared {
		p.Trust[key].Conflict(why)
	}
	return p
}

// Booted drops the readings of a host's previous boot when a new boot registers. An old off proves nothing
// about the new boot, and the new boot's activity does not show that the BMC was wrong.
func (p *Readings) Booted(host haven.HostID, id haven.BootID, now time.Time) {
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
		delete(p.tracks, host)
	}
}

// Unread returns true once per new boot, to request a power reading. The next background reading may be a
// minute away, and a BMC becomes trusted by reporting on while the host is alive.
func (p *Readings) Unread(host haven.HostID) bool {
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
	p.Contacts.Set(key, Contact{At: r.Finish, State: r.State})
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.Start.Before(p.boots[host].since) {
		return // see Booted
	}
	if p.storage[key] {
		// On shows that the device belongs to the host. Off neither proves that the host is off, nor is it wrong
		// if the host stays alive.
		if t := p.Trust[key]; t != nil && r.State == haven.PowerOn {
			t.Read(r)
		}
		return
	}
	p.note(host, key, r)
	p.session++
	own := Reading{r, key, p.session}
	p.readings[host] = append(p.readings[host], own)
	if over := len(p.readings[host]) - MaxReadings; over > 0 {
		p.readings[host] = slices.Clone(p.readings[host][over:])
	}
	// One of two power supplies can correctly be off while the host is alive.
	if t := p.Trust[key]; t != nil && (r.State != haven.PowerOff || p.maybeOffTogether(p.readings[host], own)) {
		t.Read(r)
	}
}

// Alive records a sign of life for all devices of a host. Signs arrive on several paths; one that is older
// than the latest is ignored.
func (p *Readings) Alive(host haven.HostID, keys []string, boot haven.BootID, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(keys) == 0 || !at.After(p.lastAlive[host]) {
		return
	}
	p.lastAlive[host] = at
	for _, key := range keys {
		p.Trust[key].Alive(boot, at)
	}
}

// LastLife returns when a report or heartbeat last showed the host alive, or zero.
func (p *Readings) LastLife(host haven.HostID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastAlive[host]
}

// Record passes the ledger's GUID to a host's first device. If an operator has cleared a distrust since
// the last call, this agent's own distrust of the host's devices is dropped too.
func (p *Readings) Record(host haven.HostID, keys []string, trust ledger.PowerTrust) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if trust.Cleared > p.cleared[host] {
		for _, key := range keys {
			p.Trust[key].Clear()
		}
		p.cleared[host] = trust.Cleared
	}
	if len(keys) > 0 {
		p.Trust[keys[0]].Record(fencing.GUID(trust.GUID))
	}
}

// Learned returns what the ledger should record about a host's devices: the GUID of the first, and why any
// of them is distrusted.
func (p *Readings) Learned(keys []string) (guid fencing.GUID, distrust string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, key := range keys {
		if g, ok := p.Trust[key].Learned(); ok && i == 0 {
			guid = g
		}
		if why := p.Trust[key].Distrusted(); why != "" {
			distrust = why
		}
	}
	return guid, distrust
}

// Trusted reports whether an off from the device, starting with the reading first, can be a proof, and
// why.
func (p *Readings) Trusted(key string, first fencing.Reading, ledgerDistrust string) (bool, string) {
	if ledgerDistrust != "" {
		return false, ledgerDistrust
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.Trust[key]
	if t == nil {
		return false, "the device is not configured"
	}
	if p.completes[key] && p.shared[key] == "" {
		return true, "its off command must run to its end" // Its status cannot verify it.
	}
	return t.Judge(first.Start, first.GUID)
}

// Verifies reports whether an off from the device would be trusted now, assuming the GUID of its last
// reading.
func (p *Readings) Verifies(host haven.HostID, key, ledgerDistrust string, now time.Time) (bool, string) {
	next := fencing.Reading{Start: now}
	p.mu.Lock()
	for _, r := range p.readings[host] {
		if r.Device == key {
			next.GUID = r.GUID
		}
	}
	p.mu.Unlock()
	return p.Trusted(key, next, ledgerDistrust)
}

// AppendReadings appends a host's readings to out in the detector's format, oldest first.
func (p *Readings) AppendReadings(
	out []detector.PowerReading, host, by haven.HostID, since time.Time, ledger ledger.PowerTrust, at func(time.Time) time.Duration,
) []detector.PowerReading {
	p.mu.Lock()
	all := p.readings[host] // More are appended, and none is ever changed.
	p.mu.Unlock()
	firstOff := map[string]*fencing.Reading{}
	for i := range all {
		r := &all[i]
		if r.State != haven.PowerOff {
			delete(firstOff, r.Device)
		} else if _, ok := firstOff[r.Device]; !ok {
			firstOff[r.Device] = &r.Reading
		}
		if r.Finish.Before(since) {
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
		d.Trusted, d.Why = p.Trusted(r.Device, *first, ledger.Doubted())
		if d.Trusted && off && len(p.levelPeers[r.Device]) > 0 {
			d.Trusted, d.Why = p.withLevelPeers(all, *r, ledger.Doubted())
		}
		if d.Trusted && off {
			if err := p.crossCheck(host, r.Device); err != nil {
				d.Trusted, d.Why = false, err.Error()
			}
		}
		if ledger.GUID != "" && r.GUID != "" {
			d.GUID = haven.TriOf(string(r.GUID) == ledger.GUID)
		}
		out = append(out, d)
	}
	return out
}

// allDevices lists the devices of all hosts.
func (pw *Devices) allDevices() []Device {
	var all []Device
	for _, levels := range pw.Levels {
		all = append(all, slices.Concat(levels...)...)
	}
	return all
}

// DeviceKeys lists the devices of a host.
func (pw *Devices) DeviceKeys(host haven.HostID) []string { return pw.Readings.keys[host] }

// ReadPower reads the power state of a suspect's devices once each, in sessions of their own.
// A device that is slow to answer does not hold up the readings of the others.
func (pw *Devices) ReadPower(ctx context.Context, host haven.HostID) {
	for _, d := range slices.Concat(pw.Levels[host]...) {
		// The status of a device whose off must complete proves nothing, and that off may occupy it for minutes.
		if d.Completion > 0 || !pw.Readings.Begin(host, d.Key) {
			continue
		}
		pw.d.Tasks.Go(func() {
			defer pw.d.Wake()
			defer pw.Readings.End(host, d.Key)
			if err := pw.readOnce(ctx, host, d, pw.Readings.Gate.Read(d.Key, d.Driver)); err != nil {
				pw.d.Throttle.Warn(ctx, pw.d.Log, "power/"+d.Key, "power state could not be read", "host", host, "device", d.Name, "error", err)
			}
		})
	}
}

// readOnce reads one device and records the result or the failure.
func (pw *Devices) readOnce(ctx context.Context, host haven.HostID, d Device, driver fencing.Driver) error {
	limited, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	start := time.Now()
	pw.Readings.Contacts.ask(d.Key)
	r, err := driver.Power(limited)
	switch {
	case err == nil:
		pw.Readings.Add(host, d.Key, r)
	case ctx.Err() != nil || errors.Is(err, fencing.ErrOursIsAtIt): // Cancelled or preempted: not the device's fault.
	case d.Chassis && (errors.Is(err, fencing.ErrBusy) || errors.Is(err, fencing.ErrNoState)) && pw.Readings.staysPatient(host, d.Key, start):
		return fmt.Errorf("%w; %w", err, errBusyForNow)
	default:
		pw.Readings.Contacts.failed(d.Key, err)
		pw.Readings.NoteEvent(host, d.Key, fencing.Reading{State: haven.PowerUnknown, Start: start})
	}
	return err
}

// hostDevice is one fence device of one host.
type hostDevice struct {
	host haven.HostID
	key  string
}

// Begin marks a reading of a device as in progress. It returns false if one already is.
func (p *Readings) Begin(host haven.HostID, key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading[hostDevice{host, key}] {
		return false
	}
	p.reading[hostDevice{host, key}] = true
	return true
}

// End marks the reading as finished.
func (p *Readings) End(host haven.HostID, key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reading, hostDevice{host, key})
}

// RunTests tests every device periodically while this agent is a voter, so that a new master already knows
// which devices to trust.
func (pw *Devices) RunTests(ctx context.Context) {
	policy := fencing.DefaultTestPolicy()
	policy.Spread = 2 * time.Second
	for _, d := range pw.allDevices() {
		policy.Limit = max(policy.Limit, d.SessionLimit())
	}
	if pw.d.Config.Fencing.CheckInterval > 0 {
		policy.Every = pw.d.Config.Fencing.CheckInterval
	}
	t := &fencing.Tester{
		Policy: policy, Random: rand.Float64, Log: pw.d.Log, Again: pw.Reloaded,
		Devices: func() []fencing.Device {
			if !pw.d.Consensus.Election.Votes() {
				return nil
			}
			var all []fencing.Device
			for host, levels := range pw.Levels {
				for _, d := range slices.Concat(levels...) {
					all = append(all, fencing.Device{Host: host, Key: d.Key, Driver: pw.Readings.Gate.Read(d.Key, d.Driver)})
				}
			}
			return all
		},
		Report: func(r fencing.TestResult) { pw.Tested(ctx, r) },
	}
	if err := t.Run(ctx); err != nil && ctx.Err() == nil {
		pw.d.Log.Error("tests of fence devices ended", "error", err)
	}
}

// SaysOff reports whether the latest reading of any of a host's devices is off.
func (p *Readings) SaysOff(host haven.HostID) bool {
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

// Retest triggers an early test of all fence devices, because a password may have changed.
func (pw *Devices) Retest() {
	select {
	case pw.Reloaded <- struct{}{}:
	default:
	}
}
