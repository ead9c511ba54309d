package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
)

func carrier(c guestnet.Carrier) guestnet.Observation {
	return guestnet.Observation{Carrier: c}
}

func TestLostNetworkMovesAVMOnlyIfThatHelps(t *testing.T) {
	lostAt, networks := time.Unix(1e6, 0), []haven.GuestNetwork{{Kind: haven.NetworkBridge, Name: "br0"}}
	for name, tt := range map[string]struct {
		other    guestnet.Carrier
		move     *ledger.MoveRequest
		shutdown *ledger.Shutdown
		cause    ledger.MoveCause
		response string
	}{
		"older request":     {other: guestnet.CarrierUp, move: &ledger.MoveRequest{To: "c", At: lostAt.Add(-time.Hour)}, cause: ledger.MoveNetwork, response: "about to move"},
		"newer request":     {other: guestnet.CarrierUp, move: &ledger.MoveRequest{To: "c", At: lostAt.Add(time.Second)}, cause: ledger.MoveOperator, response: "an operator requested"},
		"cluster shutdown":  {other: guestnet.CarrierUp, shutdown: &ledger.Shutdown{}, response: "shutting down"},
		"unknown elsewhere": {response: "not known to work on any other host"},
		"down everywhere":   {other: guestnet.CarrierDown, response: "most hosts"},
	} {
		vm := &ledger.VM{ID: "web", Owner: "a", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, MoveRequest: tt.move}
		vm.Facts.Needs.Connected = networks
		s := &ledger.State{
			Level: ledger.MinLevel, Shutdown: tt.shutdown,
			Hosts: map[haven.HostID]*ledger.Host{"a": {ID: "a"}, "b": {ID: "b"}}, VMs: map[haven.VMID]*ledger.VM{vm.ID: vm},
		}
		in, cfg := Input{Hosts: map[haven.HostID]HostView{"a": {Connected: true}}}, Config{NetworkLost: haven.NetworkLostMigrate}
		answers := map[haven.HostID][]guestnet.Observation{"a": {carrier(guestnet.CarrierDown)}, "b": {carrier(tt.other)}}
		for _, in.Now = range []time.Time{lostAt, lostAt.Add(time.Minute)} {
			in.Networks = in.Networks.Next(guestnet.Round{Now: in.Now, Networks: networks, Answers: answers})
		}
		request, _ := dryRun(s, in, cfg).migrations.requestFor(s, vm)
		if _, response := NetworkStatus(s, vm, &in, &cfg); request.Cause != tt.cause || !strings.Contains(response, tt.response) {
			t.Errorf("%s: got %q and %q, want %q and %q", name, request.Cause, response, tt.cause, tt.response)
		}
	}
}
