package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

// overheats records a critical temperature in the first boot of a host, and that the host is being emptied.
func overheats(host haven.HostID, revision uint64) RecordHardware {
	hot := Fault{Source: haven.SourceBMC, Part: haven.Part{Kind: haven.PartTemperature, Name: "CPU", State: haven.PartCritical, Detail: "99 °C"}, Since: stamp}
	hot.Failing = true
	hot.Emptied = true
	supply := Fault{Source: haven.SourceBMC, Part: haven.Part{Kind: haven.PartPowerSupply, Name: "PS1", State: haven.PartAbsent}, Since: stamp}
	supply.Shared = true
	supply.Recurred = true
	supply.EmptiedBefore = true
	fan := Fault{Source: haven.SourceBMC, Part: haven.Part{Kind: haven.PartFan, Name: "Fan 8", State: haven.PartCritical}, Since: stamp}
	fan.FromStart = true
	fan.AcknowledgedBy = "ann"
	return RecordHardware{Host: host, At: stamp, Hardware: Hardware{
		Revision: revision,
		Good:     []PartsOfKind{{haven.PartTemperature, []PartHash{hot.Hash()}}, {haven.PartPowerSupply, []PartHash{supply.Hash()}}},
		Supplies: []string{"PS1"},
		Faults:   []Fault{hot, supply, fan},
		Ended:    []EndedFault{{Part: 7, At: stamp, Emptied: true}},
		Emptying: &Emptying{Boot: haven.BootID(host + "1"), Since: stamp},
	}}
}

func TestHardwareRecord(t *testing.T) {
	boot := func(id haven.BootID, n haven.Incarnation) Command {
		r := register("a", id, "sa", n)
		r.Level = Newest
		return r
	}
	acknowledge := AcknowledgeFaults{Host: "a", Revision: 1, By: "op", At: stamp}
	withoutReason := overheats("a", 2)
	withoutReason.Hardware.Faults[0].Shared = true
	for name, tt := range map[string]struct {
		cmds     []Command
		rejected bool
		degree   haven.Degree
		emptied  bool
	}{
		"a reboot keeps the faults":             {[]Command{boot("a2", 2)}, false, haven.DegreeFailing, false},
		"an acknowledgement ends their effect":  {[]Command{acknowledge}, false, haven.DegreeNone, false},
		"the master does not overwrite it":      {[]Command{acknowledge, overheats("a", 2)}, true, haven.DegreeNone, false},
		"it does not cover a later revision":    {[]Command{overheats("a", 2), acknowledge}, true, haven.DegreeFailing, true},
		"a shared fault is no reason to empty":  {[]Command{withoutReason}, true, haven.DegreeFailing, true},
		"a host must be registered to have any": {[]Command{overheats("z", 1)}, true, haven.DegreeFailing, true},
	} {
		s := New("")
		founded := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}, boot("a1", 1), RaiseLevel{Level: Newest, At: stamp}}
		var err error
		for _, c := range with(with(founded, overheats("a", 1)), tt.cmds...) {
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			err = s.Apply(c, pos)
		}
		h := s.Hosts["a"]
		if (err != nil) != tt.rejected || h.Hardware.Degree() != tt.degree || h.IsBeingEmptied() != tt.emptied {
			t.Errorf("%s: got %v and %+v", name, err, h.Hardware)
		}
	}
}
