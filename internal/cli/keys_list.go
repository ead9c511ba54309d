package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
)

func (a *app) keysList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List each host's gossip keys by fingerprint", Args: cobra.NoArgs,
		Long: `List the fingerprints of each host's gossip keys. One key encrypts, and all
decrypt. A "new" key is installed for use next, and a "replaced" key is due for
removal. The next step of a rotation is shown at the end.`,
		Example: "  haven keys list\n  haven keys list -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathKeys, a.showKeys)
	}
	return cmd
}

func (a *app) showKeys(all client.Keys) {
	t := newTable("HOST", "FINGERPRINT", "USE", "MARK")
	for _, h := range all.Hosts {
		notes := []string{h.Trouble, labelled("skipped", h.Out)}
		if h.Fixed && len(h.Keys) > 0 && h.Begins != h.Keys[0].Fingerprint {
			notes = append(notes, "after a restart it would encrypt with "+h.Begins+": its keys are in a systemd credential, which you must change by hand")
		}
		if len(h.Keys) == 0 {
			t.row([]string{string(h.Host), "", "", ""}, notes...)
			continue
		}
		for i, k := range h.Keys {
			use := "decrypts"
			if k.Encrypts {
				use = "encrypts and decrypts"
			}
			if i < len(h.Keys)-1 {
				t.row([]string{string(h.Host), k.Fingerprint, use, string(k.Mark)})
			} else {
				t.row([]string{string(h.Host), k.Fingerprint, use, string(k.Mark)}, notes...)
			}
		}
	}
	a.printTable(t.byName())
	a.printf("\n")
	a.printWrapped("", nextKeyStepText(all.Next))
}

// nextKeyStepText says what comes next in a rotation.
func nextKeyStepText(s client.KeyStep) string {
	switch s.Do {
	case client.KeyStepAdd:
		return "No key rotation is in progress. Start one with 'haven keys rotate'."
	case "":
		return "Fix this first: " + s.Why + "."
	}
	return fmt.Sprintf("A key rotation is in progress; next: %s %s. Continue it with 'haven keys rotate'.", s.Do, s.Fingerprint)
}
