package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) raftSnapshot() *cobra.Command {
	return group("snapshot", "Save, inspect and restore ledger backups",
		"  haven raft snapshot inspect /root/haven.backup", asSnapshot("save", a.backup()), a.snapshotInspect(), asSnapshot("restore", a.restore()))
}

// asSnapshot gives a top-level command its name below 'haven raft snapshot'.
func asSnapshot(verb string, cmd *cobra.Command) *cobra.Command {
	name := cmd.Name()
	cmd.Use, cmd.Short, cmd.Long = verb+" FILE", "The same as the top-level command "+name, ""
	cmd.Example = strings.ReplaceAll(cmd.Example, " "+name+" ", " raft snapshot "+verb+" ")
	return cmd
}

func (a *app) backup() *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup FILE", Short: "Save the cluster's state and settings to a file", Args: cobra.ExactArgs(1),
		Long: `Save the master's ledger: hosts, VMs with their definitions and policies, and
incidents. The file is readable only by its owner. An existing file is
overwritten only with --replace. Needs the admin role.

Keep a copy of the gossip key too: it decrypts the backup's passwords, also
those of consoles, and its TPM states. 'haven raft snapshot inspect' verifies a
backup or shows its settings.`,
		Example: "  haven backup /root/haven.backup\n  haven backup /var/backups/haven.backup --replace",
	}
	to := a.addTargetFlags(cmd)
	replace := cmd.Flags().Bool("replace", false, "overwrite an existing file")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := os.Lstat(args[0]); err == nil && !*replace {
			return fmt.Errorf("%s already exists; use --replace to overwrite it", args[0])
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot save the backup: %w", err)
		}
		s, err := to.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer s.close()
		doc, err := s.get(client.PathBackup)
		if err != nil {
			return err
		}
		got, err := decode[client.Backup](doc)
		if err != nil {
			return err
		}
		h, _, err := backup.Read(got.File)
		if err != nil {
			return fmt.Errorf("the file that the agent sent is %w", err)
		}
		if err := writeSecret(args[0], string(got.File), *replace); err != nil {
			return err
		}
		return a.showBackup(args[0], h)
	}
	return cmd
}

func (a *app) snapshotInspect() *cobra.Command {
	settings := false
	cmd := &cobra.Command{
		Use: "inspect FILE", Short: "Describe a backup and verify its checksum", Args: cobra.ExactArgs(1),
		Long: `Show a backup's cluster, date and log position, and verify its checksum. No
agent is needed.`,
		Example: "  haven raft snapshot inspect /root/haven.backup",
		RunE: func(_ *cobra.Command, args []string) error {
			data, h, err := readBackup(args[0])
			switch {
			case err != nil:
				return err
			case settings:
				return a.printBackupSettings(args[0], data)
			}
			return a.showBackup(args[0], h)
		},
	}
	cmd.Flags().BoolVar(&settings, "settings", false, "print its settings, without secrets, instead")
	return cmd
}

func readBackup(path string) ([]byte, backup.Header, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, backup.Header{}, fmt.Errorf("cannot read the backup: %w", err)
	}
	defer func() { _ = f.Close() }() // opened for reading
	data, err := io.ReadAll(io.LimitReader(f, client.MaxBackup+1))
	if err != nil {
		return nil, backup.Header{}, fmt.Errorf("cannot read the backup: %w", err)
	}
	if len(data) > client.MaxBackup {
		return nil, backup.Header{}, fmt.Errorf("%s is too large for a backup: more than %d bytes", path, client.MaxBackup)
	}
	h, _, err := backup.Read(data)
	if err != nil {
		return nil, h, fmt.Errorf("%s is %w", path, err)
	}
	return data, h, nil
}

func (a *app) showBackup(path string, h backup.Header) error {
	if a.json() {
		return a.printJSON(h)
	}
	a.printField("File", path)
	a.printField("Cluster", h.Cluster)
	a.printField("Made", fmt.Sprintf("%s by %s", h.TakenAt.UTC().Format(time.RFC3339), h.TakenBy))
	a.printField("Up to", fmt.Sprintf("log entry %d of term %d, generation %d", h.Index, h.Term, h.Generation))
	a.printField("Holds", fmt.Sprintf("%s, %s", plain.Count(h.Hosts, "host"), plain.Count(h.VMs, "protected VM")))
	a.printField("Checksum", "matches")
	return nil
}

func (a *app) restore() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore policies and lost VMs from a backup", Args: cobra.ExactArgs(1),
		Long: `Bring back the VM policies and incidents of a backup, and the hosts and VMs that
the cluster no longer knows. Later policies and incidents are lost. No VM is
stopped. None is started until every host has reported, is confirmed off or is
released, because VMs may have moved.

A restore does not undo 'haven vm protect' or 'haven vm unprotect'. The present
VM definitions, maintenance, settings, tokens, revocations and audit log stay
too, and so does a disarm. 'haven config rollback' restores earlier settings.

The command shows the backup and asks for the cluster's name, unless you pass
--yes. It is refused while VMs are being started or migrated, unless you pass
--force. Needs the admin role and a master; if most voters are lost, see
docs/reference/disaster-recovery.md.`,
		Example: "  haven restore /root/haven.backup --reason \"all policies were deleted\"",
	}
	f := a.actWithReasonPrompt(cmd, "Reason for the restore", true)
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	force := cmd.Flags().Bool("force", false, "restore even while VMs are being started or migrated")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		data, h, err := readBackup(args[0])
		if err != nil {
			return err
		}
		if !*yes {
			if err := a.askToRestore(h); err != nil {
				return err
			}
		}
		return f.submit(cmd.Context(), client.PathRestore, f.withOperator(client.Act{File: data, Force: *force}), func(r client.Done) {
			a.printWrapped("", "The ledger is restored. 'haven status' shows which hosts have yet to report.")
			for _, note := range r.Notes {
				a.printWrapped("", note)
			}
		})
	}
	return cmd
}

// askToRestore describes what a restore changes, and asks for the cluster's name as confirmation. It writes to
// standard error, which stays on the terminal when the output is redirected.
func (a *app) askToRestore(h backup.Header) error {
	writeWrapped(a.Stderr, "", fmt.Sprintf("The backup has cluster %s as it was %s ago, with %s and %s. Its VM policies and incidents replace the present ones. "+
		"Later changes to which VMs are protected, VM definitions, maintenance, settings, tokens and revocations are kept. "+
		"Join tokens end, and so does any roll, rebalance or cluster shutdown.",
		h.Cluster, shortDuration(max(a.Now().Sub(h.TakenAt), time.Second)), plain.Count(h.Hosts, "host"), plain.Count(h.VMs, "protected VM")), lineWidth)
	return a.confirmByName("cluster", h.Cluster)
}

// confirmByName returns an error unless the operator types name. It guards actions that cannot be undone.
func (a *app) confirmByName(what, name string) error {
	fmt.Fprintf(a.Stderr, "Type the %s's name to continue: ", what)
	line, err := bufio.NewReader(io.LimitReader(a.Stdin, 256)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("cannot read the answer: %w", err)
	}
	if strings.TrimSpace(line) != name {
		fmt.Fprintln(a.Stderr)
		return errors.New("not confirmed: nothing was done (--yes skips the question)")
	}
	return nil
}
