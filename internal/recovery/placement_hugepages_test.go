package recovery

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestHugePagesAreOnlyForVMsThatUseThem(t *testing.T) {
	name, huge := haven.Need{Kind: "name", Name: "web"}, haven.Need{Kind: haven.NeedHugePages, Name: "0"}
	for test, tt := range map[string]struct {
		need  haven.Need
		pools []haven.HostID
		want  haven.HostID
	}{
		"no huge pages":         {name, nil, "b"},
		"another host has room": {name, []haven.HostID{"b"}, "c"},
		"no host has room":      {name, []haven.HostID{"b", "c"}, ""},
		"the VM uses them":      {huge, []haven.HostID{"b", "c"}, "b"},
	} {
		t.Run(test, func(t *testing.T) {
			w, vm := needsWorld(t, haven.VMNeeds{Host: []haven.Need{tt.need}})
			w.editView = func(id haven.HostID, v HostView) HostView {
				for _, host := range tt.pools {
					if id == host {
						v.Load.HugePagesMiB, v.Load.HugePagesFreeMiB = w.hosts[id].freeMiB-1000, w.hosts[id].freeMiB-1000
					}
				}
				return v
			}
			if w.kill("a"); hostOf(vm) != tt.want {
				t.Errorf("it runs on %q, want %q; hold %+v", hostOf(vm), tt.want, vm.Hold)
			}
			if tt.want == "" && !strings.Contains(vm.Hold.Detail, "free beside its huge pages") {
				t.Errorf("the hold is %+v", vm.Hold)
			}
		})
	}
}

func TestOvercommitDoesNotStretchHugePages(t *testing.T) {
	view := HostView{Load: haven.HostLoad{MemoryMiB: 1000, MemoryFreeMiB: 1000, HugePagesMiB: 800, HugePagesFreeMiB: 800}}
	for percent, want := range map[uint64]int64{0: 200, 50: 100, 150: 300} {
		if got := int64(unallocatedMiB(view, percent)) - freeHugePagesMiB(view.Load, percent); got != want {
			t.Errorf("at %d %%, other VMs get %d MiB, want %d", percent, got, want)
		}
	}
}
