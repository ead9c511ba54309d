package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
)

// resetFlags holds the flags of 'haven reset'. The command always uses the local agent, and ignores HAVEN_SERVER.
type resetFlags struct {
	*actFlags
	removal     client.Act
	yes, noStop bool
}

func (a *app) reset() *cobra.Command {
	cmd := &cobra.Command{
		Use: "reset", Short: "Undo init or join on this host", Args: cobra.NoArgs,
		Long: `Return this host to its state before 'haven init' or 'haven join'. It stops and
disables the services, disarms the watchdog, turns the start guard, the boot
gate and the NFS gate off, and gives its VMs their autostart back. No VM is
stopped. Keys, configuration and data move into directories named former-TIME.

If this is the cluster's only host, the store is deleted too. Otherwise the host
first leaves the cluster, as with 'haven host remove'. That needs a master, and
is refused while the host has protected VMs.

To end a whole cluster, stop havend on every host, and then use --force on each.`,
		Example: "  haven reset\n  haven reset --drain\n  haven reset --force --yes -o json",
	}
	f := &resetFlags{actFlags: &actFlags{target: &target{a: a, timeout: defaultTimeout}, reason: "the host was reset"}}
	plan := setup.ResetPlan{Confirm: f.confirm, LeaveCluster: f.leaveCluster, HandBackVMs: f.handBackVMs, OperateGate: a.operateGate}
	cmd.Flags().BoolVar(&f.removal.Drain, "drain", false, "migrate its VMs to other hosts first")
	cmd.Flags().BoolVar(&f.removal.Stopped, "forget", false, "keep the VMs that are shut off here, unprotected")
	cmd.Flags().BoolVar(&plan.Force, "force", false, "reset a member that reaches no master")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&f.noStop, "no-stop", false, "leave the services to you, as after --no-start")
	cmd.Flags().StringVar(&f.by, "by", "", "your `name` for the audit log (default: $SUDO_USER)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		h, err := f.setupHost(cmd.Context())
		if err != nil {
			return err
		}
		r, err := h.Reset(cmd.Context(), plan)
		switch _, unsafe := errors.AsType[setup.UnsafeError](err); {
		case unsafe:
			return exitError{ExitRefused, err}
		case err != nil:
			return err
		case a.json():
			return a.printJSON(r)
		}
		f.show(r)
		return nil
	}
	return cmd
}

func (f *resetFlags) setupHost(ctx context.Context) (*setup.Host, error) {
	path, err := filepath.Abs(f.a.configPath)
	if err != nil {
		return nil, err
	}
	if path != unitConfig {
		// Without the file, the default data directory would be taken, which is another installation's.
		if _, err := os.Stat(path); err != nil {
			return nil, fmt.Errorf("cannot read the configuration: %w", err)
		}
		if !f.noStop {
			return nil, usagef("the services read %s; with --config %s, add --no-stop and stop them yourself", unitConfig, f.a.configPath)
		}
	}
	if !f.noStop && (setup.Systemd{}).Usable(ctx) != nil {
		return nil, errors.New("systemd does not manage havend on this host. If its package was removed, install it again and start havend; " +
			"otherwise stop havend and haven-helper yourself, and add --no-stop")
	}
	dataDir, err := config.DataDir(path)
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(dataDir) || strings.HasPrefix(path, strings.TrimSuffix(filepath.Clean(dataDir), "/")+"/") {
		return nil, fmt.Errorf("data_dir in %s is %q, which is not a directory of its own; nothing was changed", path, dataDir)
	}
	h, _, err := (&setupFlags{a: f.a, noStart: f.noStop, host: setup.Host{DataDir: dataDir, Timeout: time.Minute, WatchdogFile: handover.WatchdogFile}}).setupHost(ctx)
	return h, err
}

func (f *resetFlags) confirm(consequence string) error {
	if f.yes {
		return nil
	}
	name, err := f.a.shortHostname()
	if err != nil {
		return err
	}
	writeWrapped(f.a.Stderr, "", "This resets "+name+". "+consequence, lineWidth)
	return f.a.confirmByName("host", name)
}

// shortHostname returns this machine's name without its domain.
func (a *app) shortHostname() (string, error) {
	name, err := a.Hostname()
	name, _, _ = strings.Cut(name, ".")
	return name, err
}

func (f *resetFlags) leaveCluster(ctx context.Context, host haven.HostID) error {
	path, err := hostPath(string(host), "remove")
	if err != nil {
		return err
	}
	s, err := f.dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	if _, err := s.post(path, f.withOperator(f.removal)); err != nil {
		return err
	}
	return f.a.followRemoval(ctx, f.target, string(host))
}

// handBackTimeout leaves time for hundreds of VMs.
const handBackTimeout = 5 * time.Minute

func (f *resetFlags) handBackVMs(ctx context.Context, which handover.AutostartScope) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, handBackTimeout)
	defer cancel()
	out, err := f.a.runAgentProgram(ctx, handover.ReleaseArg, string(which), f.a.configPath)
	return strings.FieldsFunc(out, func(r rune) bool { return r == '\n' }), err
}

// runAgentProgram runs havend with a hidden argument, and returns its output.
func (a *app) runAgentProgram(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, a.Agent, args...)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	switch {
	case cmd.ProcessState.ExitCode() == ExitFailed:
		return "", errors.New(strings.TrimPrefix(strings.TrimSpace(stderr.String()), "havend: "))
	case err != nil:
		return "", fmt.Errorf("cannot run %s: %w; check that 'haven --version' and 'havend --version' match", a.Agent, err)
	}
	return string(out), nil
}

func (f *resetFlags) show(r setup.ResetResult) {
	a := f.a
	if !r.Changed {
		a.printf("This host is not set up. Nothing was changed.\n")
		return
	}
	a.printf("\nThis host is reset.\n\n")
	for _, dir := range r.Saved {
		a.printField("Old files", dir)
	}
	for _, store := range r.DeletedStores {
		a.printField("Store", store+" is deleted")
	}
	for _, text := range slices.Concat(r.VMs, r.Warnings) {
		a.printWrapped("", text)
	}
	a.printf("\nYou can now remove the package. To use Haven again, run 'haven init' here, or\n'haven host add' in the cluster to join.\n")
}
