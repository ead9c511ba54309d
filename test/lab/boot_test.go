//go:build lab

package lab_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

func TestHostAndBMCTakeTimeToBoot(t *testing.T) {
	t.Parallel()
	l, ctx := newLab(t, lab.Config{Hosts: 2}), t.Context()
	other, h := l.Host(1), l.Host(2)
	replug := func(b lab.Boot) {
		must.NoError(t, h.SetBoot(b))
		must.NoError(t, h.CutMains(ctx))
		must.NoError(t, h.RestoreMains(ctx))
	}
	replug(lab.Boot{POST: time.Hour, BMC: time.Hour, Restore: lab.RestoreOn})
	if pings(t, other, h.BMCAddress) || pings(t, other, h.Address) {
		t.Error("the host or its BMC answers before it has booted")
	}

	replug(lab.Boot{POST: time.Hour, BMC: time.Second, Restore: lab.RestorePrevious})
	must.Eventually(t, waitLimit, "the BMC reads on during the POST", func() bool {
		out, _ := ipmi(t, other, h, 3, "chassis", "power", "status")
		return out == "Chassis Power is on"
	})
	must.Value(ipmi(t, other, h, 3, "chassis", "power", "off"))(t)
	expectPower(t, other, h, "off")

	const post = 3 * time.Second
	replug(lab.Boot{POST: post, Restore: lab.RestorePrevious})
	expectPower(t, other, h, "off")
	begin := time.Now()
	must.Value(ipmi(t, other, h, 3, "chassis", "power", "on"))(t)
	must.Eventually(t, waitLimit, "the host answers", func() bool { return pings(t, other, h.Address) })
	if took := time.Since(begin); took < post {
		t.Errorf("the host answered after %v", took)
	}
	must.NoError(t, h.WaitReady(ctx))

	replug(lab.Boot{Restore: lab.RestoreOff})
	expectPower(t, other, h, "off")
	for _, bad := range []lab.Boot{{POST: -1}, {BMC: -1}, {Restore: "last"}} {
		if h.SetBoot(bad) == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}
