package events

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestMessages(t *testing.T) {
	refused := &ledger.Act{
		By: "maria", What: "POST /v1/vms/vm1/start", Reason: "5m0s", Outcome: ledger.OutcomeRefused,
		Detail: "refused: start-vm: command rejected by the ledger: VM vm1 is not one that its user stopped",
	}
	for want, e := range map[string]ledger.Event{
		"h2 is confirmed off by maria (reason: proved dead)": {
			Kind: "host-proved-dead", Host: "h2", Text: "proved dead", Proof: &haven.Proof{Kind: haven.ProofOperator, By: "maria", Detail: "proved dead"},
		},
		`root created the API token "ci" (admin)`:                                                 {Kind: "operator-acted", Text: "root made the token ci, for a admin"},
		"maria tried to start vm1 (reason: 5m0s): vm1 is already running, or about to be started": {Kind: "operator-acted", Act: refused},
		"web is being restarted on h1":                                                            {Kind: "vm-ordered", Host: "h1", VM: "v", VMName: "web", Text: "web goes to h1"},
	} {
		if got := message(e); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
