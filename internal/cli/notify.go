package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) notify() *cobra.Command {
	return group("notify", "Test notifications", "  haven notify test", a.notifyTest())
}

func (a *app) notifyTest() *cobra.Command {
	cmd := &cobra.Command{
		Use: "test", Short: "Send a test event to the notification targets", Args: cobra.NoArgs,
		Long: `Send a test event to each target in the notify section, and show the result. The
agent that you ask sends it. Any agent can become the master, so test them all
(--server).

An SNMP trap counts as delivered once it is sent; only an inform is
acknowledged. Exits with 1 if a delivery fails.`,
		Example: "  haven notify test\n  haven notify test --target ops\n  haven notify test --server kvm-02",
	}
	to := a.addTargetFlags(cmd)
	name := cmd.Flags().String("target", "", "only the target of this `name`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		doc, err := s.post(client.PathNotifyTest, client.NotifyTest{Target: *name})
		if err != nil {
			return err
		}
		tested, err := decode[client.NotifyTested](doc)
		if err != nil {
			return err
		}
		failed := 0
		for _, o := range tested.Targets {
			if o.Error != "" {
				failed++
			}
		}
		if a.json() {
			a.printRaw(doc)
		} else {
			a.showTested(tested)
		}
		if failed > 0 {
			return fmt.Errorf("%d of %s could not be notified", failed, plain.Count(len(tested.Targets), "target"))
		}
		return nil
	}
	return cmd
}

func (a *app) showTested(t client.NotifyTested) {
	for _, o := range t.Targets {
		took := (time.Duration(o.Took) * time.Millisecond)
		if o.Error == "" {
			a.printWrapped("", fmt.Sprintf("%s (%s): sent by %s in %s", o.Target, o.Type, t.By, took))
		} else {
			a.printWrapped("", fmt.Sprintf("%s (%s): FAILED after %s: %s", o.Target, o.Type, took, o.Error))
		}
	}
}
