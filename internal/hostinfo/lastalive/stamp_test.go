package lastalive

import (
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestFile(t *testing.T) {
	f := In(t.TempDir())
	if got, err := f.Load(); err != nil || got.Boot != "" {
		t.Errorf("without a file: %+v, %v", got, err)
	}
	want := Stamp{Boot: "b", At: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), VMs: []haven.VMID{"v"}, Complete: true}
	if err := f.Save(want); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Load(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %+v, %v", got, err)
	}
	if err := os.Truncate(string(f), 15); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Load(); err == nil || got.Boot != "" {
		t.Errorf("from a damaged file: %+v, %v", got, err)
	}
}

func TestRunning(t *testing.T) {
	got := Running(&haven.Inventory{
		VMs: []haven.VMInfo{
			{ID: "runs", State: haven.VMRunning},
			{ID: "off", State: haven.VMShutOff},
			{ID: "untracked", State: haven.VMShutOff},
			{ID: "incoming", State: haven.VMIncoming},
		},
		Processes: []haven.VMID{"runs", "untracked", "incoming"},
	})
	if want := []haven.VMID{"runs", "untracked", "incoming"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
