package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/plain"
)

// Paths that the packages and libvirt use.
const (
	unitConfig      = "/etc/haven/haven.yaml"
	virtqemudSocket = "/run/libvirt/virtqemud-sock"
)

// setupFlags holds the flags that init and join share.
type setupFlags struct {
	a       *app
	host    setup.Host
	address string
	noStart bool
}

func (a *app) setupFlags(cmd *cobra.Command) *setupFlags {
	s := &setupFlags{a: a}
	f := cmd.Flags()
	f.StringVar(&s.address, "address", "", "this host's `IP` address on the management network")
	f.StringVar(&s.host.DataDir, "data-dir", config.Default(config.ProfileNormal).DataDir, "`directory` for the agent's state")
	f.StringVar(&s.host.LibvirtSocket, "libvirt-socket", "", "libvirt's `socket`, if it is not in a usual place")
	f.StringArrayVar(&s.host.Programs, "allow-program", nil, "allow the settings to run this fence `program` here")
	f.StringSliceVar(&s.host.Ignore, "ignore", nil, "continue if this `check` fails: "+strings.Join(setup.Checks(), ", "))
	f.BoolVar(&s.noStart, "no-start", false, "write the files, but do not start the services")
	f.DurationVar(&s.host.Timeout, "timeout", time.Minute, "maximum `time` to wait for the cluster")
	return s
}

// setupHost validates the flags, and returns the setup.Host for this machine and the value of --address.
func (s *setupFlags) setupHost(ctx context.Context) (h *setup.Host, address netip.Addr, err error) {
	a, h := s.a, &s.host
	if address, err = s.validate(); err != nil {
		return nil, address, err
	}
	if h.Hostname, err = a.Hostname(); err != nil {
		return nil, address, fmt.Errorf("cannot get this host's name: %w", err)
	}
	if !s.noStart {
		if err := (setup.Systemd{}).Usable(ctx); err != nil {
			return nil, address, err
		}
		h.Services, h.WatchdogFile = setup.Systemd{}, handover.WatchdogFile
	}
	if _, err := os.Stat(config.Default(config.ProfileNormal).Libvirt.Socket); err != nil && h.LibvirtSocket == "" {
		if _, err := os.Stat(virtqemudSocket); err == nil {
			h.LibvirtSocket = virtqemudSocket
		}
	}
	h.ConfigOptions, h.StoreChild, h.Now, h.Progress, h.Get = a.ConfigOptions, a.StoreChild, a.Now, a.progress, a.getLocal
	h.DialBMC = netx.Real{}.DialContext
	h.Examine = func(ctx context.Context, path string) (doctor.Collected, error) {
		return a.examineWithoutAgent(ctx, path, defaultTimeout)
	}
	return h, address, nil
}

func (s *setupFlags) validate() (address netip.Addr, err error) {
	h := &s.host
	if h.Config, err = filepath.Abs(s.a.configPath); err != nil {
		return address, err
	}
	if h.DataDir, err = filepath.Abs(h.DataDir); err != nil {
		return address, err
	}
	for _, check := range h.Ignore {
		if !slices.Contains(setup.Checks(), check) {
			return address, notOneOf("--ignore", check, setup.Checks())
		}
	}
	switch {
	case h.Timeout <= 0:
		return address, usagef("--timeout must be positive, not %s", h.Timeout)
	case h.Config != unitConfig && !s.noStart:
		return address, usagef("the services read %s; with --config %s, add --no-start and start them yourself", unitConfig, s.a.configPath)
	case strings.HasPrefix(filepath.Dir(h.Config)+"/", h.DataDir+"/"):
		return address, usagef("--data-dir %s must not contain the configuration file", h.DataDir)
	case s.address == "":
		return address, nil
	}
	if address, err = netip.ParseAddr(s.address); err != nil {
		return address, usagef("--address: %q is not an IP address", s.address)
	}
	return address.Unmap(), nil
}

// getLocal reads one document from this host's agent, whatever HAVEN_SERVER says.
func (a *app) getLocal(ctx context.Context, path string, out any) error {
	s, err := (&target{a: a, timeout: defaultTimeout}).dial(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	doc, err := s.get(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(doc, out)
}

// setupFailed prints the details of failed checks or invalid settings, and returns a one-line error.
// It returns other errors unchanged.
func (a *app) setupFailed(err error) error {
	if checks, ok := errors.AsType[*setup.CheckError](err); ok {
		for _, f := range checks.Failures {
			fmt.Fprintf(a.Stderr, "FAIL  %s: %s\n", f.Check, sanitizeText(f.Text))
		}
		return errors.New("this host is not ready, and nothing was changed; fix the failures and repeat the command")
	}
	if invalid, ok := errors.AsType[*config.Error](err); ok {
		for line := range strings.SplitSeq(strings.TrimSpace(err.Error()), "\n") {
			fmt.Fprintln(a.Stderr, sanitizeText(line))
		}
		return fmt.Errorf("the settings have %s", plain.Count(len(invalid.Problems), "error"))
	}
	return err
}

// showSetup prints the state of the host and the cluster's readiness.
func (a *app) showSetup(headline string, r setup.Result) {
	a.printf("\n")
	a.printWrapped("", headline)
	a.printf("\n")
	a.printField("Host", fmt.Sprintf("%s (%s), %s", r.Host, r.Address, r.Role))
	for _, s := range r.Stores {
		a.printField("Store", s)
	}
	if text := fencingText(r); text != "" {
		a.printField("Fencing", text)
	}
	a.showLease(r)
	a.showWatchdog(r)
	if st := r.Status; st != nil {
		a.printField("Hosts", fmt.Sprintf("%d of %d healthy", st.HostsUp, st.Hosts))
		if st.Hosts >= r.HostsNeeded() { // With fewer, no failover can work, and the next step is to add hosts.
			a.printField("Recovery", recoveryText(*st))
			a.showReadiness(st.Readiness)
		}
	}
	if r.NoNotifications {
		a.printField("Notify", "no target is set, so nobody hears of a failure. Add a chat with 'haven config set', or mail with 'haven config apply'; see docs/guide/monitoring.md")
	}
	for _, w := range r.Warnings {
		a.printField("Warning", w)
	}
	a.printf("\n")
	a.proposeOtherAddresses(r)
}
