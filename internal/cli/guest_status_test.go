package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestVMsShowWhetherTheirGuestsWork(t *testing.T) {
	show := func(g client.GuestStatus) string {
		var out bytes.Buffer
		a := &app{Stdout: &out, Getenv: func(string) string { return "" }, Now: time.Now}
		v := client.VM{Name: "db", Owner: "h2", State: haven.VMRunning, Guest: &g}
		a.showVMs([]client.VM{v})
		a.showVM(v)
		return strings.Join(strings.Fields(out.String()), " ")
	}
	if text := show(client.GuestStatus{State: client.GuestUnknown, Detail: "nobody talks to it"}); strings.Contains(strings.ToLower(text), "guest") {
		t.Errorf("an unknown state is shown: %s", text)
	}
	detached := client.GuestStatus{
		State: client.GuestNotWorking, Reason: "detached", Label: "detached", Detail: "vnet3 is on no bridge",
		Response: "Haven does not move it", Fix: "ip link set vnet3 master br0",
	}
	for want, g := range map[string]client.GuestStatus{
		"MEMORY GUEST db running h2":     {State: client.GuestWorking},
		"Guest working":                  {State: client.GuestWorking},
		"db is running (detached) on h2": detached,
		"Guest not working: vnet3 is on no bridge. Haven does not move it. To repair it, run on h2: ip link": detached,
	} {
		if text := show(g); !strings.Contains(text, want) {
			t.Errorf("want %q in: %s", want, text)
		}
	}
}
