package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

func saveHistory(host haven.HostID, revision uint64, data string) SaveHistory {
	return SaveHistory{VM: vm1, Host: host, Copy: HistoryCopy{Revision: revision, Data: []byte(data), Holder: host, Boot: haven.BootID(host + "1")}, At: stamp}
}

func TestSaveHistory(t *testing.T) {
	s := New("")
	for _, c := range withFirmware() {
		if err := s.Apply(c, pos); err != nil {
			t.Fatal(err)
		}
	}
	step := func(name string, c Command, accepted bool, data string, holder haven.HostID) {
		t.Helper()
		err := s.Apply(c, pos)
		if h := s.VMs[vm1].SnapshotMetadata; (err == nil) != accepted || string(h.Data) != data || h.Holder != holder {
			t.Fatalf("%s: %v; the copy is %q of %q", name, err, h.Data, h.Holder)
		}
	}
	step("below its level", saveHistory("a", 1, "one"), false, "", "")
	s.Level = historyLevel
	step("first copy", saveHistory("a", 1, "one"), true, "one", "a")
	step("sent twice", saveHistory("a", 1, "one"), true, "one", "a")
	step("newer copy", saveHistory("a", 2, "two"), true, "two", "a")
	step("delayed copy", saveHistory("a", 1, "one"), false, "two", "a")
	step("too large", saveHistory("a", 3, string(make([]byte, MaxPackedBytes+1))), false, "two", "a")
	s.setLastHost(s.VMs[vm1], "b")
	step("from its former host", saveHistory("a", 3, "three"), false, "two", "")
	step("from its new host", saveHistory("b", 3, "three"), true, "three", "b")
	s.VMs["other"] = &VM{ID: "other", SnapshotMetadata: HistoryCopy{Data: make([]byte, MaxHistoryTotal-5)}}
	step("no room", saveHistory("b", 4, "longer"), false, "three", "b")
	step("in its own room", saveHistory("b", 4, "four"), true, "four", "b")
}
