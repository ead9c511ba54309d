package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) raft() *cobra.Command {
	// Without a subcommand it lists the voters, which is the most common use.
	cmd := a.raftView(&cobra.Command{
		Use: "raft", Short: "Manage Raft voters and ledger backups",
		Example: "  haven raft\n  haven raft transfer kvm-02",
	})
	cmd.AddCommand(a.raftPeers(), a.raftTransfer(), a.raftRemove(), a.raftSnapshot())
	return cmd
}

func (a *app) raftPeers() *cobra.Command {
	return a.raftView(&cobra.Command{
		Use: "peers", Short: "Show the Raft voters and log as one agent sees them",
		Long: `Show the Raft leader, the voters and each server's progress, as one agent sees
them. Only the leader knows when it last heard from the others.`,
		Example: "  haven raft peers\n  haven raft peers --server kvm-02 --ca ca.pem --cert me.pem --key me.key",
	})
}

func (a *app) raftView(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.NoArgs
	to := a.addTargetFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return printDocument(a, cmd, to, client.PathRaft, a.showRaft)
	}
	return cmd
}

func (a *app) showRaft(r client.Raft) {
	switch r.Leader {
	case r.Self:
		a.printWrapped("", fmt.Sprintf("%s is the Raft leader.", r.Self))
	case "":
		a.printWrapped("", fmt.Sprintf("%s knows no Raft leader; its state is %s.", r.Self, orDash(r.State)))
	default:
		a.printWrapped("", fmt.Sprintf("%s follows the Raft leader, %s.", r.Self, r.Leader))
	}
	a.printf("\n")
	a.printField("Term", fmt.Sprintf("%d of generation %d", r.Term, r.Generation))
	a.printField("Log", fmt.Sprintf("last %d, committed %d, applied %d, snapshot %d", r.LastIndex, r.CommitIndex, r.AppliedIndex, r.Snapshot))
	switch s := r.Store; {
	case s == nil:
	case s.Store == "":
		a.printField("Store", s.Error)
	case s.Error == "":
		a.printField("Store", s.Store+" is the third voter")
	default:
		a.printField("Store", fmt.Sprintf("%s is the third voter, but %s cannot use it: %s", s.Store, r.Self, s.Error))
	}
	a.printf("\n")
	head := []string{"HOST", "VOTE", "LEADER", "HEARD", "ADDRESS", "SERVER"}
	t := newTable(head...)
	for _, s := range r.Servers {
		heard := ""
		if s.LastContact != nil {
			heard = fmt.Sprintf("%d ms", *s.LastContact)
		}
		t.row([]string{string(s.Host), yesNo(s.Voter), yesNo(s.Leader), heard, s.Address, s.ID})
	}
	a.printTable(t.byName())
	if len(r.NewerVoters) > 0 {
		a.printf("\n")
		a.printWrapped("", fmt.Sprintf("This list is outdated: another host has a newer log. The voters are now %s.", plain.Join(r.NewerVoters)))
	}
}
