package ipmitest

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/bougou/go-ipmi/pkg/handlers"
	"github.com/bougou/go-ipmi/pkg/types"
)

// Sensor is one sensor of a BMC. Its number is its index. Records and readings are written from the tables of
// IPMI 2.0, without the codecs that the driver uses.
type Sensor struct {
	Name string
	// Type and ReadingType are the codes of tables 42-3 and 42-1.
	Type, ReadingType byte
	// Owner is the address of the sensor's controller; by default the BMC's.
	Owner byte
	// Value is the raw reading of a threshold sensor, or the state bits of another.
	Value uint16
	// Unavailable sets the flag "reading unavailable". Code, if set, is the completion code of a reading.
	Unavailable bool
	Code        byte

	states       uint16  // the bits that a discrete sensor has
	unit, factor byte    // of a threshold sensor
	thresholds   [6]byte // from lower non-critical to upper non-recoverable; 0 for none
}

const thresholdType = 0x01

// Temperature returns a sensor with a warning at 80 °C, and critical at 90 °C and at 5 °C.
func Temperature(name string, celsius int) Sensor {
	return Sensor{Name: name, Type: 0x01, ReadingType: thresholdType, Value: uint16(celsius), unit: 1, factor: 1, thresholds: [6]byte{1: 5, 3: 80, 4: 90}}
}

// Fan returns a sensor with a warning at 1000 RPM, and critical at 500 RPM.
func Fan(name string, rpm int) Sensor {
	return Sensor{Name: name, Type: 0x04, ReadingType: thresholdType, Value: uint16(rpm / 100), unit: 18, factor: 100, thresholds: [6]byte{10, 5}}
}

// Discrete returns a sensor that can report all 15 states.
func Discrete(name string, sensorType, readingType byte, states uint16) Sensor {
	return Sensor{Name: name, Type: sensorType, ReadingType: readingType, Value: states, states: 0x7fff}
}

// The states of a power supply.
const (
	SupplyPresent   = 1 << 0
	SupplyFailed    = 1 << 1
	SupplyInputLost = 1 << 3
)

// PowerSupply returns the status sensor of a power supply.
func PowerSupply(name string, states uint16) Sensor { return Discrete(name, 0x08, 0x6f, states) }

// record returns a full record for a threshold sensor, and a compact one for any other.
func (s Sensor) record(number int) []byte {
	kind, nameAt, mask := byte(0x02), 31, s.states
	if s.ReadingType == thresholdType {
		kind, nameAt, mask = 0x01, 47, s.thresholdMask()
	}
	r := make([]byte, nameAt)
	copy(r, []byte{byte(number + 1), 0, 0x51, kind, 0, cmp.Or(s.Owner, 0x20), 0, byte(number), 0x07, 1, 0x63, 0x44, s.Type, s.ReadingType})
	binary.LittleEndian.PutUint16(r[18:], mask)
	r[20] = 0xc0 // no numeric reading
	if s.ReadingType == thresholdType {
		r[20], r[21], r[24] = 0, s.unit, s.factor
		for i, value := range s.thresholds {
			r[41-i] = value
		}
	}
	r = append(append(r, 0xc0|byte(len(s.Name))), s.Name...)
	r[4] = byte(len(r) - 5)
	return r
}

func (s Sensor) thresholdMask() (mask uint16) {
	for i, value := range s.thresholds {
		if value != 0 {
			mask |= 1 << i
		}
	}
	return mask
}

// reading returns the answer to Get Sensor Reading. Reserved bits are set, as the specification asks.
func (s Sensor) reading() []byte {
	flags := byte(0xc0)
	if s.Unavailable {
		flags |= 0x20
	}
	if s.ReadingType != thresholdType {
		return []byte{0, flags, byte(s.Value), 0x80 | byte(s.Value>>8)}
	}
	passed := byte(0xc0)
	for i, value := range s.thresholds {
		crossed := byte(s.Value) >= value
		if isLower := i < 3; isLower {
			crossed = byte(s.Value) <= value
		}
		if value != 0 && crossed {
			passed |= 1 << i
		}
	}
	return []byte{byte(s.Value), flags, passed}
}

// Repository serves sensors and their records in go-ipmi's server.
type Repository struct {
	// Sensors returns the present sensors. It is called for each request.
	Sensors func() []Sensor
	// Chunk, if set, is the longest part of a record that one answer holds.
	Chunk int

	mu          sync.Mutex
	reservation uint16
}

// CancelReservation does what another program's reservation does.
func (r *Repository) CancelReservation() { r.reserve() }

func (r *Repository) reserve() uint16 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reservation++
	return r.reservation
}

// Register adds the commands for sensors to a server's.
func (r *Repository) Register(commands *handlers.Registry) {
	add := func(c types.Command, serve func(request []byte) ([]byte, types.CompletionCode)) {
		commands.RegisterFunc(c, func(_ context.Context, _ *handlers.HandlerContext, request []byte) ([]byte, types.CompletionCode, error) {
			answer, code := serve(request)
			return answer, code, nil
		})
	}
	add(types.CommandGetSDRRepoInfo, func([]byte) ([]byte, types.CompletionCode) {
		return []byte{0: 0x51, 1: byte(len(r.Sensors())), 13: 0x02}, types.CodeOK
	})
	add(types.CommandReserveSDRRepo, func([]byte) ([]byte, types.CompletionCode) {
		return binary.LittleEndian.AppendUint16(nil, r.reserve()), types.CodeOK
	})
	add(types.CommandGetSDR, r.getRecord)
	add(types.CommandGetSensorReading, func(request []byte) ([]byte, types.CompletionCode) {
		sensors := r.Sensors()
		if len(request) != 1 || int(request[0]) >= len(sensors) {
			return nil, types.CodeRequestedDataNotPresent
		}
		if s := sensors[request[0]]; s.Code == 0 {
			return s.reading(), types.CodeOK
		}
		return nil, types.CompletionCode(sensors[request[0]].Code)
	})
}

func (r *Repository) getRecord(request []byte) ([]byte, types.CompletionCode) {
	if len(request) != 6 {
		return nil, types.CodeRequestDataLengthInvalid
	}
	sensors := r.Sensors()
	number, offset, length := max(0, int(binary.LittleEndian.Uint16(request[2:]))-1), int(request[4]), int(request[5])
	r.mu.Lock()
	reserved := binary.LittleEndian.Uint16(request) == r.reservation
	r.mu.Unlock()
	switch {
	case offset > 0 && !reserved:
		return nil, types.CodeReservationCanceled
	case number >= len(sensors):
		return nil, types.CodeRequestedDataNotPresent
	case r.Chunk > 0 && length > r.Chunk:
		return nil, types.CodeCannotReturnRequestedDataBytes
	}
	record, next := sensors[number].record(number), uint16(number+2)
	if number == len(sensors)-1 {
		next = 0xffff
	}
	if length == 0xff {
		length = len(record) - offset
	}
	if length < 0 || offset+length > len(record) {
		return nil, types.CodeParameterOutOfRange
	}
	return append(binary.LittleEndian.AppendUint16(nil, next), record[offset:offset+length]...), types.CodeOK
}

// SimCommands returns the commands that add sensors to ipmi_sim. It polls their values from files in dir; see
// SetSimValues.
func SimCommands(dir string, sensors []Sensor) string {
	var b strings.Builder
	for n, s := range sensors {
		fmt.Fprintf(&b, "main_sdr_add 0x20 % #x\n", s.record(n))
		fmt.Fprintf(&b, "sensor_add 0x20 0 %d %#x %#x poll 500 file %q\n", n, s.Type, s.ReadingType, valueFile(dir, n))
		if t := s.thresholds; s.ReadingType == thresholdType {
			fmt.Fprintf(&b, "sensor_set_threshold 0x20 0 %d readable %06b %d %d %d %d %d %d\n", n, s.thresholdMask(), t[5], t[4], t[3], t[2], t[1], t[0])
		}
		fmt.Fprintf(&b, "sensor_set_event_support 0x20 0 %d enable scanning none%s\n", n, strings.Repeat(" 000000000000000", 4))
	}
	return b.String()
}

// SetSimValues writes the values that ipmi_sim polls.
func SetSimValues(dir string, sensors []Sensor) error {
	for n, s := range sensors {
		file := valueFile(dir, n)
		if err := errors.Join(os.WriteFile(file+".new", fmt.Appendln(nil, s.Value), 0o600), os.Rename(file+".new", file)); err != nil {
			return err
		}
	}
	return nil
}

func valueFile(dir string, number int) string {
	return filepath.Join(dir, fmt.Sprint("sensor-", number))
}
