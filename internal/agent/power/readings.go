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

// Readings keeps what is known of all hosts' BMCs.
type Readings struct {
	Gate     *fencing.Gate
	Contacts Contacts

	mu        sync.Mutex
	Trust     map[string]*fencing.Trust // by device key
	readings  map[haven.HostID][]Reading
	session   uint64
	reading   map[hostDevice]bool   // a reading for suspicion is under way
	boots     map[haven.HostID]boot // that readings are about
	cleared   map[haven.HostID]uint64
	lived     map[haven.HostID]time.Time        // its last sign of life that was told
	mates     map[string][]string               // the other devices of a device's level, by key
	busy      map[haven.HostID]bool             // something is being done to its power
	storage   map[string]bool                   // devices whose status is no evidence about power, by key
	completes map[string]bool                   // devices whose off must complete, by key
	shared    map[string]string                 // why a device is configured for two hosts, by key
	levels    map[haven.HostID][][]Device       // never changed after the beginning
	tracks    map[haven.HostID]map[string]track // by key, for the present boot
	keys      map[haven.HostID][]string         // the devices of each host; never changed after the beginning
}

// boot is a host's present boot and since when this agent has known of it; the
// zero time for the first one. Unread says that nothing was asked of its BMC
// since.
type boot struct {
	id     haven.BootID
	since  time.Time
	unread bool
}

type Reading struct {
	fencing.Reading
	Device  string
	Session uint64
}

// MaxReadings bounds the readings kept for one host: ten seconds' worth at the
// shortest gap, for two devices.
const MaxReadings = 64

func NewReadings(fences map[haven.HostID][][]Device) *Readings {
	p := &Readings{
		Gate: fencing.NewGate(), Trust: map[string]*fencing.Trust{},
		readings: map[haven.HostID][]Reading{}, reading: map[hostDevice]bool{},
		boots: map[haven.HostID]boot{}, cleared: map[haven.HostID]uint64{}, lived: map[haven.HostID]time.Time{}, mates: levelMates(fences),
		busy: map[haven.HostID]bool{}, storage: map[string]bool{}, keys: map[haven.HostID][]string{},
		levels: fences, completes: map[string]bool{}, tracks: map[haven.HostID]map[string]track{},
	}
	var stations []fencing.Station
	for host, ladder := range fences {
		for _, d := range slices.Concat(ladder...) {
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

// Booted drops what was read before a new boot registered. It was about the old
// one: an off proves nothing about the new boot, and its life is no sign that
// the BMC lied.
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

// Unread says, once for each new boot, that the host's power is to be read: the
// next background reading may be a minute away, and a BMC that said on while
// the host lives is one to trust.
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
		return // see booted
	}
	if p.storage[key] {
		// Its on shows that it is the host's; its off is no proof that the host is off,
		// and no lie about one that lives on.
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
	// One power supply of two that is off, while the host lives, is no lie.
	if t := p.Trust[key]; t != nil && (r.State != haven.PowerOff || p.MaybeOffTogether(p.readings[host], own)) {
		t.Read(r)
	}
}

// Alive tells all devices of a host that it showed life. Signs come on several
// paths; an older one than was told already is no news.
func (p *Readings) Alive(host haven.HostID, keys []string, boot haven.BootID, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(keys) == 0 || !at.After(p.lived[host]) {
		return
	}
	p.lived[host] = at
	for _, key := range keys {
		p.Trust[key].Alive(boot, at)
	}
}

// LastLife is when a host's own report or beat showed life last; zero for never.
func (p *Readings) LastLife(host haven.HostID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lived[host]
}

// Record tells a host's first device what the ledger knows of it. When an
// operator cleared a distrust since the last time, what this agent holds against
// the host's devices is dropped.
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

// Learned returns what is worth recording about a host's BMC: the GUID of its
// first device, and why any of its devices is distrusted.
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

// Trusted says whether an off of the device, first read then, may be a proof.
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
		return true, "its off command must run to its end" // Its status cannot vouch for it.
	}
	return t.Judge(first.Start, first.GUID)
}

// Verifies says whether an off that a device of the host said now, as the board
// that it was last, would be trusted.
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

// AppendReadings renders the readings of one host, oldest first.
func (p *Readings) AppendReadings(out []detector.PowerReading, host, by haven.HostID, since time.Time, ledger ledger.PowerTrust, at func(time.Time) time.Duration) []detector.PowerReading {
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
		if d.Trusted && off && len(p.mates[r.Device]) > 0 {
			d.Trusted, d.Why = p.withMates(all, *r, ledger.Doubted())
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
	for _, ladder := range pw.Levels {
		all = append(all, slices.Concat(ladder...)...)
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

// readOnce reads one device and records the result, also that it gave none.
func (pw *Devices) readOnce(ctx context.Context, host haven.HostID, d Device, driver fencing.Driver) error {
	limited, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	start := time.Now()
	pw.Readings.Contacts.ask(d.Key)
	r, err := driver.Power(limited)
	switch {
	case err == nil:
		pw.Readings.Add(host, d.Key, r)
	case ctx.Err() != nil || errors.Is(err, fencing.ErrOursIsAtIt): // It was not really asked.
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

func (p *Readings) Begin(host haven.HostID, key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading[hostDevice{host, key}] {
		return false
	}
	p.reading[hostDevice{host, key}] = true
	return true
}

func (p *Readings) End(host haven.HostID, key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.reading, hostDevice{host, key})
}

// RunTests looks at every device now and then while this agent votes, so
// that a new master knows already whom to trust.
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
			for host, ladder := range pw.Levels {
				for _, d := range slices.Concat(ladder...) {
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

// SaysOff says whether the latest reading of any device of a host is off.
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

// Retest has all fence devices tested again soon, because a password may have changed.
func (pw *Devices) Retest() {
	select {
	case pw.Reloaded <- struct{}{}:
	default:
	}
}
