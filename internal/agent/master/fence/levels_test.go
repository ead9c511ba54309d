package fence

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/ledger"
)

// P1, P2: a BMC of another level that reports "on" voids a proof, and its level is tried next.
func TestDeviceThatReportsOnVoidsAProof(t *testing.T) {
	const on, off, gone = haven.PowerOn, haven.PowerOff, haven.PowerUnknown
	type level = []power.Device
	outlets := func() level { return level{deviceAnswering("a", off), deviceAnswering("b", off)} }
	for _, tt := range []struct {
		name   string
		levels []level
		want   haven.ProofKind // empty for none
		by     string          // the last level that the detail names
	}{
		{"the BMC loses its power with the outlets", []level{outlets(), {deviceAnswering("bmc", gone)}}, haven.ProofPowerOff, "level 1"},
		{"the BMC has power of its own and agrees", []level{outlets(), {deviceAnswering("bmc", off)}}, haven.ProofPowerOff, "level 1"},
		{"miscabled: the BMC's level is tried", []level{outlets(), {deviceAnswering("bmc", on, off)}}, haven.ProofPowerOff, "level 2"},
		{"miscabled, and one answer is lost", []level{outlets(), {deviceAnswering("bmc", gone, on, off)}}, haven.ProofPowerOff, "level 2"},
		{"miscabled, and the BMC is busy for a moment", []level{outlets(), {deviceAnswering("bmc", tooBusy, tooBusy, tooBusy, on, off)}}, haven.ProofPowerOff, "level 2"},
		{"the BMC has power of its own and stays busy", []level{outlets(), {deviceAnswering("bmc", tooBusy)}}, haven.ProofPowerOff, "level 1"},
		{"miscabled, and the BMC then fails", []level{outlets(), {deviceAnswering("bmc", on, gone)}}, "", "level 2"},
		{"miscabled, and the BMC is a program", []level{outlets(), {deviceAnswering("script", on, gone)}}, "", "level 2"},
		{"the BMC of an earlier level is back", []level{{deviceAnswering("bmc", slices.Concat(slices.Repeat([]haven.PowerState{gone}, 19), []haven.PowerState{on})...)}, outlets()}, "", "level 2"},
		{"an outlet is on while the BMC is off", []level{{deviceAnswering("bmc", off)}, {deviceAnswering("a", on)}}, haven.ProofPowerOff, "level 1"},
		{"a second BMC interface says on", []level{{deviceAnswering("bmc", off)}, {deviceAnswering("bmc-2", on, gone)}}, "", "level 2"},
		{"a storage key is still registered", []level{outlets(), {deviceAnswering("scsi", on)}}, haven.ProofPowerOff, "level 1"},
		{"a host that is cut off its storage is on", []level{{deviceAnswering("scsi", off)}, {deviceAnswering("bmc", on)}}, haven.ProofDevice, "level 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := fixtureWith(t, tt.levels...)
				d, _ := s.fenceFailed()
				var got haven.ProofKind
				if d.Proof != nil {
					got = d.Proof.Kind
				}
				if last := d.Detail[strings.LastIndex(d.Detail, "level "):]; got != tt.want || !strings.HasPrefix(last, tt.by) {
					t.Fatalf("proof %q: %s", got, d.Detail)
				}
				if tt.want != "" {
					return
				}
				if !strings.Contains(d.Detail, "check the cabling") {
					t.Errorf("no advice: %s", d.Detail)
				}
				if again, _ := s.fenceFailed(); again.Proof != nil {
					t.Errorf("the next attempt ignores the earlier reading of on: %s", again.Detail)
				}
			})
		})
	}
}

// P2: a device whose off must complete proves nothing earlier, whatever its status is.
func TestOnlyACompletedOffProves(t *testing.T) {
	const msgwait = time.Minute
	for _, tt := range []struct {
		name   string
		limit  time.Duration
		err    error
		proved bool
	}{{"completed", 2 * msgwait, nil, true}, {"out of time", msgwait / 2, nil, false}, {"failed", 2 * msgwait, errors.New("exit status 1"), false}} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sbd := &scriptedDevice{answers: []haven.PowerState{haven.PowerOff}, offDuration: msgwait, offErr: tt.err}
				s := fixtureWith(t, []power.Device{{Name: "sbd", Key: "sbd", Driver: sbd, Completion: tt.limit}})
				begun := time.Now()
				for range 2 {
					r, _ := sbd.Power(t.Context())
					s.master.power.Readings.Add("a", "sbd", r)
				}
				d, took := s.fenceFailed()
				if (d.Proof != nil) != tt.proved || tt.proved && took < msgwait || len(sbd.commands) != 1 {
					t.Errorf("proof %v after %s and %v: %v", d.Proof, took, sbd.commands, d.Err)
				}
				if got := s.master.power.Readings.AppendReadings(nil, "a", "m", begun, ledger.PowerTrust{}, func(time.Time) time.Duration { return 0 }); len(got) > 0 {
					t.Errorf("the detector is given %+v", got)
				}
			})
		})
	}
}

// The master would register the host's key for its own connection.
func TestMasterDoesNotUnfence(t *testing.T) {
	scsi := deviceAnswering("scsi", haven.PowerOff)
	scsi.OnAtBoot = true
	s := fixtureWith(t, []power.Device{scsi})
	if _, err := fencing.TurnOn(t.Context(), s.master.fence.Levels("a"), nil); !errors.Is(err, fencing.ErrOnAtBoot) {
		t.Errorf("on, with no other device: %v", err)
	}
	s = fixtureWith(t, []power.Device{scsi}, []power.Device{deviceAnswering("bmc", haven.PowerOn)})
	if detail, err := fencing.TurnOn(t.Context(), s.master.fence.Levels("a"), nil); err != nil || detail != `the BMC reports "on"` {
		t.Errorf("on, with a BMC: %s, %v", detail, err)
	}
	if d, _ := scsi.Driver.(*scriptedDevice); len(d.commands) > 0 {
		t.Errorf("the master sent %v", d.commands)
	}
}

func TestOnlyAPowerDeviceProvesPowerOff(t *testing.T) {
	scsi, pow := power.Device{Storage: true}, power.Device{}
	for want, level := range map[haven.ProofKind][]power.Device{haven.ProofDevice: {scsi, scsi}, haven.ProofPowerOff: {scsi, pow}} {
		if got := proofOf(level); got != want {
			t.Errorf("%d devices prove %s, want %s", len(level), got, want)
		}
	}
}
