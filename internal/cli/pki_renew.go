package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/pki"
)

func (a *app) pkiRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use: "renew FILE...", Short: "Renew the certificates of hosts and operators", Args: cobra.MinimumNArgs(1),
		Long: `Replace each certificate with a new one for the same names. It must have been
signed by the CA in --dir, and may have expired. The key stays the same, so copy
only the certificate here and back. Agents and helpers load it within a minute.

--rekey also writes a new key to the matching .key file; copy both files then.
If the command is interrupted, run it again.`,
		Example: "  haven pki renew kvm-01.pem kvm-02.pem --dir /root/haven-pki\n  haven pki renew maria.pem --rekey",
	}
	var dir string
	var days int
	var newKey bool
	cmd.Flags().StringVar(&dir, "dir", ".", "`directory` of the CA's files")
	cmd.Flags().IntVar(&days, "days", 0, "how many `days` it is valid (default: 1095 for a host, 365 for an operator)")
	cmd.Flags().BoolVar(&newKey, "rekey", false, "also create a new key")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("days") && (days < 1 || days > 100*365) {
			return usagef("--days must be from 1 to 36500, not %d", days)
		}
		ca, err := (&pkiFlags{dir: dir}).loadCA()
		if err != nil {
			return err
		}
		var all []renewedCertificate
		for _, path := range args { // Renew all in memory before writing any.
			r, err := renew(ca, path, time.Duration(days)*24*time.Hour, newKey)
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			all = append(all, r)
		}
		for _, r := range all {
			if err := r.save(); err != nil {
				return err
			}
		}
		return a.showRenewed(all)
	}
	return cmd
}

// renewedCertificate is a new certificate that will replace an existing one.
type renewedCertificate struct {
	cert, key string // file paths; key is empty if the key is unchanged
	pair      pki.Pair
	info      pki.Info
}

func renew(ca *pki.CA, path string, life time.Duration, newKey bool) (renewedCertificate, error) {
	r := renewedCertificate{cert: path}
	old, err := os.ReadFile(path)
	if err != nil {
		return r, fmt.Errorf("cannot read the certificate: %w", err)
	}
	infos, err := pki.Show(old)
	if err != nil {
		return r, err
	}
	switch kind := infos[0].Kind; {
	case kind == "ca":
		return r, errors.New("a CA certificate cannot be renewed; create a new CA with 'haven pki init'")
	case life > 0:
	case kind == "host":
		life = pki.DefaultHostLifetime
	default:
		life = pki.DefaultOperatorLifetime
	}
	if newKey {
		stem, ok := strings.CutSuffix(path, ".pem")
		if !ok {
			return r, errors.New("--rekey needs a certificate file that ends in .pem, to find the matching .key file")
		}
		r.key = stem + ".key"
	}
	if r.pair, err = ca.Renew(old, life, newKey); err != nil {
		return r, err
	}
	if infos, err = pki.Show(r.pair.Cert); err != nil {
		return r, err
	}
	r.info = infos[0]
	return r, nil
}

func (r renewedCertificate) save() error {
	if r.key == "" {
		return pki.SaveCertificate(r.pair.Cert, r.cert)
	}
	if info, err := os.Lstat(r.key); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s exists and is not a regular file", r.key)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot read the key: %w", err)
	}
	return pki.SavePair(r.pair, r.cert, r.key, true)
}

func (a *app) showRenewed(all []renewedCertificate) error {
	if a.json() {
		infos := []pki.Info{}
		for _, r := range all {
			infos = append(infos, r.info)
		}
		return a.printJSON(infos)
	}
	for _, r := range all {
		files := r.cert
		if r.key != "" {
			files += " and " + r.key
		}
		a.printf("%s %s: %s, %s\n", r.info.Kind, r.info.Subject, files, r.info.Expiry(a.Now()))
	}
	return nil
}

// renewHint returns advice for an expiring certificate, or "" for the CA's.
func renewHint(kind string) string {
	if kind == "ca" {
		return ""
	}
	return "; renew it with 'haven pki renew'"
}
