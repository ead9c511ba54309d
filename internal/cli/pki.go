package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
)

const caName = "ca"

func (a *app) pki() *cobra.Command {
	return group("pki", "Create, renew, revoke and inspect certificates", `  haven pki init --cluster prod-a
  haven pki host kvm-01=10.0.0.11 kvm-02=10.0.0.12
  haven pki client maria --role operator
  haven pki renew kvm-01.pem
  haven pki revoke maria
  haven pki show maria.pem`, a.pkiInit(), a.pkiHost(), a.pkiClient(), a.pkiRenew(), a.pkiRevoke(), a.pkiShow(), a.pkiSigner())
}

// pkiFlags holds the flags of the commands that create certificates.
type pkiFlags struct {
	dir     string
	days    int
	replace bool
}

func (p *pkiFlags) add(cmd *cobra.Command, lifetime time.Duration) {
	f := cmd.Flags()
	f.StringVar(&p.dir, "dir", ".", "`directory` with the CA's files, where new files are written too")
	f.IntVar(&p.days, "days", int(lifetime/(24*time.Hour)), "how many `days` it is valid")
	f.BoolVar(&p.replace, "replace", false, "overwrite existing files")
}

func (p *pkiFlags) lifetime() (time.Duration, error) {
	if p.days < 1 || p.days > 100*365 {
		return 0, usagef("--days must be from 1 to 36500, not %d", p.days)
	}
	return time.Duration(p.days) * 24 * time.Hour, nil
}

func (p *pkiFlags) paths(name string) (cert, key string) {
	return filepath.Join(p.dir, name+".pem"), filepath.Join(p.dir, name+".key")
}

func (p *pkiFlags) loadCA() (*pki.CA, error) {
	cert, key := p.paths(caName)
	ca, err := pki.LoadCA(cert, key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w; give the CA's directory with --dir, or create a CA with 'haven pki init'", err)
	}
	return ca, err
}

func (a *app) pkiInit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "init --cluster NAME", Short: "Create the cluster's certificate authority", Args: cobra.NoArgs,
		Long: `Create the cluster's certificate authority: ca.pem, which every host and
operator needs, and ca.key, which signs certificates. Keep ca.key off the hosts,
because whoever has it can pose as any host or admin. Give the same name
as in the configuration.`,
		Example: "  haven pki init --cluster prod-a --dir /root/haven-pki",
	}
	p := &pkiFlags{}
	p.add(cmd, pki.DefaultCALifetime)
	name := cmd.Flags().String("cluster", "", "`name` of the cluster (required)")
	must(cmd.MarkFlagRequired("cluster"))
	cmd.RunE = func(*cobra.Command, []string) error {
		life, err := p.lifetime()
		if err != nil {
			return err
		}
		ca, err := pki.NewCA(strings.ToLower(*name), life)
		if err != nil {
			return err
		}
		return a.savePair(p, caName, ca.Pair())
	}
	return cmd
}

func (a *app) pkiHost() *cobra.Command {
	cmd := &cobra.Command{
		Use: "host NAME[=ADDRESS[,ADDRESS]]...", Short: "Create certificates for hosts",
		Long: `Create a certificate and key for each named host, or with --all for every host
in the configuration. A certificate must include the host's addresses, because
helpers are contacted by address. If you give none, they come from the
configuration.`,
		Example: "  haven pki host kvm-01=10.0.0.11 kvm-02=10.0.0.12\n  haven pki host --all --config ./haven.yaml",
	}
	p := &pkiFlags{}
	p.add(cmd, pki.DefaultHostLifetime)
	all := cmd.Flags().Bool("all", false, "all hosts of the configuration")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if *all == (len(args) > 0) {
			return usagef("name the hosts, or use --all")
		}
		return nil
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		life, err := p.lifetime()
		if err != nil {
			return err
		}
		hosts, err := a.hostsToIssue(args)
		if err != nil {
			return err
		}
		ca, err := p.loadCA()
		if err != nil {
			return err
		}
		for _, h := range hosts {
			if err := p.checkOverwrite(string(h.id)); err != nil {
				return err // Fail before any certificate is issued.
			}
		}
		for _, h := range hosts {
			pair, err := ca.IssueHost(h.id, h.addrs, life)
			if err != nil {
				return err
			}
			if err := a.savePair(p, string(h.id), pair); err != nil {
				return err
			}
		}
		return nil
	}
	return cmd
}

type namedHost struct {
	id    haven.HostID
	addrs []netip.Addr
}

func (a *app) hostsToIssue(args []string) ([]namedHost, error) {
	c := a.readConfig()
	if len(args) == 0 {
		if c == nil {
			return nil, fmt.Errorf("--all: no usable configuration at %s", a.configPath)
		}
		for _, id := range c.HostIDs() {
			args = append(args, string(id))
		}
	}
	var hosts []namedHost
	for _, arg := range args {
		name, list, given := strings.Cut(arg, "=")
		id, err := haven.ParseHostID(strings.ToLower(name))
		if err != nil {
			return nil, usageError{err}
		}
		h := namedHost{id: id}
		conf, known := configured(c, id)
		switch {
		case given:
			for text := range strings.SplitSeq(list, ",") {
				ip, err := netip.ParseAddr(text)
				if err != nil {
					return nil, usagef("%s: %w", arg, err)
				}
				h.addrs = append(h.addrs, ip)
			}
		case known:
			h.addrs = conf.Addresses()
		default:
			return nil, usagef("the address of %s is unknown; write %s=ADDRESS, or name the configuration with --config", id, id)
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

func (a *app) pkiClient() *cobra.Command {
	cmd := &cobra.Command{
		Use: "client NAME --role ROLE", Short: "Create a certificate for a person or program", Args: cobra.ExactArgs(1),
		Long: `Create a certificate and key for a person or program. A viewer can read. An
operator can also arm and disarm, control power, confirm a host dead, start
maintenance, migrate VMs, set policies, and change detection and fencing
settings. An admin can also manage keys, voters, backups and tokens. The name
appears in the audit log.`,
		Example: "  haven pki client maria --role operator",
	}
	p := &pkiFlags{}
	p.add(cmd, pki.DefaultOperatorLifetime)
	role := cmd.Flags().String("role", "", "viewer, operator or admin (required)")
	must(cmd.MarkFlagRequired("role"))
	oneOf(cmd, "role", "viewer", "operator", "admin")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		life, err := p.lifetime()
		if err != nil {
			return err
		}
		r, err := pki.ParseRole(*role)
		if err != nil {
			return usageError{err}
		}
		ca, err := p.loadCA()
		if err != nil {
			return err
		}
		pair, err := ca.IssueOperator(args[0], r, life)
		if err != nil {
			return usageError{err}
		}
		return a.savePair(p, args[0], pair)
	}
	return cmd
}

// checkOverwrite returns an error if the named certificate or key exists and --replace is not set. checkSameSubject
// restricts what --replace may overwrite.
func (p *pkiFlags) checkOverwrite(name string) error {
	cert, key := p.paths(name)
	if !p.replace {
		for _, path := range []string{cert, key} {
			if _, err := os.Lstat(path); err == nil {
				return fmt.Errorf("%s already exists; use --replace to overwrite it", path)
			}
		}
	}
	return nil
}

func (a *app) savePair(p *pkiFlags, name string, pair pki.Pair) error {
	if err := p.checkOverwrite(name); err != nil {
		return err
	}
	cert, key := p.paths(name)
	infos, err := pki.Show(pair.Cert)
	if err != nil {
		return err
	}
	if err := checkSameSubject(cert, infos[0]); err != nil {
		return err
	}
	if err := pki.SavePair(pair, cert, key, p.replace); err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(infos[0])
	}
	a.printf("%s %s: %s and %s, %s\n", infos[0].Kind, infos[0].Subject, cert, key, infos[0].Expiry(a.Now()))
	return nil
}

// checkSameSubject refuses to replace a certificate of another kind or subject, such as
// the CA's by that of a host named ca.
func checkSameSubject(path string, with pki.Info) error {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", path, err)
	}
	old, err := pki.Show(data)
	if err != nil {
		return fmt.Errorf("%s was not replaced, because it is not a Haven certificate: %w", path, err)
	}
	if o := old[0]; o.Kind != with.Kind || o.Subject != with.Subject || o.Cluster != with.Cluster {
		return fmt.Errorf("%s belongs to %s %s of cluster %s, so it was not replaced by a certificate for %s %s of cluster %s",
			path, o.Kind, o.Subject, o.Cluster, with.Kind, with.Subject, with.Cluster)
	}
	return nil
}

func (a *app) pkiShow() *cobra.Command {
	return &cobra.Command{
		Use: "show FILE...", Short: "Show the certificates in files", Args: cobra.MinimumNArgs(1),
		Long: `Show the certificates in files, and warn about those that have expired or expire
within 30 days. Renew them with 'haven pki renew'.`,
		Example: "  haven pki show /etc/haven/host.pem\n  haven pki show *.pem -o json",
		RunE: func(_ *cobra.Command, args []string) error {
			all := []pki.Info{}
			for _, path := range args {
				data, err := os.ReadFile(path)
				if err != nil {
					return fmt.Errorf("cannot read the certificates: %w", err)
				}
				infos, err := pki.Show(data)
				if err != nil {
					return fmt.Errorf("%s: %w", path, err)
				}
				all = append(all, infos...)
				for _, info := range infos {
					if w := info.Warning(a.Now()); w != "" {
						a.warnf("%s: %s %s %s%s", path, info.Kind, info.Subject, w, renewHint(info.Kind))
					}
				}
			}
			if a.json() {
				return a.printJSON(all)
			}
			for i, info := range all {
				if i > 0 {
					a.printf("\n")
				}
				a.printf("%s\n  %s\n", sanitizeText(info.String()), info.Expiry(a.Now()))
			}
			return nil
		},
	}
}
