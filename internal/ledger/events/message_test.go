package events

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestMessages(t *testing.T) {
	const uuid = "11111111-2222-4333-8444-555555555555"
	refused := &ledger.Act{
		By: "maria", What: "POST /v1/vms/" + uuid + "/start", Reason: "5m0s", Outcome: ledger.OutcomeRefused,
		Detail: "refused: start-vm: command rejected by the ledger: VM " + uuid + " is not protected",
	}
	for want, e := range map[string]ledger.Event{
		"h2 is confirmed off by maria (reason: proved dead)": {
			Kind: "host-proved-dead", Host: "h2", Text: "proved dead", Proof: &haven.Proof{Kind: haven.ProofOperator, By: "maria", Detail: "proved dead"},
		},
		`root created the API token "ci" (admin)`:                       {Kind: "operator-acted", Text: "root made the token ci, for a admin"},
		"maria tried to start vm1 (reason: 5m0s): vm1 is not protected": {Kind: "operator-acted", Act: refused, VMName: "vm1"},
		"web is being restarted on h1":                                  {Kind: "vm-ordered", Host: "h1", VM: "v", VMName: "web", Text: "web goes to h1"},
	} {
		if got := message(e); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
