package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
)

func TestAdviceForASilentHostWhoseAgentWasStoppedWorks(t *testing.T) {
	whenReady(t, installed(5, setup.Plan{}), func(d *desk) {
		d.h.StopAgent()
		d.Sleep(10 * time.Second)
		d.h.PowerOff(true)
		d.Sleep(2 * time.Minute)
		d.expect("haven status --verbose", cli.ExitOK, "haven fence confirm {host} --force", "!haven fence confirm {host} [^-]")
		d.expect("haven fence confirm {host} --yes --by ann --reason checked", cli.ExitRefused, "--force")
		d.expect("haven fence confirm {host} --force --yes --by ann --reason checked", cli.ExitOK)
		d.Recovered(time.Minute, d.h.N())
	})
}
