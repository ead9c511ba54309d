package summary

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestIdleVMHasTheStepForItsState(t *testing.T) {
	for name, tt := range map[string]struct {
		vm   client.VM
		want string
	}{
		"runs":                 {client.VM{State: haven.VMRunning, Protected: true}, ""},
		"sleeps":               {client.VM{State: haven.VMPaused, Reason: "pm-suspended", Protected: true}, "virsh dompmwakeup db"},
		"saved":                {client.VM{State: haven.VMShutOff, Reason: "saved", Protected: true, Desired: "stopped"}, "haven vm start db"},
		"crashed, unprotected": {client.VM{State: haven.VMCrashed}, "haven vm start db"},
		"about to restart":     {client.VM{State: haven.VMCrashed, Protected: true, Desired: "running"}, ""},
		"a cloud manager's":    {client.VM{State: haven.VMPaused, Reason: "user", Manager: haven.ManagerNova}, ""},
		"an outdated copy":     {client.VM{State: haven.VMPaused, Reason: "user", Protected: true, Hold: haven.Hold{Reason: haven.HoldRest}}, "havend --destroy-copy db"},
	} {
		tt.vm.Name, tt.vm.Owner = "db", "h1"
		if got := (Facts{}).OfVM(tt.vm, nil); got.Command != tt.want {
			t.Errorf("%s: got %+v, want the command %q", name, got, tt.want)
		}
	}
}
