package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
)

func TestReturningHostIsCalledJoining(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		joining := false
		isReady := func() bool {
			var st client.Status
			if err := d.Ask(d.Master(), "/v1/status", &st); err != nil {
				return false
			}
			if text := fmt.Sprint(st.Sentence, st.Readiness.Problems, st.Capacity); strings.Contains(text, "data disk") {
				d.Broken("the status blames the data disk: %s", text)
			}
			joining = joining || strings.Contains(st.Readiness.Summary, string(d.h.ID)+": it is joining")
			return st.Readiness.State == client.ReadinessReady
		}
		// Raft calls an absent voter about every 10 s, so one of these returns comes well before a call.
		for _, away := range []time.Duration{60 * time.Second, 65 * time.Second} {
			d.h.PowerOff(false)
			d.Sleep(away)
			d.h.PowerOn()
			d.Until("readiness", 2*time.Minute, isReady)
		}
		if !joining {
			d.Broken("the status never said that the host is joining")
		}
	})
}
