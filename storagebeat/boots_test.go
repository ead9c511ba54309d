package storagebeat

import (
	"testing"
	"time"

	haven "github.com/haven-ha/haven"
)

func TestTwoMachinesShareARecord(t *testing.T) {
	s, k := newShelf(t), key{"b", WriterAgent}
	s.rounds(3, "a", "b", "c")
	member := s.heartbeats[k]
	s.edit("b", func(b *Heartbeat) { b.Boot, b.State, b.Sequence = "other", "other", 0 })
	s.rounds(3, "a", "b", "c")
	v := s.of("b")
	if old := v.OfBoot(member.Boot); !old.Writing() || old.Heartbeat.Sequence != member.Sequence || old.Age < 3*time.Second {
		t.Errorf("the overwritten record is remembered as %+v", old)
	}
	if v.OfBoot("third").Seen {
		t.Error("a boot that never wrote has a record")
	}

	s.heartbeats[k] = member
	s.round("a", "b", "c")
	v = s.of("b")
	if old := v.OfBoot(member.Boot); old.Age > time.Second {
		t.Errorf("the member's new record is %s old", old.Age)
	}
	s.rounds(3, "a", "c")
	s.want("b", haven.Unknown, "older") // One record may be a late write.
	s.rounds(2, "a", "b", "c")
	if v = s.of("b"); v.Moving != haven.Yes || v.Heartbeat.Boot != member.Boot {
		t.Errorf("the member's heartbeats do not count again: %+v", v)
	}
}

func TestMachineInRecord(t *testing.T) {
	member := MachineOf("uuid", "state")
	for writer, want := range map[Machine]haven.Tri{
		MachineOf("uuid", "reinstalled"): haven.Yes,
		MachineOf("clone", "state"):      haven.No,
		MachineOf("", "state"):           haven.Yes,
		MachineOf("", "other"):           haven.No,
		MachineOf("", ""):                haven.Unknown,
	} {
		b, err := Decode(mustEncode(t, Heartbeat{Host: "a", Writer: WriterHelper, Machine: writer}))
		if got := b.Machine.Same(member); err != nil || got != want {
			t.Errorf("%+v: same machine: %s, %v; want %s", writer, got, err, want)
		}
	}
}
