package cli

import (
	"cmp"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

func (a *app) dashboard() *cobra.Command {
	cmd := &cobra.Command{
		Use: "dashboard", Short: "Print a link that logs in to the dashboard once", Args: cobra.NoArgs,
		Long: `Print a link that logs you in to this agent's dashboard. It works once, within
five minutes, and also while the cluster has no master. The login lasts up to 12
hours, and survives a restart of the agent.

Through an SSH tunnel or a proxy, replace the address in the link.`,
		Example: "  haven dashboard\n  haven dashboard --role viewer",
	}
	to := a.addTargetFlags(cmd)
	var q client.LinkRequest
	cmd.Flags().StringVar(&q.Role, "role", "", "viewer, operator or admin (default: your own role)")
	cmd.Flags().StringVar(&q.By, "by", "", "your `name` for the audit log, if you are root or use an admin's certificate (default: $SUDO_USER)")
	oneOf(cmd, "role", "viewer", "operator", "admin")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := pki.ParseRole(q.Role); err != nil && q.Role != "" {
			return usageError{err}
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		q.By = cmp.Or(q.By, a.Getenv("SUDO_USER"))
		link, err := s.loginLink(q)
		if err != nil {
			return err
		}
		if a.json() {
			return a.printJSON(link)
		}
		writeWrapped(a.Stderr, "", oneLine(fmt.Sprintf("Open this link within five minutes. It logs in %s (%s) once:", link.Name, link.Role)), lineWidth)
		a.printf("%s\n", sanitizeText(link.URL))
		return nil
	}
	return cmd
}

func (s *session) loginLink(q client.LinkRequest) (client.LoginLink, error) {
	doc, err := s.post(client.PathLoginLink, q)
	if err != nil {
		return client.LoginLink{}, err
	}
	link, err := decode[client.LoginLink](doc)
	if u, bad := url.Parse(link.URL); bad == nil && !s.local {
		u.Host = s.addr // This machine may not reach the agent's own address.
		link.URL = u.String()
	}
	return link, err
}
