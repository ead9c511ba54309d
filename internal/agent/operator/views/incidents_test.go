package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestIncidentShowsWhenTheVMRanAgain(t *testing.T) {
	at := func(s int) time.Time { return time.Date(2026, 3, 1, 12, 0, s, 0, time.UTC) }
	for name, tt := range map[string]struct{ ordered, recorded, until, want time.Time }{
		"recorded at once":                {at(2), at(3), at(3), at(3)},
		"recorded late":                   {at(2), at(9), at(3), at(3)},
		"still down after a failed start": {at(2), at(3), time.Time{}, at(3)},
		"ordered again after the outage":  {at(20), at(21), at(3), at(21)},
	} {
		vm := &ledger.VM{
			Order:   &ledger.OrderRecord{CommittedAt: tt.ordered, ReportedAt: tt.recorded},
			Outages: []ledger.Outage{{Incident: "i1", Boot: haven.BootID("b1"), From: at(0), Until: tt.until, Dated: true}},
		}
		vm.Order.Incident = "i1"
		vm.Order.Target = "kvm-02"
		if !tt.until.IsZero() {
			vm.Outages[0].To = "kvm-02"
		}
		if v := freedVM(vm, "i1"); !v.DownSince.Equal(at(0)) || !v.ReportedAt.Equal(tt.want) {
			t.Errorf("%s: down from %v to %v, want from %v to %v", name, v.DownSince, v.ReportedAt, at(0), tt.want)
		}
	}
}
