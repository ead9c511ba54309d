package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestGrownDeviceIsListedAgain(t *testing.T) {
	list := func(size string) haven.VMNeeds {
		return haven.VMNeeds{Listed: true, Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/dev/lun", Value: "id?size=" + size}}}
	}
	w, vm := needsWorld(t, list("1024"))
	devices, fetches, delay := "before", 0, w.delay
	w.editView = func(_ haven.HostID, v HostView) HostView {
		v.Capabilities.BlockDevicesSHA = devices
		return v
	}
	w.delay = func(a Action) time.Duration {
		if _, fetch := a.(FetchDefinition); fetch {
			fetches++
		}
		return delay(a)
	}
	if w.run(3 * readAgain); fetches != 1 {
		t.Errorf("the needs were fetched %d times while no device changed, want once", fetches)
	}

	devices, w.needs[vm.ID] = "after", list("2048")
	if w.run(2 * time.Second); vm.Facts.Needs.Host[0].Value != "id?size=2048" {
		t.Fatalf("after the rescan, the ledger has %v", vm.Facts.Needs.Host)
	}

	// A host that cannot list the needs at first is asked again.
	devices, w.needs[vm.ID] = "later", haven.VMNeeds{}
	w.run(2 * time.Second)
	w.needs[vm.ID] = list("4096")
	if w.run(3 * readAgain); vm.Facts.Needs.Host[0].Value != "id?size=4096" {
		t.Fatalf("after a failed listing, the ledger has %v", vm.Facts.Needs.Host)
	}
	fetches = 0
	if w.run(3 * readAgain); fetches != 0 {
		t.Errorf("the needs were fetched %d more times", fetches)
	}
}
