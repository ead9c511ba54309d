package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) pkiRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke NAME|FILE", Short: "Revoke certificates on every host", Args: cobra.ExactArgs(1),
		Long: `Revoke all certificates that were issued for NAME until now, whatever their
role. With a FILE, such as maria.pem or ./cert, revoke only that certificate and
its renewals with the same key. Open connections and dashboard logins end within
seconds. Nothing undoes this, not even a restore; issue a new certificate.

Tokens that were created with the certificate, or are called NAME, are listed.
They keep working unless you add --tokens.

A member's current certificate is refused: use 'haven host remove'. Needs the
admin role and a master, but not the CA's key.`,
		Example: "  haven pki revoke maria --tokens --reason \"left the company\"\n  haven pki revoke old-laptop.pem",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	var q client.RevokeCertificateAct
	cmd.Flags().BoolVar(&q.Tokens, "tokens", false, "also revoke the holder's tokens")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		done := fmt.Sprintf("All certificates that were issued for %s until now are revoked.", args[0])
		if isCertificatePath(args[0]) {
			done = fmt.Sprintf("The certificate in %s is revoked.", args[0])
			if q.Certificate, err = readCertificates(args[0]); err != nil {
				return err
			}
		} else {
			q.Name = args[0]
			if err := pki.CheckName(q.Name); err != nil {
				return usageError{err}
			}
		}
		q.Act = f.withOperator(q.Act)
		return f.submit(cmd.Context(), client.PathRevokeCertificate, q, func(r client.Done) { a.showRevoked(done, r.Revoked) })
	}
	return cmd
}

// isCertificatePath tells a file from a name by its spelling, so that a mistyped path is an error.
func isCertificatePath(arg string) bool {
	return strings.Contains(arg, "/") || slices.Contains([]string{".pem", ".crt", ".cer", ".cert", ".der", ".key", ".p12", ".pfx"}, strings.ToLower(filepath.Ext(arg)))
}

func readCertificates(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("cannot read the certificate: %w; without the file, give its holder's name", err)
	}
	certs, err := pki.OnlyCertificates(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(certs), nil
}

// showRevoked prints the result of revoking a certificate or a token.
func (a *app) showRevoked(done string, r client.Revoked) {
	a.printWrapped("", done)
	if r.Unknown {
		a.printWrapped("", "The audit log shows no use of a certificate with this name. That is normal for a viewer, but check the spelling.")
	}
	if len(r.Pending) > 0 {
		a.printWrapped("", fmt.Sprintf("Not confirmed yet by %s. A host learns of the revocation when it reaches the master.", plain.JoinAtMost(r.Pending, 10)))
	}
	a.showDescendants("These tokens are revoked too:", r.Ended)
	a.showDescendants("The holder may also have these tokens, which still work. To end them too, repeat the command with --tokens:", r.Remaining)
}

func (a *app) showDescendants(heading string, d client.Descendants) {
	if len(d.Tokens)+len(d.Invitations) == 0 {
		return
	}
	a.printWrapped("", heading)
	for _, t := range d.Tokens {
		a.printWrapped("  ", fmt.Sprintf("%s (%s, until %s), created by %s", t.Name, t.Role, t.Until.Format(time.DateOnly), t.By))
	}
	for _, host := range d.Invitations {
		a.printWrapped("  ", "the join token for "+string(host))
	}
}
