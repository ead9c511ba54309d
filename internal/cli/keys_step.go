package cli

import (
	"encoding/base64"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki/seal"
)

// These commands perform single steps of a key rotation. They are for keys generated elsewhere, and for cases that
// 'haven keys rotate' leaves to the operator.

func (a *app) keysInstall() *cobra.Command {
	cmd := &cobra.Command{
		Use: "install FILE", Short: "Install a gossip key on every host, for decryption only", Args: cobra.ExactArgs(1),
		Long: `Install the first key in FILE on every host. It is not used for encryption until
'haven keys use'. Needs the admin role.`,
		Example: "  haven keys generate ./new.key\n  haven keys install ./new.key",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		lines, _, err := config.LoadSecrets(args[0])
		if err != nil {
			return fmt.Errorf("cannot read the key: %w", err)
		}
		key, err := base64.StdEncoding.DecodeString(lines[0].Reveal())
		if err != nil || (len(key) != 16 && len(key) != 24 && len(key) != 32) {
			return fmt.Errorf("the first key in %s is not 16, 24 or 32 bytes in base64", args[0])
		}
		return f.postAction(cmd.Context(), client.PathKeys+"/"+client.KeyStepAdd, client.Act{Key: key},
			fmt.Sprintf("Key %s is installed on every host. Activate it with 'haven keys use %s'.", seal.KeyID(key), seal.KeyID(key)))
	}
	return cmd
}

func (a *app) keysUse() *cobra.Command {
	return a.keyStep(client.KeyStepUse, "Every host encrypts with key %s.", &cobra.Command{
		Use: "use FINGERPRINT", Short: "Make an installed key the active one on every host",
		Long: `Make every host encrypt with an installed key. The command is refused while any
host lacks the key. Needs the admin role.`,
		Example: "  haven keys list\n  haven keys use 3f5a9c01d2e4b678",
	})
}

func (a *app) keysRemove() *cobra.Command {
	return a.keyStep(client.KeyStepRemove, "Key %s is removed from every host.", &cobra.Command{
		Use: "remove FINGERPRINT", Short: "Remove a gossip key from every host",
		Long: `Remove a key from every host. The command is refused while a host encrypts with
it, or would after a restart. Needs the admin role.`,
		Example: "  haven keys list\n  haven keys remove 3f5a9c01d2e4b678",
	})
}

func (a *app) keyStep(do, done string, cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.postAction(cmd.Context(), client.PathKeys+"/"+do, client.Act{Fingerprint: args[0]}, fmt.Sprintf(done, args[0]))
	}
	return cmd
}
