package ipmi

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	sensorcmd "github.com/bougou/go-ipmi/pkg/command/sensor"
	"github.com/bougou/go-ipmi/pkg/protocol"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/haven-ha/haven"
)

// Offsets that full and compact sensor records share (IPMI 2.0, tables 43-1 and 43-2).
const (
	ownerAt       = 5
	lunAt         = 6 // the upper four bits are the channel
	numberAt      = 7
	sensorTypeAt  = 12
	readingTypeAt = 13
	lowerMaskAt   = 14
	upperMaskAt   = 16
	readingMaskAt = 18

	sensorHeadLength = readingTypeAt + 1
)

// Generic reading types (table 42-2). The others do not say whether a part is good: they report presence,
// redundancy or a state whose meaning is the vendor's.
const (
	readingPredictive   types.EventReadingType = 0x04
	readingSeverity     types.EventReadingType = 0x07
	readingAvailability types.EventReadingType = 0x0a
)

// sensor is one sensor that says whether a part is good.
type sensor struct {
	kind        haven.PartKind
	name        string
	lun, number uint8
	scheme      scheme
	reported    uint16         // the bits of a reading that are valid
	analog      *types.SDRFull // nil unless the reading has a number
}

// scheme is the meaning of the state bits of a reading.
type scheme struct {
	faults  []fault // the worst first
	present uint16  // the bit that an installed part sets, if there is one
}

// fault is a group of state bits with one meaning.
type fault struct {
	bits  uint16
	state haven.PartState
	text  string
}

func critical(bits uint16, text string) fault { return fault{bits, haven.PartCritical, text} }
func warning(bits uint16, text string) fault  { return fault{bits, haven.PartWarning, text} }

// classify returns the kind of a sensor's part and the meaning of its bits, or false for a sensor of no interest.
func classify(sensorType types.SensorType, reading types.EventReadingType) (haven.PartKind, scheme, bool) {
	kind, known := map[types.SensorType]haven.PartKind{
		types.SensorTypePowerSupply: haven.PartPowerSupply, types.SensorTypeFan: haven.PartFan,
		types.SensorTypeTemperature: haven.PartTemperature, types.SensorTypeMemory: haven.PartMemory,
		types.SensorTypeProcessor: haven.PartProcessor,
	}[sensorType]
	var s scheme
	switch {
	case reading == types.EventReadingTypeSensorSpecific:
		s = specificScheme(kind)
	case reading == types.EventReadingTypeThreshold && kind == haven.PartTemperature:
		s.faults = []fault{critical(1<<4|1<<5, "above the critical threshold"), warning(1<<3, "above the warning threshold")}
	case reading == types.EventReadingTypeThreshold && kind == haven.PartFan:
		s.faults = []fault{critical(1<<1|1<<2, "below the critical threshold"), warning(1<<0, "below the warning threshold")}
	case reading == readingPredictive:
		s.faults = []fault{warning(1<<1, "failure predicted")}
	case reading == readingSeverity:
		s.faults = []fault{critical(1<<2|1<<3|1<<5|1<<6, "critical"), warning(1<<1|1<<4, "warning")}
	case reading == readingAvailability && kind == haven.PartFan:
		s.faults = []fault{critical(1<<4, "offline"), warning(1<<6|1<<8, "degraded")}
	}
	return kind, s, known && len(s.faults) > 0
}

// specificScheme returns the bits of table 42-3. A single corrected error and throttling are no faults.
func specificScheme(kind haven.PartKind) scheme {
	return map[haven.PartKind]scheme{
		haven.PartPowerSupply: {present: 1 << 0, faults: []fault{
			critical(1<<3|1<<4, "input lost"), critical(1<<1, "failed"),
			warning(1<<2, "failure predicted"), warning(1<<5, "input out of range"), warning(1<<6, "configuration error"),
		}},
		haven.PartProcessor: {present: 1 << 7, faults: []fault{
			critical(1<<1, "thermal trip"), critical(1<<0, "internal error"), critical(1<<6|1<<11, "uncorrectable error"),
			warning(1<<2|1<<3|1<<4, "failed at boot"), warning(1<<5, "configuration error"), warning(1<<8, "disabled"),
		}},
		haven.PartMemory: {present: 1 << 6, faults: []fault{
			critical(1<<1|1<<2, "uncorrectable error"),
			warning(1<<10, "critical temperature"), // A hot room sets it too, and only temperature sensors can show that.
			warning(1<<5, "many corrected errors"), warning(1<<3, "scrubbing failed"), warning(1<<4, "disabled"), warning(1<<7, "configuration error"),
		}},
	}[kind]
}

// isWanted reports whether the first sensorHeadLength bytes of a record describe a sensor of interest. A sensor
// of another controller is left out: the request would have to be bridged.
func isWanted(record []byte) bool {
	_, _, ok := classify(types.SensorType(record[sensorTypeAt]), types.EventReadingType(record[readingTypeAt]))
	return ok && record[ownerAt] == protocol.BMCAddr && record[lunAt]>>4 == 0
}

// parseSensors returns the sensors of interest in a record. A compact record may describe several.
func parseSensors(record []byte) []sensor {
	if len(record) < sensorHeadLength || !isWanted(record) {
		return nil
	}
	sdr, err := types.ParseSDR(record, 0)
	if err != nil || (sdr.Full == nil && sdr.Compact == nil) {
		return nil
	}
	reading := types.EventReadingType(record[readingTypeAt])
	s := sensor{lun: record[lunAt] & 3, number: record[numberAt], reported: reportedBits(record)}
	s.kind, s.scheme, _ = classify(types.SensorType(record[sensorTypeAt]), reading)
	if _, canFail := s.scheme.worst(s.reported); !canFail {
		return nil
	}
	if full := sdr.Full; full != nil {
		s.name = sensorName(full.IDStringTypeLength, full.IDStringBytes)
		if reading.IsThreshold() && full.SensorUnit.IsAnalog() {
			s.analog = full
		}
		return []sensor{s}
	}
	compact := sdr.Compact
	s.name = sensorName(compact.IDStringTypeLength, compact.IDStringBytes)
	if compact.ShareCount <= 1 {
		return []sensor{s}
	}
	shared := make([]sensor, compact.ShareCount)
	for i := range shared {
		shared[i] = s
		shared[i].number += uint8(i)
		shared[i].name += instanceName(compact.IDStringInstanceModifierType, int(compact.IDStringInstanceModifierOffset)+i)
	}
	return shared
}

// reportedBits returns the state bits that a sensor's record declares as valid.
func reportedBits(record []byte) uint16 {
	mask := func(at int) uint16 { return binary.LittleEndian.Uint16(record[at:]) }
	if types.EventReadingType(record[readingTypeAt]).IsThreshold() {
		const three, six = 0x07, 0x3f
		return mask(lowerMaskAt)>>12&three | (mask(upperMaskAt)>>12&three)<<3 | mask(readingMaskAt)&six
	}
	return mask(readingMaskAt) &^ (1 << 15)
}

func sensorName(format types.TypeLength, raw []byte) string {
	text, _ := format.Chars(raw)
	name, _, _ := strings.Cut(string(text), "\x00")
	return name
}

// instanceName returns the suffix of one of the sensors that share a record: a number, or A to Z and then AA.
func instanceName(modifier uint8, n int) string {
	const alphabetic, letters = 1, 26
	switch {
	case modifier != alphabetic:
		return strconv.Itoa(n)
	case n < letters:
		return string(rune('A' + n))
	}
	return string([]rune{rune('A' + n/letters - 1), rune('A' + n%letters)})
}

// worst returns the worst fault among the bits.
func (s scheme) worst(bits uint16) (fault, bool) {
	for _, f := range s.faults {
		if bits&f.bits != 0 {
			return f, true
		}
	}
	return fault{}, false
}

// part evaluates the answer to Get Sensor Reading.
func (s sensor) part(code types.CompletionCode, data []byte) haven.Part {
	p := haven.Part{Kind: s.kind, Name: s.name, State: haven.PartUnknown}
	var res sensorcmd.GetSensorReadingResponse
	answered := code == types.CodeOK && res.Unpack(data) == nil
	unavailable := code == types.CodeRequestedDataNotPresent || (answered && (res.ReadingUnavailable || res.SensorScanningDisabled))
	if unavailable && (s.kind == haven.PartPowerSupply || s.kind == haven.PartFan) {
		p.State = haven.PartAbsent // Supermicro shows nothing else for a supply that is pulled out.
	}
	const statesAt = 2
	if !answered || unavailable || len(data) <= statesAt {
		return p
	}
	var states [2]byte // The second byte is optional.
	copy(states[:], data[statesAt:])
	bits := binary.LittleEndian.Uint16(states[:]) & s.reported
	p.State, p.Detail = haven.PartOK, s.measurement(res.Reading)
	if f, bad := s.scheme.worst(bits); bad {
		p.State, p.Detail = f.state, strings.TrimPrefix(p.Detail+", "+f.text, ", ")
	} else if s.reported&s.scheme.present != 0 && bits == 0 {
		p.State = haven.PartAbsent
	}
	return p
}

// measurement returns a reading with its unit, or "" if it has none.
func (s sensor) measurement(raw uint8) string {
	if s.analog == nil {
		return ""
	}
	unit, known := map[types.SensorUnitType]string{
		types.SensorUnitType_DegreesC: " °C", types.SensorUnitType_DegreesF: " °F", types.SensorUnitType_RPM: " RPM",
	}[s.analog.SensorUnit.BaseUnit]
	if s.analog.SensorUnit.Percentage {
		unit, known = " %", true
	}
	value := math.Round(s.analog.ConvertReading(raw))
	if !known || math.IsNaN(value) || math.IsInf(value, 0) {
		return ""
	}
	return strconv.FormatFloat(value, 'f', 0, 64) + unit
}
