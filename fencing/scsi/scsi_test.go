package scsi

import (
	"context"
	"errors"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// canned answers by the action and the device. "make scsi" tests the driver against the real programs.
type canned struct {
	output     map[string]string
	attentions int
}

func (c *canned) Run(_ context.Context, args []string, _ string) (stdout, stderr []byte, err error) {
	if c.attentions--; c.attentions >= 0 {
		return nil, []byte("PR in (Read keys): Unit attention"), errors.New("exit status 6")
	}
	out, ok := c.output[args[1]+args[3]]
	if !ok {
		return nil, []byte("error opening file"), errors.New("exit status 52")
	}
	return []byte(out), nil, nil
}

// idleAgent reports success without doing anything, as the agents do if they do not find the key.
type idleAgent struct{ fencing.Driver }

func (idleAgent) Set(context.Context, haven.FenceAction, fencing.Permit) error { return nil }

// TestOffNeedsEveryLUNReserved also checks that a cut succeeds only when the device then reads off (P2, P5).
func TestOffNeedsEveryLUNReserved(t *testing.T) {
	const (
		others     = "  PR generation=0x3, 1 registered reservation key follows:\n    0xb2\n"
		both       = "  PR generation=0x2, \t2 registered reservation keys follow:\n    0xb2\n    0x00A1\n"
		none       = "  PR generation=0x0, there are NO registered reservation keys\n"
		reserved   = "  PR generation=0x3, Reservation follows:\n    Key=0xb2\n    scope: LU_SCOPE,  type: Write Exclusive, registrants only\n"
		unreserved = "  PR generation=0x0, there is NO reservation held\n"
	)
	for _, tt := range []struct {
		name, keys, reservation string // of the second LUN
		attentions              int
		want                    haven.PowerState
	}{
		{"cut off", others, reserved, 0, haven.PowerOff},
		{"after a unit attention", others, reserved, 2, haven.PowerOff},
		{"endless unit attentions", others, reserved, 100, haven.PowerUnknown},
		{"key on one LUN", both, reserved, 0, haven.PowerOn},
		{"no reservation", others, unreserved, 0, haven.PowerUnknown},
		{"array restarted", none, unreserved, 0, haven.PowerUnknown},
		{"truncated list", both[:len(both)-11], reserved, 0, haven.PowerUnknown},
		{"no output", "", reserved, 0, haven.PowerUnknown},
	} {
		t.Run(tt.name, func(t *testing.T) {
			program := &canned{map[string]string{"-k/a": others, "-r/a": reserved, "-k/b": tt.keys, "-r/b": tt.reservation}, tt.attentions}
			d, err := New(Config{Agent: idleAgent{}, Persist: program, Blockdev: program, Devices: []string{"/a", "/b"}, Key: 0xa1})
			if err != nil {
				t.Fatal(err)
			}
			if r, err := d.Power(t.Context()); r.State != tt.want || (err != nil) != (tt.want == haven.PowerUnknown) {
				t.Errorf("got %s, %v; want %s", r.State, err, tt.want)
			}
			if err := d.Set(t.Context(), haven.ActionOff, nil); (err == nil) != (tt.want == haven.PowerOff) {
				t.Errorf("off returns %v", err)
			}
		})
	}
}

type failingAgent struct {
	fencing.Driver
	err error
}

func (a failingAgent) Set(context.Context, haven.FenceAction, fencing.Permit) error { return a.err }

// TestHostWithoutTheLUN: its failures are of the kind for which the master tries another host.
func TestHostWithoutTheLUN(t *testing.T) {
	for agentErr, want := range map[error]fencing.Failure{
		errors.New("exit status 1"): fencing.FailureUnreachable, fencing.ErrNotPermitted: fencing.FailureNotPermitted,
	} {
		d, err := New(Config{Agent: failingAgent{err: agentErr}, Persist: &canned{}, Blockdev: &canned{}, Devices: []string{"/a"}, Key: 1})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Power(t.Context()); !errors.Is(err, fencing.ErrUnreachable) {
			t.Errorf("the reading returns %v", err)
		}
		if err := d.Set(t.Context(), haven.ActionOff, nil); fencing.FailureOf(err) != want {
			t.Errorf("off returns %v, want %s", err, want)
		}
	}
}

// impatientAgent clears one unit attention and fails on the next, as fence_scsi does.
type impatientAgent struct {
	fencing.Driver
	lun *canned
}

func (a impatientAgent) Set(ctx context.Context, _ haven.FenceAction, _ fencing.Permit) error {
	a.lun.attentions--
	_, _, err := a.lun.Run(ctx, []string{"-i", "-k", "-d", "/a"}, "")
	return err
}

func TestAgentMeetsNoUnitAttentions(t *testing.T) {
	for _, action := range []haven.FenceAction{haven.ActionOff, haven.ActionOn} {
		lun := &canned{map[string]string{"-k/a": "1 registered reservation key follows:\n 0xb2\n", "-r/a": "Key=0xb2"}, 3}
		d, err := New(Config{Agent: impatientAgent{lun: lun}, Persist: lun, Blockdev: lun, Devices: []string{"/a"}, Key: 0xa1})
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Set(t.Context(), action, nil); err != nil {
			t.Errorf("%s: %v", action, err)
		}
	}
}
