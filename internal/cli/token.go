package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

func (a *app) token() *cobra.Command {
	return group("token", "Create, list and revoke bearer tokens", `  haven token create wall --role viewer
  haven token list
  haven token revoke wall`, a.tokenCreate(), a.tokenList(), a.tokenRevoke())
}

func (a *app) tokenCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create NAME --role ROLE", Short: "Create a bearer token and print its secret once", Args: cobra.ExactArgs(1),
		Long: `Create a bearer token for the dashboard, or for a program without a certificate.
It is valid on every agent until it expires or is revoked. The secret is shown
only once, because the cluster keeps only its hash. The token's name appears in
the audit log.`,
		Example: "  haven token create wall --role viewer --days 365\n  haven token create maria --role operator --by maria",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	role := cmd.Flags().String("role", "", "viewer, operator or admin (required)")
	days := cmd.Flags().Int("days", 90, "how many `days` it is valid")
	must(cmd.MarkFlagRequired("role"))
	oneOf(cmd, "role", "viewer", "operator", "admin")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := pki.ParseRole(*role); err != nil {
			return usageError{err}
		}
		if *days < 1 {
			return usagef("--days must be at least 1, not %d", *days)
		}
		s, err := f.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		doc, err := s.post(client.PathTokens, client.TokenAct{Act: f.withOperator(client.Act{}), Name: args[0], Role: *role, Days: *days})
		if err != nil {
			return err
		}
		if a.json() {
			a.printRaw(doc)
			return nil
		}
		t, err := decode[client.NewToken](doc)
		if err != nil {
			return err
		}
		a.printf("%s\n", sanitizeText(t.Secret)) // alone on the standard output, for scripts
		a.warnf("created token %s (%s, valid until %s); save its secret now, because it is not shown again", t.Name, t.Role, t.Until.Format(time.DateOnly))
		return nil
	}
	return cmd
}

func (a *app) tokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List bearer tokens, without their secrets", Args: cobra.NoArgs,
		Example: "  haven token list",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathTokens, func(all []client.Token) {
			if len(all) == 0 {
				a.printf("There are no tokens. Create one with 'haven token create'.\n")
				return
			}
			t := newTable("TOKEN", "ROLE", "EXPIRES", "CREATED", "BY")
			for _, k := range all {
				expires := k.Until.Format(time.DateOnly)
				if !a.Now().Before(k.Until) {
					expires = "expired"
				}
				t.row([]string{k.Name, k.Role, expires, k.At.Format(time.DateOnly), k.By})
			}
			a.printTable(t.byName())
		})
	}
	return cmd
}

func (a *app) tokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a bearer token on every agent", Args: cobra.ExactArgs(1),
		Long: `Revoke a bearer token, and end the dashboard sessions that use it. An agent
without a master learns of this when it reconnects.

Bearer tokens and join tokens that were created with it, directly or through
other tokens, are listed. They keep working unless you add --tokens, which you
can also do afterwards.`,
		Example: "  haven token revoke wall --reason \"the display was stolen\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	tokens := cmd.Flags().Bool("tokens", false, "also revoke the tokens that were created with it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q := f.withOperator(client.Act{Tokens: *tokens})
		return f.submit(cmd.Context(), client.PathRevokeToken(args[0]), q, func(r client.Done) {
			a.showRevoked(fmt.Sprintf("Token %s is revoked.", args[0]), r.Revoked)
		})
	}
	return cmd
}
