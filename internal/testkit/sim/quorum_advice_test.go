package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
)

func TestOnlyTheVerboseStatusPrintsAQuorumRecovery(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"after the other voters lost power": func(l lifecycle) {
			l.cutAllPower()
			l.at.PowerOn()
			l.Sleep(30 * time.Second)
			l.expect("haven incidents", cli.ExitOK, "may be out of date", "!recover-quorum")
			l.expect("haven doctor", cli.ExitUnhealthy, "!recover-quorum")
			l.expect("haven status", cli.ExitOK, "status --verbose", "!recover-quorum")
			l.expect("haven status --check", cli.ExitUnhealthy, "Bring back 1 ", "!recover-quorum")
			l.expect("haven status --verbose", cli.ExitOK, "run on "+string(l.at.ID)+": systemctl stop havend && havend --recover-quorum")
		},
	})
}
