package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
)

// The temperatures of a host's processor, in °C.
const (
	normalTemperature   = 45
	warningTemperature  = 80 // as in ipmitest.Temperature
	criticalTemperature = 90
	maxTemperature      = 255
)

const fanSpeed = 6000 // RPM

// SetTemperature sets the temperature that the BMC reports for the host's processor, in °C. It is a warning
// from 80, and critical from 90. The host stays on.
func (h *Host) SetTemperature(celsius int) error {
	if celsius < 0 || celsius > maxTemperature {
		return fmt.Errorf("temperature %d: want 0 to %d", celsius, maxTemperature)
	}
	h.mark(fmt.Sprintf("processor at %d °C", celsius))
	return h.lab.spec.setTemperature(h.Name, celsius)
}

func (s *spec) temperatureFile(host string) string {
	return filepath.Join(s.bmcDir(host), "temperature")
}

func (s *spec) setTemperature(host string, celsius int) error {
	return errors.Join(replaceFile(s.temperatureFile(host), strconv.Itoa(celsius)), ipmitest.SetSimValues(s.bmcDir(host), ipmiSensors(celsius)))
}

func (s *spec) temperature(host string) int {
	text, _ := os.ReadFile(s.temperatureFile(host))
	celsius, _ := strconv.Atoi(string(text))
	return celsius
}

func ipmiSensors(celsius int) []ipmitest.Sensor {
	return []ipmitest.Sensor{
		ipmitest.Temperature("CPU Temp", celsius), ipmitest.Fan("Fan 1", fanSpeed), ipmitest.Fan("Fan 2", fanSpeed),
		ipmitest.PowerSupply("PSU 1", ipmitest.SupplyPresent), ipmitest.PowerSupply("PSU 2", ipmitest.SupplyPresent),
	}
}

func redfishSensors(celsius int) redfishtest.Sensors {
	health := "OK"
	switch {
	case celsius >= criticalTemperature:
		health = "Critical"
	case celsius >= warningTemperature:
		health = "Warning"
	}
	return redfishtest.Sensors{
		Temperatures:  []redfishtest.Sensor{{Name: "CPU Temp", Health: health, Reading: celsius}},
		Fans:          []redfishtest.Sensor{{Name: "Fan 1", Health: "OK", Reading: fanSpeed}, {Name: "Fan 2", Health: "OK", Reading: fanSpeed}},
		PowerSupplies: []redfishtest.Sensor{{Name: "PSU 1", Health: "OK"}, {Name: "PSU 2", Health: "OK"}},
	}
}
