package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/plain"
)

func TestGuestsOfACloudManager(t *testing.T) {
	var out bytes.Buffer
	a := &app{Stdout: &out, Getenv: func(string) string { return "" }, Now: time.Now}
	web := client.VM{Name: "web", Domain: "instance-00000001", Owner: "kvm-1", State: haven.VMRunning, RecoveredBy: haven.ManagerNova}
	a.showVMs([]client.VM{web})
	a.showVM(web)
	drill := client.Drill{Host: "kvm-1"}
	walk := client.DrillWalk{Cause: "power-lost", VMs: []client.DrillVM{
		{Name: "web", RecoveredBy: haven.ManagerNova}, {Name: "scratch", Hold: "excluded: its priority is off"},
	}}
	summary.DescribeWalk(&drill, &walk)
	a.showDrillScenario(drill, walk)
	text := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{
		"web running kvm-1 by nova", "instance-00000001", "OpenStack Nova would recover 1 guest in its own time; 1 unprotected VM would stay down",
		"web is recovered by OpenStack Nova", "scratch stays down. " + plain.Capital("its priority is off"),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
