package setup

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

func TestInitAdvisesNothingThatNeedsACluster(t *testing.T) {
	for _, failure := range []fencing.Failure{
		fencing.FailureAuth, fencing.FailurePrivilege, fencing.FailureUnreachable, fencing.FailureBusy, fencing.FailureUnsupported,
		fencing.FailureRejected, fencing.FailureNoState, fencing.FailureUnfit, fencing.FailureOther,
	} {
		var f findings
		f.firstHost(doctor.Seen{
			Facts:   make([]doctor.Facts, 1),
			Devices: []doctor.Devices{{Devices: []client.DeviceWord{{Failed: string(failure), Advice: failure.Advice()}}}},
		})
		if err := f.err(); err == nil || strings.Contains(err.Error(), "haven ") {
			t.Errorf("%s: %v", failure, err)
		}
	}
}
