package ipmi_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// readParts takes the steps of one reading.
func readParts(t *testing.T, d *ipmi.Driver) []haven.Part {
	t.Helper()
	for {
		parts, err := d.ReadParts(t.Context())
		if err == nil {
			return parts
		}
		if !errors.Is(err, fencing.ErrUnfinished) {
			t.Fatal(err)
		}
	}
}

func states(parts []haven.Part) string {
	var all []string
	for _, p := range parts {
		all = append(all, p.Name+"="+string(p.State))
	}
	return strings.Join(all, " ")
}

// sensorBMC returns a BMC in virtual time that answers after delay, and a driver as the agent builds it.
func sensorBMC(t *testing.T, delay time.Duration, chunk int, sensors ...ipmitest.Sensor) (*ipmitest.BMC, *ipmi.Driver) {
	t.Helper()
	w := newWires(t, 1, simnet.Link{})
	b := w.serve(t, func(c *ipmitest.Config) { c.Sensors, c.RecordChunk = sensors, chunk })
	b.SetFaults(func(f *ipmitest.Faults) { f.Delay = delay })
	d := w.driver(t, func(c *ipmi.Config) { c.KeepSession, c.Timeout = true, 10*time.Second })
	t.Cleanup(func() { _ = d.Close() })
	return b, d
}

func fans(n int) (all []ipmitest.Sensor) {
	for i := range n {
		all = append(all, ipmitest.Fan(fmt.Sprint("Fan ", i), 5000))
	}
	return all
}

func countOf(requests []string, name string) int {
	return len(slices.DeleteFunc(slices.Clone(requests), func(r string) bool { return r != name }))
}

func TestSensorsBecomeParts(t *testing.T) {
	const fan, processor, supply, memory, specific = 0x04, 0x07, 0x08, 0x0c, 0x6f
	with := func(s ipmitest.Sensor, change func(*ipmitest.Sensor)) ipmitest.Sensor { change(&s); return s }
	unavailable := func(s *ipmitest.Sensor) { s.Unavailable = true }
	cases := []struct {
		sensor ipmitest.Sensor
		want   string // empty if it is no part
	}{
		{ipmitest.Temperature("Inlet", 25), "temperature Inlet ok 25 °C"},
		{ipmitest.Temperature("Cold", 2), "temperature Cold ok 2 °C"},
		{ipmitest.Temperature("CPU", 85), "temperature CPU warning 85 °C, above the warning threshold"},
		{ipmitest.Temperature("CPU", 95), "temperature CPU (2) critical 95 °C, above the critical threshold"},
		{with(ipmitest.Temperature("GPU", 255), unavailable), "temperature GPU unknown "},
		{ipmitest.Fan("Fan\x1b[2J\n1\x00xx", 6000), "fan Fan [2J 1 ok 6000 RPM"},
		{ipmitest.Fan("Fan 2", 0), "fan Fan 2 critical 0 RPM, below the critical threshold"},
		{with(ipmitest.Fan("Fan 3", 0), func(s *ipmitest.Sensor) { s.Code = 0xcb }), "fan Fan 3 absent "},
		{with(ipmitest.Fan("Fan 4", 0), func(s *ipmitest.Sensor) { s.Code = 0xc0 }), "fan Fan 4 unknown "},
		{ipmitest.Discrete("Fan 5", fan, 0x0a, 1<<6), "fan Fan 5 warning degraded"},
		{ipmitest.Discrete("Fan 6", fan, 0x07, 1<<2), "fan Fan 6 critical critical"},
		{ipmitest.PowerSupply("PS1", ipmitest.SupplyPresent), "power_supply PS1 ok "},
		{ipmitest.PowerSupply("PS2", ipmitest.SupplyPresent|ipmitest.SupplyInputLost), "power_supply PS2 critical input lost"},
		{ipmitest.PowerSupply("PS3", 0), "power_supply PS3 absent "},
		{with(ipmitest.PowerSupply("PS4", ipmitest.SupplyPresent), unavailable), "power_supply PS4 absent "},
		{ipmitest.Discrete("CPU1", processor, specific, 1<<7|1<<10), "processor CPU1 ok "}, // throttled
		{ipmitest.Discrete("CPU2", processor, specific, 1<<7|1<<1), "processor CPU2 critical thermal trip"},
		{ipmitest.Discrete("DIMM1", memory, specific, 1<<6|1<<0), "memory DIMM1 ok "}, // one corrected error
		{ipmitest.Discrete("DIMM2", memory, specific, 1<<6|1<<5), "memory DIMM2 warning many corrected errors"},
		{ipmitest.Discrete("DIMM3", memory, specific, 1<<6|1<<10), "memory DIMM3 warning critical temperature"},
		{ipmitest.Discrete("PS Redundancy", supply, 0x0b, 1<<1), ""},
		{ipmitest.Discrete("Fan Presence", fan, 0x08, 1<<0), ""},
		{ipmitest.Discrete("Intrusion", 0x05, specific, 1<<0), ""},
		{ipmitest.Discrete("SEL", 0x10, specific, 1<<4), ""},
		{ipmitest.Discrete("BP Presence", 0x25, 0x07, 1<<2), ""},
		{with(ipmitest.Temperature("Bridged", 95), func(s *ipmitest.Sensor) { s.Owner = 0x2c }), ""},
	}
	for _, chunk := range []int{0, 16} {
		synctest.Test(t, func(t *testing.T) {
			var sensors []ipmitest.Sensor
			var got, want []string
			for _, c := range cases {
				if sensors = append(sensors, c.sensor); c.want != "" {
					want = append(want, c.want)
				}
			}
			_, d := sensorBMC(t, 0, chunk, sensors...)
			for _, p := range readParts(t, d) {
				got = append(got, fmt.Sprintf("%s %s %s %s", p.Kind, p.Name, p.State, p.Detail))
			}
			if !slices.Equal(got, want) {
				t.Errorf("in chunks of %d:\n%s\nwant\n%s", chunk, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

func TestNoPartsWithoutSensorsOrPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := sensorBMC(t, 0, 0)
		for _, sensors := range [][]ipmitest.Sensor{nil, {ipmitest.Discrete("Intrusion", 0x05, 0x6f, 1)}} {
			b.SetSensors(sensors...)
			if parts, err := d.ReadParts(t.Context()); !errors.Is(err, fencing.ErrNoSensors) {
				t.Errorf("without sensors: %v, %v", parts, err)
			}
		}
		b.SetSensors(fans(3)...)
		b.SetFaults(func(f *ipmitest.Faults) { f.Delay = 100 * time.Millisecond })
		readParts(t, d)
		time.AfterFunc(650*time.Millisecond, func() { b.SetPower(false) }) // after the login and the first sensor
		for range 2 {
			if parts, err := d.ReadParts(t.Context()); !errors.Is(err, fencing.ErrHostOff) {
				t.Errorf("of a host that is off: %v, %v", parts, err)
			}
		}
	})
}

func TestSensorRecordsAreReadOnceUntilTheyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := sensorBMC(t, 0, 0, fans(100)...) // more than a session has sequence numbers
		for _, tt := range []struct {
			pause                   time.Duration
			sensors, records, parts int
		}{{0, 100, 100, 100}, {time.Hour, 100, 0, 100}, {time.Minute, 101, 0, 100}, {time.Hour, 101, 101, 101}} {
			time.Sleep(tt.pause)
			b.SetSensors(fans(tt.sensors)...)
			parts, requests := readParts(t, d), b.TakeRequests()
			if len(parts) != tt.parts || countOf(requests, "Get SDR") != tt.records || countOf(requests, "Close Session") != 1 {
				t.Errorf("%+v: %d parts after %q", tt, len(parts), slices.Compact(requests))
			}
		}
	})
}

func TestDownloadSurvivesAnotherProgramsReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := sensorBMC(t, 200*time.Millisecond, 16, fans(4)...)
		parts, err := d.ReadParts(t.Context())
		for ; errors.Is(err, fencing.ErrUnfinished); parts, err = d.ReadParts(t.Context()) {
			b.Repository.CancelReservation()
		}
		if len(parts) != 4 || b.Logins() != 1 {
			t.Errorf("%v, %v after %d logins", parts, err, b.Logins())
		}
	})
}

// A power reading or a power-off that interrupts the sensors of a slow BMC sends one request, in the held session.
// The reading of the sensors then goes on where it was.
func TestFencingInterruptsTheSensorsOfASlowBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sensors = 70
		b, d := sensorBMC(t, 2*time.Second, 0, fans(sensors)...)
		wantPower(t, d, haven.PowerOn)
		d.Hold(time.Hour)
		readParts(t, d)
		gate, logins, answered := fencing.NewGate(), b.Logins(), 0
		interrupt := func(want string, call func(context.Context) error) {
			step := make(chan error)
			go func() { _, err := gate.ReadParts(t.Context(), "bmc", d); step <- err }()
			time.Sleep(time.Second)
			b.TakeRequests()
			err := call(t.Context())
			if got := b.TakeRequests(); err != nil || !slices.Equal(got, []string{want}) {
				t.Errorf("requests are %q, %v, want only %s", got, err, want)
			}
			if err := <-step; !errors.Is(err, fencing.ErrOursIsAtIt) {
				t.Errorf("the step ended with %v", err)
			}
		}
		b.TakeRequests()
		for steps := 1; ; steps++ {
			parts, err := gate.ReadParts(t.Context(), "bmc", d)
			if answered += len(b.TakeRequests()); answered != steps {
				t.Fatalf("%d requests in %d steps", answered, steps)
			}
			if !errors.Is(err, fencing.ErrUnfinished) {
				if len(parts) != sensors || steps != sensors+2 {
					t.Errorf("%d parts after %d steps, %v", len(parts), steps, err)
				}
				break
			}
			if steps%10 == 0 {
				interrupt("Get Chassis Status", func(ctx context.Context) error { _, err := gate.Read("bmc", d).Power(ctx); return err })
			}
		}
		interrupt("Chassis Control", func(ctx context.Context) error { return gate.Fence("bmc", d).Set(ctx, haven.ActionOff, nil) })
		if b.Logins() != logins {
			t.Errorf("%d more logins", b.Logins()-logins)
		}
	})
}

func TestUnansweredSensorCostsNoSessionAndHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := sensorBMC(t, 2*time.Second, 0, fans(2)...)
		wantPower(t, d, haven.PowerOn)
		d.Hold(time.Hour)
		readParts(t, d)
		logins := b.Logins()
		for i, want := range []error{fencing.ErrUnfinished, fencing.ErrUnfinished, fencing.ErrUnreachable} {
			b.SetFaults(func(f *ipmitest.Faults) { f.Lose = min(i, 1) })
			if _, err := d.ReadParts(t.Context()); !errors.Is(err, want) {
				t.Fatalf("step %d: %v, want %v", i, err, want)
			}
		}
		wantPower(t, d, haven.PowerOn)
		if got := states(readParts(t, d)); got != "Fan 0=unknown Fan 1=ok" || b.Logins() != logins {
			t.Errorf("%s after %d more logins", got, b.Logins()-logins)
		}
	})
}
