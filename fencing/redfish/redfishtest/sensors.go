package redfishtest

import (
	"fmt"
	"net/http"
	"strconv"
)

// Sensors are the parts of a chassis.
type Sensors struct{ PowerSupplies, Fans, Temperatures []Sensor }

// Sensor is a power supply, a fan or a temperature.
type Sensor struct {
	Name string
	// Health is OK, Warning or Critical, or empty for an empty slot.
	Health string
	// Reading is in RPM or in °C.
	Reading int
}

func (s Sensor) status() object {
	if s.Health == "" {
		return object{"State": "Absent"}
	}
	return object{"State": "Enabled", "Health": s.Health}
}

// sensorLinks returns the properties of the chassis that link to its sensors.
func (s *Service) sensorLinks() []string {
	switch {
	case s.cfg.Sensors == nil:
		return nil
	case s.cfg.Subsystems:
		return []string{"PowerSubsystem", "ThermalSubsystem", "Sensors"}
	}
	return []string{"Power", "Thermal"}
}

// serveSensors answers a GET from Config.Resource or Config.Sensors, and reports whether it did.
func (c *call) serveSensors() bool {
	cfg := c.s.cfg
	if c.r.Method != http.MethodGet {
		return false
	}
	if cfg.Resource != nil {
		if status, body := cfg.Resource(c.r.URL.RequestURI()); status != 0 {
			c.w.Header().Set("Content-Type", "application/json")
			c.w.WriteHeader(status)
			_, _ = c.w.Write(body)
			return true
		}
	}
	if cfg.Sensors == nil {
		return false
	}
	resources := cfg.Sensors().olderForm
	if cfg.Subsystems {
		resources = cfg.Sensors().newerForm
	}
	body, found := resources()[c.path]
	if found {
		body["@odata.id"] = c.path
		c.send(http.StatusOK, body)
	}
	return found
}

// olderForm returns the resources Power and Thermal, by path.
func (s Sensors) olderForm() map[string]object {
	list := func(sensors []Sensor, more func(Sensor, object)) []object {
		all := []object{}
		for i, sensor := range sensors {
			all = append(all, object{"MemberId": strconv.Itoa(i), "Name": sensor.Name, "Status": sensor.status()})
			more(sensor, all[i])
		}
		return all
	}
	return map[string]object{
		chassisPath + "/Power": {
			"@odata.type": "#Power.v1_7_1.Power", "Id": "Power", "Name": "Power",
			"PowerSupplies": list(s.PowerSupplies, func(Sensor, object) {}),
		},
		chassisPath + "/Thermal": {
			"@odata.type": "#Thermal.v1_7_1.Thermal", "Id": "Thermal", "Name": "Thermal",
			"Fans":         list(s.Fans, func(fan Sensor, o object) { o["Reading"], o["ReadingUnits"] = fan.Reading, "RPM" }),
			"Temperatures": list(s.Temperatures, func(t Sensor, o object) { o["ReadingCelsius"] = t.Reading }),
		},
	}
}

// newerForm returns PowerSubsystem, ThermalSubsystem, Sensors and the resources below them, by path.
func (s Sensors) newerForm() map[string]object {
	const power, thermal = chassisPath + "/PowerSubsystem", chassisPath + "/ThermalSubsystem"
	all := map[string]object{
		power:   {"@odata.type": "#PowerSubsystem.v1_1_0.PowerSubsystem", "Id": "PowerSubsystem", "Name": "Power", "PowerSupplies": ref(power + "/PowerSupplies")},
		thermal: {"@odata.type": "#ThermalSubsystem.v1_0_0.ThermalSubsystem", "Id": "ThermalSubsystem", "Name": "Thermal", "Fans": ref(thermal + "/Fans")},
	}
	collection := func(path, kind string, sensors []Sensor, more func(Sensor, object)) {
		members := []object{}
		for i, sensor := range sensors {
			member := fmt.Sprintf("%s/%d", path, i)
			members = append(members, ref(member))
			all[member] = object{"@odata.type": "#" + kind + ".v1_1_0." + kind, "Id": strconv.Itoa(i), "Name": sensor.Name, "Status": sensor.status()}
			more(sensor, all[member])
		}
		all[path] = object{"@odata.type": "#" + kind + "Collection." + kind + "Collection", "Name": kind, "Members@odata.count": len(members), "Members": members}
	}
	collection(power+"/PowerSupplies", "PowerSupply", s.PowerSupplies, func(Sensor, object) {})
	collection(thermal+"/Fans", "Fan", s.Fans, func(fan Sensor, o object) { o["SpeedPercent"] = object{"SpeedRPM": fan.Reading} })
	collection(chassisPath+"/Sensors", "Sensor", s.Temperatures, func(t Sensor, o object) {
		o["ReadingType"], o["ReadingUnits"], o["Reading"] = "Temperature", "Cel", t.Reading
	})
	return all
}
