package netwatch

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/netx/ether"
)

func TestOnlyAuthenticFramesOnTheVLANCount(t *testing.T) {
	keys, br0 := [][]byte{[]byte("new"), []byte("old")}, haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0", VLAN: 20}
	w := New(Deps{Config: config.NewLive(config.Default(config.ProfileNormal)), Keys: func() [][]byte { return keys }})
	now := time.Unix(1, 0)
	step := func(after time.Duration, complete bool, vlan uint16, payload []byte) *guestnet.Probe {
		now = now.Add(after)
		w.tick(now, map[string]*device{"eth1": {complete: complete, frames: map[uint16][]ether.Frame{vlan: {{Type: ether.TypeProbe, Payload: payload}}}}})
		path := uplink.Result{Carrier: guestnet.CarrierUp, Devices: []string{"eth1"}, VLAN: 20}
		return w.observe(now, []guestnet.Question{{Network: br0}}, []uplink.Result{path})[0].Probe
	}
	stamp := guestnet.Stamp{Run: 7, Count: 9}
	good := seal(keys[1], br0, stamp)
	bad := [][]byte{nil, good[:probeBytes-1], seal([]byte("another cluster"), br0, stamp), seal(keys[0], haven.GuestNetwork{Name: "br1"}, stamp)}
	for i := range good {
		bad = append(bad, slices.Concat(good[:i], []byte{good[i] ^ 1}, good[i+1:]))
	}
	for _, payload := range bad {
		if p := step(time.Second, true, 20, payload); len(p.Heard) > 0 {
			t.Fatalf("it accepts %x", payload)
		}
	}
	if p := step(time.Second, true, 0, good); len(p.Heard) > 0 || !p.Listened || p.Sent {
		t.Errorf("after a frame on another VLAN: %+v", p)
	}
	if p := step(time.Second, false, 20, append(good, 0, 0)); !slices.Equal(p.Heard, []guestnet.Stamp{stamp}) || p.Listened {
		t.Errorf("after a padded frame in a flood: %+v", p)
	}
	for range minProbeIntervals {
		step(time.Second, true, 20, nil)
	}
	if p := step(time.Second, true, 20, nil); len(p.Heard) > 0 || !p.Listened {
		t.Errorf("after a silence: %+v", p)
	}
	if p := step(time.Minute, true, 20, nil); p.Listened {
		t.Errorf("after a stall of the agent: %+v", p)
	}
}
