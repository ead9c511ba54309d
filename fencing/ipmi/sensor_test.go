package ipmi

import (
	"testing"

	"github.com/bougou/go-ipmi/pkg/types"
)

// sharedRecord describes the memory sensors 16 to 18 of logical unit 1, called DIMM Y, DIMM Z and DIMM AA.
func sharedRecord() []byte {
	record := []byte{2: 0x51, 3: 0x02, 4: 32, 5: 0x20, 6: 1, 7: 16, 12: 0x0c, 13: 0x6f, 18: 0x43, 23: 0x13, 24: 24, 31: 0xc5}
	return append(record, "DIMM "...)
}

func TestSharedRecordGivesSeveralSensors(t *testing.T) {
	sensors := parseSensors(sharedRecord())
	if len(sensors) != 3 {
		t.Fatalf("sensors: %+v", sensors)
	}
	for i, name := range []string{"DIMM Y", "DIMM Z", "DIMM AA"} {
		if s := sensors[i]; s.name != name || s.lun != 1 || int(s.number) != 16+i {
			t.Errorf("sensor %d: %+v", i, s)
		}
	}
}

func FuzzSensorRecord(f *testing.F) {
	full := []byte{3: 0x01, 4: 43, 5: 0x20, 12: 0x01, 13: 0x01, 18: 0x3f, 21: 1, 23: 7, 47: 0x40}
	for _, record := range [][]byte{sharedRecord(), full} {
		for length := range len(record) + 1 {
			f.Add(record[:length], []byte{0, 0xc0, 0xff})
		}
	}
	f.Fuzz(func(t *testing.T, record, reading []byte) {
		for _, s := range parseSensors(record) {
			if p := s.part(types.CodeOK, reading); p.Kind == "" || p.State == "" {
				t.Errorf("part: %+v", p)
			}
		}
	})
}
