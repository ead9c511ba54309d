package summary

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestLongWaitForABootAsksForALookAtTheHost(t *testing.T) {
	const look = "Look at the console of h2. It may be booting, so its VMs wait for about 14 min. "
	for name, tt := range map[string]struct {
		change        func(*client.Host, *Facts)
		next, command string
	}{
		"it has power":      {func(*client.Host, *Facts) {}, look + "If it hangs, power it off", "haven fence off h2"},
		"it has no BMC":     {func(h *client.Host, _ *Facts) { h.Power.State = "none" }, look + "If it hangs or is off, boot it.", ""},
		"its BMC is wrong":  {func(h *client.Host, _ *Facts) { h.WrongDevice = "another GUID" }, look + "If it hangs or is off, boot it.", ""},
		"it has no VMs":     {func(_ *client.Host, f *Facts) { f.VMs = nil }, "Nothing yet", ""},
		"the wait is short": {func(_ *client.Host, f *Facts) { f.BootWaits["h2"] = time.Minute }, "Nothing yet", ""},
		"its helper writes": {func(h *client.Host, _ *Facts) { h.Helper.State = "alive" }, "Nothing yet", ""},
	} {
		h := client.Host{Host: "h2", Verdict: haven.VerdictFailed, Power: client.PathView{State: string(haven.PowerOn)}}
		f := Facts{
			BootWaits: map[haven.HostID]time.Duration{"h2": 14*time.Minute + 10*time.Second},
			VMs:       func(haven.HostID) (protected, unprotected []string) { return []string{"db"}, nil },
		}
		tt.change(&h, &f)
		if a := f.adviceFor(h, h.Verdict, haven.Hold{Reason: haven.HoldAfterOutage}); !strings.HasPrefix(a.next, tt.next) || a.command != tt.command {
			t.Errorf("%s: %+v", name, a)
		}
	}
}
