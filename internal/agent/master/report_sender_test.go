package master

import (
	"testing"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/obs/prom"
)

func TestHostCannotReportForAnother(t *testing.T) {
	server := New(Deps{Metrics: prom.NewMetrics()}).Server
	_, err := server.ServeReport(t.Context(), "kvm-02", peer.Report{Host: "kvm-03"})
	if err == nil {
		t.Fatal("kvm-02 reported about kvm-03")
	}
}
