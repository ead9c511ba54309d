package summary

import (
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// forPowerCycle returns the advice for a host that Haven has switched off and that is still down, while
// the host is expected to return by itself.
func (f Facts) forPowerCycle(in client.Incident, h client.Host) (a advice, expected bool) {
	switch {
	case !stillDown(in, h):
	case in.PowerOnDue:
		return waitFor("Haven is going to power %s on again.", in.Host), true
	case f.Now.Sub(in.PoweredOnAt) < haven.MaxBootDuration && h.Power.State != string(haven.PowerOff) && h.Helper.State != "alive":
		return waitFor("Haven has powered %s on again. It rejoins when it has booted.", in.Host), true
	}
	return advice{}, false
}

// whyStillOff returns a sentence that explains why Haven does not power a host on again, or "". The sentence
// has a leading space, so that it can be appended.
func whyStillOff(in client.Incident, h client.Host) string {
	if in.StaysOff == "" || !stillDown(in, h) || OnAgain(h) {
		return ""
	}
	return fmt.Sprintf(" %s stays off because %s.", in.Host, in.StaysOff)
}
