package redfish

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// resource holds the relevant fields of every resource that a reading of the sensors visits.
type resource struct {
	component

	// Of a collection.
	Members []link `json:"Members"`
	Next    string `json:"Members@odata.nextLink"`

	// Of a system.
	PowerState       string  `json:"PowerState"`
	Memory           link    `json:"Memory"`
	Processors       link    `json:"Processors"`
	MemorySummary    summary `json:"MemorySummary"`
	ProcessorSummary summary `json:"ProcessorSummary"`
	Links            struct {
		Chassis         []link `json:"Chassis"`
		ComputerSystems []link `json:"ComputerSystems"` // of a chassis
	} `json:"Links"`

	// Of a chassis.
	Power            link `json:"Power"`
	Thermal          link `json:"Thermal"`
	PowerSubsystem   link `json:"PowerSubsystem"`
	ThermalSubsystem link `json:"ThermalSubsystem"`
	Sensors          link `json:"Sensors"`

	// Of those four.
	PowerSupplies listOrLink  `json:"PowerSupplies"`
	Fans          listOrLink  `json:"Fans"`
	Temperatures  []component `json:"Temperatures"`
}

type summary struct {
	Status status `json:"Status"`
}

// listOrLink is a list in the older form, and a link to a collection in the newer.
type listOrLink struct {
	items []component
	link  link
}

// UnmarshalJSON ignores what is neither.
func (l *listOrLink) UnmarshalJSON(data []byte) error {
	if bytes.HasPrefix(data, []byte("[")) {
		_ = json.Unmarshal(data, &l.items)
	} else {
		_ = json.Unmarshal(data, &l.link)
	}
	return nil
}

// component is a power supply, a fan, a sensor, a memory module or a processor, in either form.
type component struct {
	Status status `json:"Status"`

	DeviceLocator string `json:"DeviceLocator"`
	Socket        string `json:"Socket"`
	Name          string `json:"Name"`
	FanName       string `json:"FanName"`
	ID            string `json:"Id"`
	MemberID      string `json:"MemberId"`

	ProcessorType string `json:"ProcessorType"`
	ReadingType   string `json:"ReadingType"`
	ReadingUnits  string `json:"ReadingUnits"`

	Reading        number `json:"Reading"`
	ReadingCelsius number `json:"ReadingCelsius"`
	SpeedPercent   struct {
		RPM number `json:"SpeedRPM"`
	} `json:"SpeedPercent"`

	LowerCaution  number `json:"LowerThresholdNonCritical"`
	LowerCritical number `json:"LowerThresholdCritical"`
	Thresholds    struct {
		LowerCaution  threshold `json:"LowerCaution"`
		LowerCritical threshold `json:"LowerCritical"`
	} `json:"Thresholds"`
}

type threshold struct {
	Reading number `json:"Reading"`
}

// number is a value that may be missing.
type number struct {
	value float64
	valid bool
}

// UnmarshalJSON takes null and anything else that is no number as missing.
func (n *number) UnmarshalJSON(data []byte) error {
	value, err := strconv.ParseFloat(string(data), 64)
	*n = number{}
	if err == nil {
		*n = number{value, true}
	}
	return nil
}

// format returns the number with its unit, or "" if it is missing.
func (n number) format(unit string) string {
	if !n.valid {
		return ""
	}
	return strconv.FormatFloat(math.Round(n.value), 'f', 0, 64) + " " + unit
}

type status struct {
	State        string `json:"State"`
	Health       string `json:"Health"`
	HealthRollup string `json:"HealthRollup"`
}

func (s status) bad() bool { return s.Health == "Warning" || s.Health == "Critical" }

// partState uses only the part's own health: the rollup includes what is attached to it.
func (s status) partState() haven.PartState {
	switch {
	case s.State == "Absent":
		return haven.PartAbsent
	case s.State == "Starting", s.State == "Updating", s.State == "InTest":
		return haven.PartUnknown
	case s.Health == "Critical":
		return haven.PartCritical
	case s.Health == "Warning":
		return haven.PartWarning
	case s.Health == "OK" && s.State != "Disabled" && s.State != "UnavailableOffline":
		return haven.PartOK
	}
	return haven.PartUnknown
}

// sensorKind returns the kind of part that a Sensor resource measures, or "".
func (c component) sensorKind() haven.PartKind {
	return map[string]haven.PartKind{"Temperature": haven.PartTemperature, "Rotational": haven.PartFan}[c.ReadingType]
}

// isHostModule reports whether a memory module or processor is the host's own, unlike a GPU.
func (c component) isHostModule() bool { return c.ProcessorType == "" || c.ProcessorType == "CPU" }

func (c component) part(kind haven.PartKind) haven.Part {
	name := cmp.Or(c.DeviceLocator, c.Socket, c.Name, c.FanName, c.ID, c.MemberID)
	p := haven.Part{Kind: kind, Name: name, State: c.Status.partState()}
	if kind == haven.PartTemperature {
		p.State, p.Detail = c.temperatureState(), cmp.Or(c.ReadingCelsius, c.Reading).format("°C")
	}
	if kind == haven.PartFan {
		unit := map[string]string{"RPM": "RPM", "{rev}/min": "RPM", "Percent": "%", "%": "%"}[c.ReadingUnits]
		p.Detail = cmp.Or(c.SpeedPercent.RPM.format("RPM"), c.Reading.format(unit))
	}
	if p.State == haven.PartWarning || p.State == haven.PartCritical {
		p.Detail = strings.TrimPrefix(p.Detail+", health "+c.Status.Health, ", ")
	}
	return p
}

// temperatureState returns a fault only for heat. OpenBMC calls a sensor critical that it cannot read, and every
// BMC one that is too cold.
func (c component) temperatureState() haven.PartState {
	state, reading := c.Status.partState(), cmp.Or(c.ReadingCelsius, c.Reading)
	if state == haven.PartAbsent || !reading.valid {
		return haven.PartUnknown
	}
	for _, lower := range []number{c.LowerCaution, c.LowerCritical, c.Thresholds.LowerCaution.Reading, c.Thresholds.LowerCritical.Reading} {
		if state != haven.PartUnknown && lower.valid && reading.value <= lower.value {
			return haven.PartOK
		}
	}
	return state
}

// listed returns the parts in one of the resource's lists. They are unknown if it could not be read this time.
func (c cached) listed(kind haven.PartKind, items []component) (parts []haven.Part) {
	for _, item := range items {
		p := item.part(kind)
		if c.err != nil {
			p.State, p.Detail = haven.PartUnknown, ""
		}
		parts = append(parts, p)
	}
	return parts
}

// appendPart appends the part that the resource itself is, unless it has never been read.
func (c cached) appendPart(parts []haven.Part, kind haven.PartKind) []haven.Part {
	if !c.known {
		return parts
	}
	return append(parts, c.listed(kind, []component{c.component})...)
}
