package power

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// Each kind of failure causes one notice, with advice. The test sends the BMC no power command.
func TestDeviceTestReportsEachKindOfFailure(t *testing.T) {
	b, err := ipmitest.Start("127.0.0.1:0", ipmitest.Config{Accounts: []ipmitest.Account{
		{Name: "haven", Password: "s3cret", Privilege: ipmitest.Operator}, {Name: "viewer", Password: "s3cret", Privilege: ipmitest.User},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	user, password := "haven", "s3cret"
	driver := func() fencing.Driver {
		d, err := ipmi.New(ipmi.Config{
			Net: netx.Real{}, Address: b.Addr(), Username: user, PacketTimeout: 50 * time.Millisecond, Attempts: 2,
			Password: func() (string, error) { return password, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	a, n := newDevices(map[haven.HostID][][]Device{"kvm-03": {{{Name: "bmc", Key: "k", Address: "k"}}}})
	a.d.Consensus.SetLeading(&consensus.Leadership{})
	m := prom.NewMetrics()
	a.MeasureDevices(m)
	for _, tt := range []struct {
		name           string
		user, password string
		faults         func(*ipmitest.Faults)
		want           fencing.Failure
		kind, do       string // of the notice; empty if nothing changed
	}{
		{name: "working", user: "haven", password: "s3cret"},
		{name: "wrong password", user: "haven", password: "wr0ng-pw", want: fencing.FailureAuth, kind: notify.KindDeviceBad, do: "password"},
		{name: "insufficient privilege", user: "viewer", password: "s3cret", want: fencing.FailurePrivilege, kind: notify.KindDeviceBad, do: "OPERATOR"},
		{name: "sessions taken", user: "haven", password: "s3cret", faults: func(f *ipmitest.Faults) { f.RefuseSessions = true }, want: fencing.FailureBusy, kind: notify.KindDeviceBad, do: "session"},
		{name: "dead", user: "haven", password: "s3cret", faults: func(f *ipmitest.Faults) { f.Dead = true }, want: fencing.FailureUnreachable, kind: notify.KindDeviceBad, do: "address"},
		{name: "working again", user: "haven", password: "s3cret", faults: func(f *ipmitest.Faults) { *f = ipmitest.Faults{} }, kind: notify.KindDeviceGood},
	} {
		t.Run(tt.name, func(t *testing.T) {
			user, password, n.events = tt.user, tt.password, nil
			if tt.faults != nil {
				b.SetFaults(func(f *ipmitest.Faults) { *f = ipmitest.Faults{}; tt.faults(f) })
			}
			a.recordTest(t.Context(), fencing.TestDevice(t.Context(), fencing.Device{Host: "kvm-03", Key: "k", Driver: driver()}, true))
			w := a.ViewDevices("kvm-03", ledger.PowerTrust{}, time.Now())[0]
			if w.Failed != string(tt.want) || w.Tested.IsZero() || (tt.want == "") != (w.Power == haven.PowerOn) || (tt.want == "") != (w.Advice == "") {
				t.Errorf("%+v", w)
			}
			if strings.Contains(w.Detail, tt.password) && tt.want != "" {
				t.Errorf("the password is leaked: %s", w.Detail)
			}
			switch {
			case tt.kind == "" && len(n.events) > 0:
				t.Errorf("notices %+v", n.events)
			case tt.kind != "" && (len(n.events) != 1 || n.events[0].Kind != tt.kind || !strings.Contains(n.events[0].Do, tt.do)):
				t.Errorf("notices %+v, want %s with %q", n.events, tt.kind, tt.do)
			}
			page := httptest.NewRecorder()
			m.Handler().ServeHTTP(page, httptest.NewRequestWithContext(t.Context(), "GET", "/metrics", nil))
			ok := map[bool]int{true: 1}[tt.want == ""]
			for _, want := range []string{fmt.Sprintf(`haven_fence_device_ok{device="bmc",host="kvm-03"} %d`, ok), `haven_fence_device_test_age_seconds{device="bmc",host="kvm-03"} `} {
				if !strings.Contains(page.Body.String(), want) {
					t.Errorf("%s is not shown", want)
				}
			}
		})
	}
	if cmds := b.Commands(); len(cmds) > 0 {
		t.Errorf("the BMC received %v", cmds)
	}
}

// An account with too few privileges is reported, and its reading still counts.
func TestReadOnlyAccountIsReportedButItsReadingCounts(t *testing.T) {
	a, n := newDevices(map[haven.HostID][][]Device{"h": {{{Name: "bmc", Key: "k", Address: "k"}}}})
	a.d.Consensus.SetLeading(&consensus.Leadership{})
	now := time.Now()
	a.recordTest(t.Context(), fencing.TestResult{
		Host: "h", Key: "k", Reading: fencing.Reading{State: haven.PowerOn, Start: now, Finish: now},
		Weak: fmt.Errorf("%w: role ReadOnly", fencing.ErrPrivilege),
	})
	if result, _ := a.tests.Get("k"); result.Failure != fencing.FailurePrivilege || result.Reading.State != haven.PowerOn {
		t.Errorf("%+v", result)
	}
	if len(n.events) != 1 || !strings.Contains(n.events[0].Text, "privilege") || a.Readings.PowerView("h", now, time.Time{}).State != "on" {
		t.Errorf("%+v, %+v", n.events, a.Readings.PowerView("h", now, time.Time{}))
	}
	if errors.Is(fencing.ErrUnreachable, fencing.ErrPrivilege) {
		t.Error("ErrUnreachable matches ErrPrivilege")
	}
}

// Only the master reports that a BMC fails or works again.
func TestOnlyTheMasterReportsDeviceFailures(t *testing.T) {
	a, n := newDevices(nil)
	bad := errors.New("wrong password")
	tested := func(host haven.HostID, key string, err error) {
		a.recordTest(t.Context(), fencing.TestResult{Host: host, Key: key, Err: err})
	}
	tested("kvm-03", "10.1.0.13:623", bad)
	if len(n.events) != 0 {
		t.Errorf("a follower sent notices: %+v", n.events)
	}
	a.d.Consensus.SetLeading(&consensus.Leadership{})
	tested("kvm-02", "10.1.0.12:623", nil) // it always worked
	tested("kvm-03", "10.1.0.13:623", bad)
	tested("kvm-03", "10.1.0.13:623", bad)
	tested("kvm-03", "10.1.0.13:623", nil)
	if len(n.events) != 3 || n.events[0].ID != n.events[1].ID || n.events[0].Kind != notify.KindDeviceBad || n.events[2].Kind != notify.KindDeviceGood || !strings.Contains(n.events[0].Text, "wrong password") {
		t.Errorf("%+v", n.events)
	}
}
