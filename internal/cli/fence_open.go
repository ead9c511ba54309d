package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/daemon/handover"
)

// gateTimeout bounds an action on the NFS gate, which only calls the kernel.
const gateTimeout = time.Minute

// openedGate is the result of 'haven fence open'.
type openedGate struct {
	// Opened is false if the gate was not closed.
	Opened bool `json:"opened"`
}

func (a *app) fenceOpen() *cobra.Command {
	cmd := &cobra.Command{
		Use: "open", Short: "Open this host's NFS gate when no master can", Args: cobra.NoArgs,
		Long: `Open the NFS gate of this host, whose storage lease has expired. Normally a
master does that. Check the other hosts first: if this host's VMs already run
elsewhere, opening the gate destroys their disks.

Run it as root on the host itself. It works while the services are stopped. It
is refused while a master answers, or if the host knows that its lease is
revoked. It asks for the host's name, unless you pass --yes.`,
		Example: "  haven fence open\n  haven fence open --yes",
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if os.Geteuid() != 0 { // Another user would find no gate, even if it is closed.
			return errors.New("only root can open the NFS gate; run this command with sudo")
		}
		status, err := a.operateGate(cmd.Context(), handover.GateInspect)
		if err != nil {
			return err
		}
		if status == handover.GateClosed {
			if err := a.confirmOpening(*yes); err != nil {
				return err
			}
			// havend looks again, because a master may have answered meanwhile.
			if status, err = a.operateGate(cmd.Context(), handover.GateOpen); err != nil {
				return err
			}
		}
		return a.showOpening(status)
	}
	return cmd
}

func (a *app) confirmOpening(yes bool) error {
	if yes {
		return nil
	}
	name, err := a.shortHostname()
	if err != nil {
		return err
	}
	writeWrapped(a.Stderr, "", "The storage lease of "+name+" has expired, and no master answers. Its VMs may already run on other hosts. "+
		"If they do, opening the NFS gate destroys their disks.", lineWidth)
	writeWrapped(a.Stderr, "", "Continue only if you have checked on every other host that none of them has started there, and that no master can start them now. "+
		"If you cannot check that, reset this host instead.", lineWidth)
	return a.confirmByName("host", name)
}

// showOpening reports the result, given the status that havend found last.
func (a *app) showOpening(found handover.GateStatus) error {
	opened := found == handover.GateClosed
	switch {
	case found == handover.GateRevoked:
		return exitError{ExitRefused, errors.New("the NFS gate stays closed: " + handover.RevokedAdvice)}
	case found == handover.GateAnswered:
		return exitError{ExitRefused, errors.New("the NFS gate stays closed, because a master answers this host. " +
			"The master opens the gate by itself if that is safe; see 'haven status'")}
	case a.json():
		return a.printJSON(openedGate{Opened: opened})
	case opened:
		a.printf("The NFS gate is open. This host's VMs reach their disks and the network again.\n")
	default:
		a.printf("The NFS gate of this host is not closed. Nothing was changed.\n")
	}
	return nil
}

// operateGate has havend act on this host's NFS gate, and returns the status that it found.
func (a *app) operateGate(ctx context.Context, action handover.GateAction) (handover.GateStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	out, err := a.runAgentProgram(ctx, handover.GateArg, string(action))
	if err != nil {
		return "", err
	}
	switch status := handover.GateStatus(strings.TrimSpace(out)); status {
	case handover.GateUnused, handover.GateLeased, handover.GateClosed, handover.GateAnswered, handover.GateRevoked:
		return status, nil
	default:
		return "", fmt.Errorf("%s reports the NFS gate as %q; check that 'haven --version' and 'havend --version' match", a.Agent, status)
	}
}
