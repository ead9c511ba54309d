package fencing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// TestPolicy sets the pace of the background tests.
type TestPolicy struct {
	// Every is the time between two tests of one device: at least 10 s, because BMCs are fragile, and 60 s
	// by default.
	Every time.Duration
	// AfterRefusal is the time after a refusal of the credentials, so that a
	// wrong password does not lock the account. By default 15 min.
	AfterRefusal time.Duration
	// Spread is the time over which the first tests are spread. By default 10 s.
	Spread time.Duration
	// Limit bounds one test, by default 10 s.
	Limit time.Duration
	// Concurrency is how many devices are tested at once, by default 4.
	Concurrency int
}

// DefaultTestPolicy returns the defaults.
func DefaultTestPolicy() TestPolicy {
	return TestPolicy{Every: time.Minute, AfterRefusal: 15 * time.Minute, Spread: 10 * time.Second, Limit: 10 * time.Second, Concurrency: 4}
}

// Validate checks the values.
func (p TestPolicy) Validate() error {
	switch {
	case p.Every < 10*time.Second:
		return errors.New("test interval: want at least 10s")
	case p.AfterRefusal < p.Every:
		return errors.New("test interval after a refusal: want at least the normal one")
	case p.Spread < 0 || p.Limit <= 0 || p.Concurrency < 1:
		return errors.New("test spread, limit and concurrency must be positive")
	}
	return nil
}

// TestPlan is the schedule of device tests, without I/O. Each interval has up to 10 % of jitter, so that
// devices and agents do not synchronise.
type TestPlan struct {
	policy TestPolicy
	random func() float64
	due    map[string]time.Time
	busy   map[string]bool
}

// NewTestPlan makes an empty plan. The function gives numbers in [0, 1).
func NewTestPlan(p TestPolicy, random func() float64) *TestPlan {
	return &TestPlan{policy: p, random: random, due: map[string]time.Time{}, busy: map[string]bool{}}
}

// Set replaces the list of devices. Known ones keep their due time.
func (p *TestPlan) Set(now time.Time, keys []string) {
	for k := range p.due {
		if !slices.Contains(keys, k) {
			delete(p.due, k)
		}
	}
	for _, k := range keys {
		if _, known := p.due[k]; !known {
			p.due[k] = now.Add(time.Duration(p.random() * float64(p.policy.Spread)))
		}
	}
}

// Take returns the devices to test now, the longest overdue first, within the
// bound on concurrency, and marks them as under test.
func (p *TestPlan) Take(now time.Time) []string {
	var keys []string
	for k, t := range p.due {
		if !p.busy[k] && !t.After(now) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b string) int {
		if c := p.due[a].Compare(p.due[b]); c != 0 {
			return c
		}
		if a < b {
			return -1
		}
		return 1
	})
	keys = keys[:min(len(keys), max(0, p.policy.Concurrency-len(p.busy)))]
	for _, k := range keys {
		p.busy[k] = true
	}
	return keys
}

// Done records the end of a test, and schedules the next.
func (p *TestPlan) Done(now time.Time, key string, err error) {
	delete(p.busy, key)
	if _, known := p.due[key]; !known {
		return
	}
	wait := p.policy.Every
	if errors.Is(err, ErrAuth) {
		wait = p.policy.AfterRefusal
	}
	p.due[key] = now.Add(time.Duration(float64(wait) * (0.9 + 0.2*p.random())))
}

// Again schedules an early test of the devices that rejected their credentials, which
// may have changed. Other devices keep their schedule.
func (p *TestPlan) Again(now time.Time) {
	for k, t := range p.due {
		if !p.busy[k] && t.Sub(now) > p.policy.Every+p.policy.Every/10 {
			p.due[k] = now.Add(time.Duration(p.random() * float64(p.policy.Spread)))
		}
	}
}

// Next returns when the next test is due, or false when that depends on one
// that is under way, or nothing is to be tested.
func (p *TestPlan) Next() (time.Time, bool) {
	var next time.Time
	if len(p.busy) >= p.policy.Concurrency {
		return next, false
	}
	for k, t := range p.due {
		if !p.busy[k] && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	return next, !next.IsZero()
}

// Device is one configured device.
type Device struct {
	Host   haven.HostID
	Key    string // names the device; unique
	Driver Driver // from Gate.Read
}

// TestResult is the result of one device test.
type TestResult struct {
	Host    haven.HostID
	Key     string
	Reading Reading
	Err     error // of the reading
	// Weak is why the device would not switch power although it can be read, such as a missing
	// privilege. Examined is set if this test checked for such a problem; see Examiner.
	Weak     error
	Examined bool
}

// Examiner is a driver whose device also answers read-only accounts, so that a successful reading does not
// show that power can be switched.
type Examiner interface {
	// Examine checks whether the account may switch power, without switching it. It returns ErrPrivilege
	// or ErrUnfit if not, and nil also if the device does not report that. Any other error is
	// inconclusive.
	Examine(ctx context.Context) error
}

// TestDevice reads a device's power state. If examine is set and the driver is an Examiner, it also checks
// the account's privileges.
func TestDevice(ctx context.Context, d Device, examine bool) TestResult {
	r := TestResult{Host: d.Host, Key: d.Key}
	if r.Reading, r.Err = d.Driver.Power(ctx); r.Err != nil {
		r.Reading.State = haven.PowerUnknown
		return r
	}
	if e, ok := d.Driver.(Examiner); ok && examine {
		err := e.Examine(ctx)
		if errors.Is(err, ErrPrivilege) || errors.Is(err, ErrUnfit) {
			r.Weak = err
		}
		r.Examined = err == nil || r.Weak != nil
	}
	return r
}

// Tester periodically reads the power state and GUID of every device. It never sends a power command.
type Tester struct {
	Policy TestPolicy
	// Devices is asked for the configured devices before each round.
	Devices func() []Device
	// Report takes each result. It is called from several goroutines and must
	// not block.
	Report func(TestResult)
	// Again gets a value when credentials may have changed; see TestPlan.Again. Nil
	// for never.
	Again <-chan struct{}
	// Random gives numbers in [0, 1).
	Random func() float64
	Log    *slog.Logger
}

// relistEvery is the longest time between two readings of the device list.
const relistEvery = 5 * time.Second

// Run tests until the context ends, and returns when all its tests have ended.
func (t *Tester) Run(ctx context.Context) error {
	if err := t.Policy.Validate(); err != nil {
		return err
	}
	type done struct {
		key string
		err error
	}
	plan := NewTestPlan(t.Policy, t.Random)
	ended := make(chan done, t.Policy.Concurrency) // never more under way
	exams := map[string]*exam{}
	var devices map[string]Device
	var listed time.Time
	var wg sync.WaitGroup
	defer wg.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case d := <-ended:
			plan.Done(time.Now(), d.key, d.err)
		case <-t.Again:
			plan.Again(time.Now())
		case <-timer.C:
		}
		now := time.Now()
		if now.Sub(listed) >= time.Second { // Limit the rate: with a thousand devices, tests finish constantly.
			devices, listed = t.list(now, plan), now
		}
		for _, k := range plan.Take(now) {
			if exams[k] == nil {
				exams[k] = new(exam) // by key: as many as there ever were devices
			}
			device, latest := devices[k], exams[k] // The maps themselves are this goroutine's.
			wg.Go(func() { ended <- done{k, t.test(ctx, device, latest)} })
		}
		wake := relistEvery
		if next, ok := plan.Next(); ok {
			wake = min(wake, max(0, next.Sub(now)))
		}
		timer.Reset(wake)
	}
}

// list updates the plan's devices, and returns them by key.
func (t *Tester) list(now time.Time, plan *TestPlan) map[string]Device {
	devices := map[string]Device{}
	var keys []string
	for _, d := range t.Devices() {
		if _, twice := devices[d.Key]; !twice {
			keys = append(keys, d.Key)
		}
		devices[d.Key] = d
	}
	plan.Set(now, keys)
	return devices
}

// exam is the latest examination of a device. One test of a device runs at a time.
type exam struct {
	at           time.Time
	cannotSwitch error
}

func (t *Tester) test(ctx context.Context, d Device, last *exam) error {
	limited, cancel := context.WithTimeout(ctx, t.Policy.Limit)
	defer cancel()
	// Privileges rarely change, and checking them takes extra requests.
	due := last.at.IsZero() || time.Since(last.at) >= t.Policy.AfterRefusal || last.cannotSwitch != nil
	r := TestDevice(limited, d, due)
	if ctx.Err() != nil {
		return r.Err // A cancelled test is not a fault of the device.
	}
	if errors.Is(r.Err, ErrOursIsAtIt) {
		return r.Err // Nor is a test that gave way to fencing.
	}
	switch {
	case r.Err != nil:
		t.Log.DebugContext(ctx, "fence device test failed", "host", d.Host, "device", d.Key, "error", r.Err)
	case r.Examined:
		last.at, last.cannotSwitch = time.Now(), r.Weak
	default:
		r.Weak = last.cannotSwitch
	}
	t.Report(r)
	return r.Err
}
