package power

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// sensorDriver needs stepsNeeded steps of stepLength for a reading, which ends with err.
type sensorDriver struct {
	slowDriver
	stepsNeeded int32
	stepLength  time.Duration
	err         error
	steps       atomic.Int32
}

func (d *sensorDriver) ReadParts(ctx context.Context) ([]haven.Part, error) {
	last := d.steps.Add(1)%max(1, d.stepsNeeded) == 0
	switch {
	case !sleep.For(ctx, d.stepLength):
		return nil, ctx.Err()
	case !last:
		return nil, fencing.ErrUnfinished
	case d.err != nil:
		return nil, d.err
	}
	return []haven.Part{{Kind: haven.PartFan, Name: "Fan 1", State: haven.PartOK}}, nil
}

// sensorSite is a master whose hosts report, and whose devices have passed a test.
type sensorSite struct {
	*Devices
	notices  *recorder
	silent   sync.Map // hosts that do not report
	suspects sync.Map
}

func newSensorSite(devices map[haven.HostID]Device) *sensorSite {
	fences := map[haven.HostID][][]Device{}
	for host, dev := range devices {
		fences[host] = [][]Device{{dev}}
	}
	s := &sensorSite{}
	s.Devices, s.notices = newDevices(fences)
	detection := &s.d.Config.Current().Detection
	detection.ReportInterval, detection.SuspectAfter = 500*time.Millisecond, time.Second
	s.d.Suspects = func(host haven.HostID) bool { _, is := s.suspects.Load(host); return is }
	s.d.Reliable = func() bool { return true }
	for _, dev := range devices {
		s.Readings.Contacts.recordAnswer(dev.Key, fencing.Reading{State: haven.PowerOn, Finish: time.Now()})
	}
	return s
}

// run reads the sensors until the test ends.
func (s *sensorSite) run(t *testing.T) {
	report := func() {
		for host := range s.current().hosts {
			if _, silent := s.silent.Load(host); !silent {
				s.d.Evidence.AddReport(&peer.Report{Host: host}, time.Now())
			}
		}
	}
	report()
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { s.RunSensors(t.Context()) })
	wg.Go(func() {
		for sleep.For(t.Context(), 500*time.Millisecond) {
			report()
		}
	})
}

func TestPaceOfSensorReadings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cases := map[haven.HostID]struct {
			driver *sensorDriver
			steps  int32 // in 590 s
			known  bool
		}{
			"quick":       {&sensorDriver{stepLength: 100 * time.Millisecond}, 30, true},
			"slow":        {&sensorDriver{stepsNeeded: 25, stepLength: 2 * time.Second}, 150, true},
			"no-sensors":  {&sensorDriver{err: fencing.ErrNoSensors}, 2, false},
			"refused":     {&sensorDriver{err: fencing.ErrAuth}, 1, false},
			"unreachable": {&sensorDriver{err: fencing.ErrUnreachable}, 30, false},
			"failed-test": {&sensorDriver{}, 0, false},
			"kvm-01":      {&sensorDriver{}, 0, false}, // this agent's own host, and no delegate is known
		}
		devices := map[haven.HostID]Device{}
		for host, c := range cases {
			devices[host] = Device{Key: string(host), Driver: c.driver}
		}
		s := newSensorSite(devices)
		s.Readings.Contacts.recordFailure("failed-test", fencing.ErrAuth)
		s.Relays.recordAttempt("kvm-01", "", false)
		s.run(t)
		time.Sleep(590 * time.Second)
		for host, c := range cases {
			if _, known := s.BMCParts(host); known != c.known || c.driver.steps.Load() != c.steps {
				t.Errorf("%s: known: %t after %d steps, want %t after %d", host, known, c.driver.steps.Load(), c.known, c.steps)
			}
		}
		// A failed reading of sensors leaves no trace.
		_, tested := s.tests.Get("unreachable")
		contact, route := s.Readings.Contacts.get("unreachable"), s.Relays.route("unreachable")
		if tested || contact.err != nil || contact.overdue() || route.relayed || len(s.Readings.readings)+len(s.notices.events) > 0 {
			t.Errorf("tested: %t, contact %+v, route %+v, notices %v", tested, contact, route, s.notices.events)
		}
	})
}

func TestSensorsRestWhileFencingMayNeedTheBMC(t *testing.T) {
	for name, begin := range map[string]func(*sensorSite) (end func()){
		"a report is overdue": func(s *sensorSite) func() {
			s.silent.Store(haven.HostID("a"), true)
			return s.silent.Clear
		},
		"the power is being switched": func(s *sensorSite) func() {
			leave, _ := s.Readings.Acquire("a")
			return leave
		},
		"another host of the chassis is suspected": func(s *sensorSite) func() {
			s.suspects.Store(haven.HostID("b"), true)
			return s.suspects.Clear
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &sensorDriver{stepsNeeded: 5, stepLength: 2 * time.Second}
				s := newSensorSite(map[haven.HostID]Device{
					"a": {Key: "10.0.0.1:443/redfish/v1/Systems/1", Driver: d},
					"b": {Key: "10.0.0.1:443/redfish/v1/Systems/2", Driver: &sensorDriver{}},
				})
				s.run(t)
				time.Sleep(23100 * time.Millisecond)
				end, before := begin(s), d.steps.Load()
				time.Sleep(sensorMaxAge)
				if _, known := s.BMCParts("a"); known || d.steps.Load() != before || before != 7 {
					t.Errorf("%d steps, and then %d more; the old reading is known: %t", before, d.steps.Load()-before, known)
				}
				end()
				time.Sleep(10 * time.Second)
				if _, known := s.BMCParts("a"); !known {
					t.Error("the reading did not go on")
				}
			})
		})
	}
}

func TestFirstSensorReadingsOfManyHostsAreSpread(t *testing.T) {
	devices := map[haven.HostID]Device{}
	for i := range 250 {
		devices[haven.HostID(fmt.Sprint("h", i))] = Device{Key: fmt.Sprint("bmc", i), Driver: &sensorDriver{}}
	}
	now, perSecond := time.Now(), map[time.Duration]int{}
	for _, sources := range newSensorSite(devices).sensorSources(now) {
		perSecond[sources[0].due.Sub(now)/time.Second]++
	}
	for second := range sensorInterval / time.Second {
		if n := perSecond[second]; n < 12 || n > 13 {
			t.Errorf("%d readings begin in second %d", n, second)
		}
	}
}

func TestDelegateInterruptsSensorsForAPowerReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &sensorDriver{stepLength: 5 * time.Second}
		s := newSensorSite(map[haven.HostID]Device{"a": {Key: "ka", Driver: d}})
		ask := func(parts bool) peer.PowerAnswer {
			answer, err := s.ServePower(t.Context(), "master", peer.PowerRequest{Host: "a", Device: "ka", Parts: parts, Limit: client.MillisOf(time.Minute)})
			if err = errors.Join(err, fencing.Failure(answer.Failed).Err()); err != nil {
				t.Error(err)
			}
			return answer
		}
		step := make(chan peer.PowerAnswer)
		go func() { step <- ask(true) }()
		synctest.Wait()
		if power, sensors := ask(false), <-step; power.State != haven.PowerOff || !sensors.Unfinished {
			t.Errorf("power: %+v, sensors: %+v", power, sensors)
		}
		if answer := ask(true); len(answer.Parts) != 1 || answer.State != "" {
			t.Errorf("the next step: %+v", answer)
		}
		s.suspects.Store(haven.HostID("a"), true)
		if answer := ask(true); !answer.Unfinished || d.steps.Load() != 2 {
			t.Errorf("for a suspect: %+v after %d steps", answer, d.steps.Load())
		}
	})
}
