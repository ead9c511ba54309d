package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

const signerName = "signer"

func (a *app) pkiSigner() *cobra.Command {
	return group("signer", "Manage the signer that issues host certificates", `  haven pki signer create --dir /root/haven-pki
  haven pki signer install signer.pem signer.key
  haven pki signer show`, a.signerCreate(), a.signerInstall(), a.signerShow())
}

func (a *app) signerCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create", Short: "Create a signer from the CA's key", Args: cobra.NoArgs,
		Long: `Create signer.pem and signer.key: an intermediate CA that can certify hosts, but
not operators. Run it where ca.key is. 'haven init' has done this already.

If ca.pem does not allow an intermediate CA, a certificate that does is added to
it. Copy that ca.pem to every host and operator before you install the signer.`,
		Example: "  haven pki signer create --dir /root/haven-pki",
	}
	p := &pkiFlags{}
	p.add(cmd, pki.DefaultCALifetime)
	cmd.RunE = func(*cobra.Command, []string) error {
		life, err := p.lifetime()
		if err != nil {
			return err
		}
		if err := p.checkOverwrite(signerName); err != nil {
			return err
		}
		ca, err := p.loadCA()
		if err != nil {
			return err
		}
		if !ca.AllowsSigner() {
			if ca, err = ca.AllowingSigner(); err != nil {
				return err
			}
			file, _ := p.paths(caName)
			if err := pki.SaveCertificate(ca.Pair().Cert, file); err != nil {
				return err
			}
			a.warnf("%s was extended to allow a signer; copy it to every host and operator before 'haven pki signer install'", file)
		}
		pair, err := ca.IssueSigner(life)
		if err != nil {
			return err
		}
		return a.savePair(p, signerName, pair)
	}
	return cmd
}

func (a *app) signerInstall() *cobra.Command {
	cmd := &cobra.Command{
		Use: "install CERTIFICATE KEY", Short: "Give the cluster a signer, or replace it", Args: cobra.ExactArgs(2),
		Long: `Store a signer in the ledger, encrypted. Every host must first confirm that it
accepts the signer's certificates. Each host then gets one within an hour, or at
once with 'systemctl reload havend'. Delete the key file afterwards.

A signer from a company CA needs CA:TRUE and "OU=` + pki.SignerUnit + `" in its
subject. Append any intermediates above it. Needs the admin role.`,
		Example: "  haven pki signer install signer.pem signer.key",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	force := cmd.Flags().Bool("force", false, "skip hosts that do not answer")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		pair, err := pki.LoadPair(args[0], args[1])
		if err != nil {
			return err
		}
		signer, err := pki.ParseSigner("", pair) // Checked here, so that a CA's key is never sent by mistake.
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		key, err := signer.Key()
		if err != nil {
			return err
		}
		s, err := f.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		doc, err := s.post(client.PathSigner, client.SignerAct{Act: f.withOperator(client.Act{Force: *force}), Certificate: string(signer.Chain()), PrivateKey: string(key)})
		if err != nil {
			return err
		}
		if a.json() {
			a.printRaw(doc)
			return nil
		}
		a.printWrapped("", fmt.Sprintf("The signer is installed, and is valid until %s. Hosts renew their certificates within an hour. Delete %s now.",
			signer.NotAfter().Format(time.DateOnly), args[1]))
		return nil
	}
	return cmd
}

func (a *app) signerShow() *cobra.Command {
	cmd := &cobra.Command{Use: "show", Short: "Show the cluster's signer", Args: cobra.NoArgs, Example: "  haven pki signer show"}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathSigner, func(s client.Signer) {
			if infos, err := pki.Show([]byte(s.Certificate)); err == nil {
				a.printField("Signer", infos[0].Subject+", "+infos[0].Expiry(a.Now()))
				a.printField("SHA-256", infos[0].Fingerprint)
			}
			a.printField("Installed", s.At.Format(time.DateOnly)+" by "+s.By)
			if s.Problem != "" {
				a.printField("Problem", s.Problem)
			}
		})
	}
	return cmd
}
