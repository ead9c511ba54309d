package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

// maxKeySteps bounds the steps of a rotation. It leaves room for finishing an interrupted rotation first.
const maxKeySteps = 10

func (a *app) keysRotate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rotate", Short: "Replace the gossip key on all hosts, without a restart", Args: cobra.NoArgs,
		Long: `Create a new gossip key, install it on every host, activate it, and remove the
old one. Each step is saved on all hosts before the next begins, so gossip is
never interrupted and restarts are safe.

The rotation stops if a host does not answer or a key file must be changed by
hand. Run the command again to continue. Hosts confirmed off are skipped:
copy the new key file to them before their agents start. Needs the admin role.`,
		Example: "  haven keys rotate --reason \"a disk was stolen\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		for range maxKeySteps {
			done, err := a.nextKeyStep(cmd, f)
			if done || err != nil {
				return err
			}
		}
		return errors.New("the key rotation did not finish; check its state with 'haven keys list'")
	}
	return cmd
}

// nextKeyStep performs the next step of a rotation, with its own timeout, and reports whether the rotation is
// complete.
func (a *app) nextKeyStep(cmd *cobra.Command, f *actFlags) (ended bool, err error) {
	s, err := f.dial(cmd.Context())
	if err != nil {
		return false, err
	}
	defer s.close()
	doc, err := s.get(client.PathKeys)
	if err != nil {
		return false, err
	}
	all, err := decode[client.Keys](doc)
	if err != nil {
		return false, err
	}
	step := all.Next
	if step.Do == "" {
		return false, exitError{ExitRefused, errors.New("the key rotation cannot continue: " + step.Why)}
	}
	if _, err := s.post(client.PathKeys+"/"+step.Do, f.withOperator(client.Act{Fingerprint: step.Fingerprint})); err != nil {
		return false, err
	}
	if !a.json() {
		what := map[string]string{
			client.KeyStepAdd:    "A new key is installed on every host.",
			client.KeyStepUse:    fmt.Sprintf("Every host encrypts with key %s.", step.Fingerprint),
			client.KeyStepRemove: fmt.Sprintf("Key %s is removed from every host.", step.Fingerprint),
		}[step.Do]
		a.printWrapped("", what)
	}
	if !step.Ends {
		return false, nil
	}
	doc, err = s.get(client.PathKeys)
	if err != nil {
		return false, err
	}
	if all, err = decode[client.Keys](doc); err != nil || all.Next.Do == client.KeyStepRemove {
		return false, err // There may be more old keys to remove.
	}
	if a.json() {
		a.printRaw(doc)
	}
	for _, h := range all.Hosts {
		if h.Out != "" {
			a.warnf("%s: %s", h.Host, h.Out)
		}
	}
	return true, nil
}
