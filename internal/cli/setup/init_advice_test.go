package setup

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
)

func TestInitAdvisesNothingThatNeedsACluster(t *testing.T) {
	for _, failure := range []fencing.Failure{
		fencing.FailureAuth, fencing.FailurePrivilege, fencing.FailureUnreachable, fencing.FailureBusy, fencing.FailureUnsupported,
		fencing.FailureRejected, fencing.FailureNoState, fencing.FailureUnfit, fencing.FailureOther,
	} {
		var f findings
		f.checkFirstHost(doctor.Collected{
			Facts:   make([]doctor.Facts, 1),
			Devices: []doctor.Devices{{Devices: []client.DeviceStatus{{Failed: string(failure), Advice: failure.Advice()}}}},
		})
		if err := f.err(); err == nil || strings.Contains(err.Error(), "haven ") {
			t.Errorf("%s: %v", failure, err)
		}
	}
}

func TestInitWarnsOfAMountThatGivesUp(t *testing.T) {
	var f findings
	f.checkFirstHost(doctor.Collected{Facts: []doctor.Facts{{
		Stores: []doctor.Store{{Mount: &doctor.Mount{Point: "/mnt/nfs1"}}},
		System: doctor.System{FragileMounts: []mountpoint.Fragile{{Point: "/home"}, {Point: "/mnt/nfs1", NFS: true, AtBoot: true}}},
	}}})
	if f.err() != nil || len(f.warnings) != 1 || !strings.Contains(f.warnings[0], "/mnt/nfs1 has a mount that does not keep trying") {
		t.Errorf("got %q, %v", f.warnings, f.err())
	}
}
