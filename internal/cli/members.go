package cli

import (
	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func (a *app) members() *cobra.Command {
	cmd := &cobra.Command{
		Use: "members", Short: "List the gossip members that one agent sees", Args: cobra.NoArgs,
		Long: `List the gossip members as one agent sees them. Other agents may see something
else, and gossip alone never gets a host fenced; 'haven hosts' shows the
master's verdicts. Agents of a different version are marked, and --wide shows
all versions.`,
		Example: "  haven members\n  haven members -o json",
	}
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, "/v1/members", a.showMembers)
	}
	return cmd
}

func (a *app) showMembers(m client.Members) {
	a.printWrapped("", "Cluster "+m.Cluster+" as "+string(m.Self)+" sees it. "+masterSentence(m.Master))
	if m.HealthScore > 0 {
		a.printWrapped("", "This agent is slow, so its view of the other hosts is less reliable.")
	}
	a.printf("\n")
	head := []string{"HOST", "STATE", "FOR", "RAFT", "ROLE", "ZONE", "ADDRESS"}
	if a.wide {
		head = append(head, "VERSION", "BOOT")
	}
	t := newTable(head...)
	own := ""
	for _, h := range m.Members {
		if h.Host == m.Self {
			own = h.Version
		}
	}
	for _, h := range m.Members {
		vote := ""
		switch {
		case h.Master:
			vote = "master"
		case h.Voter:
			vote = "voter"
		}
		cells := []string{string(h.Host), h.State, formatAge(h.Since), vote, string(h.Role), h.Zone, h.Address}
		if a.wide {
			cells = append(cells, h.Version, string(h.Boot))
		}
		other := h.Version
		if other == own || a.wide {
			other = ""
		}
		t.row(cells, labelled("left", string(h.Left)), labelled("not a valid member", h.Stranger), labelled("different version", other))
	}
	a.printTable(t.byName())
}

func masterSentence(master haven.HostID) string {
	if master == "" {
		return "There is no master."
	}
	return "The master is " + string(master) + "."
}
