package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
)

// fakeLightBMC is a BMC with an identify light. It records the commands that it receives.
type fakeLightBMC struct {
	fakeBMC
	commands []string
}

func (l *fakeLightBMC) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	return l.record(ctx, string(action), permit)
}

func (l *fakeLightBMC) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	return l.record(ctx, "light "+length.String(), permit)
}

func (l *fakeLightBMC) record(ctx context.Context, what string, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	l.commands = append(l.commands, what)
	return nil
}

// A valid blink request goes from the socket to the BMC and into the audit log; an invalid one reaches neither.
// The same holds through a delegate, which needs a permit as for every command (P3).
func TestBlinkRequestReachesBMCAndAuditLog(t *testing.T) {
	d := newDepsWithHosts(t, 75, 1)
	localBMC, remoteBMC := &fakeLightBMC{}, &fakeLightBMC{}
	withFences(&d, map[haven.HostID][][]power.Device{
		"kvm-01": {{{Name: "bmc", Key: "bmc-1", Driver: localBMC}, {Name: "strip", Key: "strip-1", Driver: &fakeBMC{err: fencing.ErrUnsupported}}}},
		"kvm-02": {{{Name: "bmc", Key: "bmc-2", Driver: remoteBMC}}},
	})
	local, err := netx.Real{}.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d.Local = local
	a := run(t, d)
	for registered := false; !registered || a.detect.Loop.Lag.OK() != haven.Yes; {
		a.ledger.View(func(s *ledger.State, _ ledger.Position) { registered = s.Hosts["kvm-01"] != nil })
		time.Sleep(10 * time.Millisecond)
	}

	post := func(action, body string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+local.Addr().String()+"/v1/hosts/kvm-01/fence/"+action, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	for _, tt := range []struct {
		name, action, body string
		code               int
		want               string
	}{
		{"default duration", "blink", `{"by":"maria","reason":"which is it"}`, 200, "light to blink; fence device strip cannot be used"},
		{"the shortest", "blink", `{"by":"maria","light_s":1}`, 200, "to blink for 1 s;"},
		{"the longest", "blink", `{"by":"maria","light_s":255,"reason":"rack 4"}`, 200, "to blink for 4 min 15 s;"},
		{"light off", "blink", `{"by":"maria","light_s":0,"reason":"found"}`, 200, "the BMC turned the light off;"},
		{"more than a byte holds", "blink", `{"by":"maria","light_s":256}`, 400, "want 1 to 255, or 0"},
		{"negative", "blink", `{"by":"maria","light_s":-1}`, 400, "want 1 to 255, or 0"},
		{"half a second", "blink", `{"by":"maria","light_s":0.5}`, 400, "bad request"},
		{"with another action", "on", `{"by":"maria","light_s":30}`, 400, "light_s applies only to blink"},
	} {
		if code, text := post(tt.action, tt.body); code != tt.code || !strings.Contains(text, tt.want) {
			t.Errorf("%s: %d, %s", tt.name, code, text)
		}
	}
	if want := []string{"light 4m15s", "light 1s", "light 4m15s", "light 0s"}; !slices.Equal(localBMC.commands, want) {
		t.Errorf("the BMC received %q", localBMC.commands)
	}
	var entries []string
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, entry := range s.AuditLog {
			entries = append(entries, fmt.Sprintf("%s %s: %s", entry.Action, entry.Host, entry.Reason))
		}
	})
	if want := []string{"blink kvm-01: which is it", "blink kvm-01: light for 1 s", "blink kvm-01: light for 255 s: rack 4", "blink kvm-01: light out: found"}; !slices.Equal(entries, want) {
		t.Errorf("the ledger has %q", entries)
	}

	// Through a delegate. One agent plays both sides, over real sockets.
	r := power.Relayed{Devices: a.power, Host: "kvm-02", Dev: a.power.Direct("kvm-02").Levels[0][0]}
	var permit error
	order := func(action haven.FenceAction, seconds int) error {
		return r.SendThroughDelegate(t.Context(), "kvm-01", peer.PowerRequest{Action: action, Light: &seconds}, func(context.Context) error { return permit })
	}
	if err := errors.Join(order(haven.ActionBlink, 30), order(haven.ActionBlink, 0)); err != nil {
		t.Error(err)
	}
	for _, bad := range []error{order(haven.ActionBlink, 256), order(haven.ActionBlink, -1), order(haven.ActionOff, 30)} {
		if !errors.Is(bad, fencing.ErrUnsupported) {
			t.Errorf("an invalid light request: %v", bad)
		}
	}
	permit = errors.New("a newer master leads")
	if err := order(haven.ActionBlink, 30); !errors.Is(err, fencing.ErrNotPermitted) {
		t.Errorf("without a permit: %v", err)
	}
	if want := []string{"light 30s", "light 0s"}; !slices.Equal(remoteBMC.commands, want) {
		t.Errorf("the BMC behind the delegate received %q", remoteBMC.commands)
	}
	remoteBMC.commands = nil
	if err := r.Light(t.Context(), 2*time.Second, nil); err != nil || !slices.Equal(remoteBMC.commands, []string{"light 2s"}) {
		t.Errorf("without a delegate: %v, %q", err, remoteBMC.commands)
	}
}
