package redfish_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/redfish"
	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
)

// readParts takes the steps of one reading, and describes its parts.
func readParts(t *testing.T, d *redfish.Driver) (lines []string) {
	t.Helper()
	parts, err := d.ReadParts(t.Context())
	for errors.Is(err, fencing.ErrUnfinished) {
		parts, err = d.ReadParts(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range parts {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", p.Kind, p.Name, p.State, p.Detail)))
	}
	return lines
}

func wantParts(t *testing.T, d *redfish.Driver, want ...string) {
	t.Helper()
	if got := readParts(t, d); !slices.Equal(got, want) {
		t.Errorf("parts are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// sensorBMC returns a BMC in virtual time with one session, and a driver as the agent builds it.
func sensorBMC(t *testing.T, change func(*redfishtest.Config)) (*redfishtest.Service, *redfish.Driver) {
	t.Helper()
	b, pipe := pipeBMC(t, func(c *redfishtest.Config) {
		c.Plain, c.SessionsMax = true, 1
		change(c)
	})
	d := driver(t, b, func(c *redfish.Config) { c.Net, c.KeepSession = pipe, true })
	t.Cleanup(func() {
		_ = d.Close()
		inspect(t, b)
	})
	return b, d
}

func someSensors() redfishtest.Sensors {
	return redfishtest.Sensors{
		PowerSupplies: []redfishtest.Sensor{{Name: "PSU 1", Health: "OK"}, {Name: "PSU 2"}},
		Fans:          []redfishtest.Sensor{{Name: "Fan 1", Health: "Critical"}},
		Temperatures:  []redfishtest.Sensor{{Name: "CPU", Health: "Warning", Reading: 85}},
	}
}

// tree holds resources by their path below the Redfish root. In a body, <PATH> is a link. A body of "503" is that status.
type tree struct {
	mu        sync.Mutex
	resources map[string]string
}

func (r *tree) set(path, body string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resources[path] = body
}

func (r *tree) serve(c *redfishtest.Config) {
	c.Resource = func(uri string) (int, []byte) {
		r.mu.Lock()
		defer r.mu.Unlock()
		switch body := r.resources[strings.TrimPrefix(uri, "/redfish/v1/")]; body {
		case "":
			return 0, nil
		case "503":
			return http.StatusServiceUnavailable, nil
		default:
			return http.StatusOK, []byte(strings.NewReplacer("<", `{"@odata.id":"/redfish/v1/`, ">", `"}`).Replace(body))
		}
	}
}

const (
	good     = `"Status":{"State":"Enabled","Health":"OK"}`
	bad      = `"Status":{"State":"Enabled","Health":"Critical"}`
	onSystem = `"@odata.type":"#ComputerSystem.v1_0_0.ComputerSystem","PowerState":"On","Links":{"Chassis":[<Chassis/1>]}`
)

func TestBothFormsGiveTheSameParts(t *testing.T) {
	for _, newer := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, d := sensorBMC(t, func(c *redfishtest.Config) { c.Sensors, c.Subsystems = someSensors, newer })
			wantParts(t, d, "power_supply PSU 1 ok", "power_supply PSU 2 absent",
				"fan Fan 1 critical 0 RPM, health Critical", "temperature CPU warning 85 °C, health Warning")
		})
	}
}

func TestNoPartsWithoutSensorsOrPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := sensorBMC(t, func(*redfishtest.Config) {})
		if parts, err := d.ReadParts(t.Context()); !errors.Is(err, fencing.ErrNoSensors) {
			t.Errorf("without sensors: %v, %v", parts, err)
		}
		var b *redfishtest.Service
		b, d = sensorBMC(t, func(c *redfishtest.Config) {
			c.Sensors = someSensors
			c.Resource = func(uri string) (int, []byte) {
				if strings.HasSuffix(uri, "/Thermal") {
					b.SetPower(false)
				}
				return 0, nil
			}
		})
		for range 2 { // It goes off during the first reading.
			if parts, err := d.ReadParts(t.Context()); !errors.Is(err, fencing.ErrHostOff) {
				t.Errorf("of a host that is off: %v, %v", parts, err)
			}
		}
	})
}

func TestTrapsOfTheOlderFormAreNoFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tree{resources: map[string]string{
			"Systems/1": `{` + onSystem + `,` + bad + `}`, // an opened case, or an old entry in the log
			"Chassis/1": `{` + bad + `,"Power":<Chassis/1/Power>,"Thermal":<Chassis/1/Thermal>,"PowerSubsystem":<Chassis/1/PS>}`,
			"Chassis/1/Power": `{"Voltages":[{"Name":"BP Presence",` + bad + `}],"PowerSupplies":[{"Name":"Supply",` + good + `},{"Name":"Supply"},
				{"Name":"Supply","Status":{"State":null,"Health":null}},{"Name":7,"MemberId":"3","Status":{"Health":"OK","HealthRollup":"Critical"}}]}`,
			"Chassis/1/Thermal": `{"Fans":[{"FanName":"Fan\u001b\u202e1","Reading":"n/a",` + good + `}],"Temperatures":[
				{"Name":"Empty","ReadingCelsius":0,"Status":{"State":"Absent"}},
				{"Name":"Unplugged","ReadingCelsius":null,` + bad + `},
				{"Name":"Cold","ReadingCelsius":2,"LowerThresholdCritical":3,` + bad + `}]}`,
			"Chassis/1/PS":       `{"PowerSupplies":<Chassis/1/PS/All>}`,
			"Chassis/1/PS/All":   `{"Members":[<Chassis/1/PS/All/1>]}`,
			"Chassis/1/PS/All/1": `{"Name":"Another name",` + good + `}`,
		}}
		_, d := sensorBMC(t, r.serve)
		cooling := []string{"fan Fan 1 ok", "temperature Empty unknown 0 °C", "temperature Unplugged unknown", "temperature Cold ok 2 °C"}
		supplies := func(state string) []string {
			return append([]string{"power_supply Supply " + state, "power_supply Supply (2) unknown", "power_supply Supply (3) unknown", "power_supply 3 " + state}, cooling...)
		}
		wantParts(t, d, supplies("ok")...)
		for _, failure := range []string{"503", `{"PowerSupp`, ""} { // The supplies neither vanish nor change their names.
			r.set("Chassis/1/Power", failure)
			wantParts(t, d, supplies("unknown")...)
		}
		r.set("Chassis/1/Power", `{"PowerControl":[]}`)
		wantParts(t, d, append([]string{"power_supply Another name ok"}, cooling...)...)
	})
}

func TestSensorsAreFoundInAllOwnChassis(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tree{resources: map[string]string{
			"Chassis":       `{"Members":[<Chassis/1>,<Chassis/Board>,<Chassis/Other>]}`,
			"Chassis/Board": `{"Links":{"ComputerSystems":[<Systems/1/>]},"Sensors":<S>}`,
			"Chassis/Other": `{"Links":{"ComputerSystems":[<Systems/2>]},"Sensors":<O>}`,
			"O":             `{"Members":[<O/1>]}`,
			"O/1":           `{"Name":"Other","ReadingType":"Temperature","Reading":99,` + bad + `}`,
			"S":             `{"Members":[<S/1>,<S/2>,{"@odata.id":"/etc/passwd"}],"Members@odata.nextLink":"/redfish/v1/S?$skip=3"}`,
			"S?$skip=3":     `{"Members":[<S/3>],"Members@odata.nextLink":"/redfish/v1/S"}`,
			"S/1":           `{"Name":"Fan","ReadingType":"Rotational","ReadingUnits":"RPM","Reading":7000,` + good + `}`,
			"S/2":           `{"Name":"Leak","ReadingType":"Voltage","Reading":1,` + bad + `}`,
			"S/3":           `{"Name":"CPU","ReadingType":"Temperature","Reading":40.4,` + good + `}`,
		}}
		b, d := sensorBMC(t, r.serve)
		wantParts(t, d, "fan Fan ok 7000 RPM", "temperature CPU ok 40 °C")
		first := len(b.Requests())
		time.Sleep(time.Minute)
		readParts(t, d)
		if got := strings.Join(gets(b, first), " "); got != "Systems/1 S/1 S/3 Systems/1" {
			t.Errorf("the second reading fetched %s", got)
		}
	})
}

// gets returns the paths of the BMC's GET requests, from the request with the given index.
func gets(b *redfishtest.Service, from int) (paths []string) {
	for _, request := range b.Requests()[from:] {
		if path, ok := strings.CutPrefix(request, "GET /redfish/v1/"); ok {
			paths = append(paths, path)
		}
	}
	return paths
}

func TestModulesAreFetchedWhenTheyMayHaveChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const system = `{` + onSystem + `,"Memory":<M>,"Processors":<P>,"MemorySummary":{%s}}`
		r := &tree{resources: map[string]string{
			"Systems/1": fmt.Sprintf(system, good),
			"M":         `{"Members":[<M/1>]}`,
			"M/1":       `{"Name":"Memory","DeviceLocator":"A1",` + good + `}`,
			"P":         `{"Members":[<P/1>,<P/2>]}`,
			"P/1":       `{"Name":"Processor","Socket":"CPU1","ProcessorType":"CPU",` + good + `}`,
			"P/2":       `{"Name":"GPU","ProcessorType":"GPU",` + bad + `}`,
		}}
		b, d := sensorBMC(t, r.serve)
		readParts(t, d)
		for _, tt := range []struct {
			pause                  time.Duration
			summary, module, state string
			fetched                string
		}{
			{time.Minute, good, good, "ok", ""},
			{time.Minute, bad, bad, "critical health Critical", "M/1 P/1 "},
			{time.Minute, bad, good, "ok", "M/1 "},
			{10 * time.Minute, bad, bad, "critical health Critical", "Chassis M/1 P/1 P/2 "},
		} {
			time.Sleep(tt.pause)
			r.set("Systems/1", fmt.Sprintf(system, tt.summary))
			r.set("M/1", `{"DeviceLocator":"A1",`+tt.module+`}`)
			before := len(b.Requests())
			wantParts(t, d, "memory A1 "+tt.state, "processor CPU1 ok")
			if got := strings.Join(gets(b, before), " "); got != "Systems/1 "+tt.fetched+"Systems/1" {
				t.Errorf("%+v: fetched %s", tt, got)
			}
		}
	})
}

func TestReadingIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &tree{resources: map[string]string{"Chassis/1": `{"Sensors":<S>}`}}
		var members []string
		for i := range 1500 {
			members = append(members, fmt.Sprintf("<S/%d>", i))
			r.set(fmt.Sprint("S/", i), `{"ReadingType":"Temperature","Name":"`+strings.Repeat("x", 300)+`"}`)
		}
		r.set("S", `{"Members":[`+strings.Join(members, ",")+`]}`)
		b, d := sensorBMC(t, r.serve)
		parts := readParts(t, d)
		if len(parts) != fencing.MaxParts || len(parts[len(parts)-1]) > 90 || len(b.Requests()) > 1030 {
			t.Errorf("%d parts, such as %q, after %d requests", len(parts), parts[len(parts)-1], len(b.Requests()))
		}
	})
}

// A power reading or a power-off that interrupts the sensors of a slow BMC takes over their session. The reading of
// the sensors then goes on where it was.
func TestFencingInterruptsTheSensorsOfASlowBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := sensorBMC(t, func(c *redfishtest.Config) { c.Sensors, c.Subsystems = someSensors, true })
		b.SetFaults(func(f *redfishtest.Faults) { f.Delay = 2 * time.Second })
		wantPower(t, d, haven.PowerOn)
		gate := fencing.NewGate()
		interrupt := func(wantRequests int, call func() error) {
			step := make(chan error)
			go func() { _, err := gate.ReadParts(t.Context(), "bmc", d); step <- err }()
			time.Sleep(time.Second)
			before := len(b.Requests())
			if err := call(); err != nil || len(b.Requests()) != before+wantRequests {
				t.Errorf("requests are %q, %v, want %d", b.Requests()[before:], err, wantRequests)
			}
			if err := <-step; !errors.Is(err, fencing.ErrOursIsAtIt) {
				t.Errorf("the step ended with %v", err)
			}
		}
		var fetched []string
		for err := fencing.ErrUnfinished; errors.Is(err, fencing.ErrUnfinished) && len(fetched) < 20; {
			interrupt(1, func() error { _, err := gate.Read("bmc", d).Power(t.Context()); return err })
			before := len(b.Requests())
			_, err = gate.ReadParts(t.Context(), "bmc", d)
			if len(b.Requests()) != before+1 {
				t.Errorf("one step sent %q", b.Requests()[before:])
			}
			fetched = append(fetched, gets(b, before)...)
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(fetched))); len(fetched) != 13 || len(distinct) != 12 {
			t.Errorf("fetched %q, want the system twice and 11 others once", fetched)
		}
		interrupt(2, func() error { return gate.Fence("bmc", d).Set(t.Context(), haven.ActionOff, nil) })
		if _, logins := b.Sessions(); logins != 1 {
			t.Errorf("%d logins", logins)
		}
	})
}
