package predict

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
)

func TestDeviceTestOfSurvivingHostsCounts(t *testing.T) {
	now := time.Unix(1000, 0)
	// The result was last seen age seconds ago, and first seen since seconds ago.
	result := func(failed fencing.Failure, age, since int64) client.DeviceStatus {
		return client.DeviceStatus{Device: "bmc", Failed: string(failed), Tested: time.Unix(1000-age, 0), Since: time.Unix(1000-since, 0), Age: client.Millis(1000 * age)}
	}
	const ok, gone, auth = fencing.FailureNone, fencing.FailureUnreachable, fencing.FailureAuth
	for name, tt := range map[string]struct {
		own, b, c client.DeviceStatus
		want      fencing.Failure
	}{
		"only the master reaches it":     {result(ok, 1, 900), result(gone, 30, 90), result(gone, 40, 100), gone},
		"one survivor reaches it":        {result(gone, 1, 900), result(gone, 5, 90), result(ok, 40, 900), ok},
		"it died after the others' test": {result(gone, 1, 1), result(ok, 30, 900), result(ok, 40, 900), gone},
		"it was just repaired":           {result(ok, 1, 1), result(gone, 30, 90), result(gone, 40, 100), ok},
		"it refuses the master":          {result(auth, 50, 50), result(ok, 1, 900), result(ok, 1, 900), auth},
		"it refuses one survivor":        {result(ok, 1, 900), result(auth, 50, 50), result(ok, 1, 900), auth},
		"it was busy once":               {result(ok, 1, 900), result(fencing.FailureBusy, 1, 1), result(ok, 50, 900), ok},
	} {
		others := map[haven.HostID]standby{}
		for id, w := range map[haven.HostID]client.DeviceStatus{"b": tt.b, "c": tt.c} {
			others[id] = standby{at: now, Devices: map[haven.HostID][]client.DeviceStatus{"a": {w}}}
		}
		if got, _, found := survivorsTest(now, "a", tt.own, others); !found || got.Failed != string(tt.want) {
			t.Errorf("%s: got %q, want %q", name, got.Failed, tt.want)
		}
	}
	if _, _, found := survivorsTest(now, "a", result(ok, 1, 1), nil); found {
		t.Error("the master's own test counts although no voter has answered")
	}
	if _, _, found := survivorsTest(now, "a", result(ok, 1, 1), map[haven.HostID]standby{"b": {tooOld: true}}); !found {
		t.Error("the master's own test does not count during an upgrade")
	}
}
