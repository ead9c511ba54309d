package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestLeaseViewSaysWhetherItIsHeldOrWhyNot(t *testing.T) {
	lease := haven.Lease{Serial: 1, Term: 10 * time.Second}
	held, revoked := ledger.HostLease{Held: lease}, ledger.HostLease{Held: lease, Revocations: 1}
	reports, off := recovery.HostView{Connected: true}, &haven.Proof{Boot: "b"}
	withdrawn := recovery.HostView{Lease: recovery.LeaseView{Serial: 1, Count: fencing.TimeCount{Boot: "b", Withdrawn: true}}}
	for name, tt := range map[string]struct {
		host ledger.Host
		seen recovery.HostView
		want client.HostLease
	}{
		"held":      {ledger.Host{Lease: held}, reports, client.HostLease{Held: true, Term: 10_000}},
		"revoked":   {ledger.Host{Lease: revoked, Proof: off}, recovery.HostView{}, client.HostLease{Held: true, Term: 10_000, Revoked: true}},
		"off":       {ledger.Host{Lease: held, Proof: off}, recovery.HostView{}, client.HostLease{WhyNot: "it is confirmed off"}},
		"withdrawn": {ledger.Host{Lease: held}, withdrawn, client.HostLease{WhyNot: "its last heartbeat withdrew the lease"}},
		"silent":    {ledger.Host{}, recovery.HostView{}, client.HostLease{WhyNot: "its agent does not report"}},
		"beginning": {ledger.Host{}, reports, client.HostLease{}},
		"unfit":     {ledger.Host{}, recovery.HostView{Connected: true, Lease: recovery.LeaseView{WhyNot: "it is a VM"}}, client.HostLease{WhyNot: "it is a VM"}},
	} {
		tt.host.Boot = "b"
		if got := leaseView(&tt.host, tt.seen); *got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, *got, tt.want)
		}
	}
}
