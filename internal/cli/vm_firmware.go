package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// firmwareWait is how long a host gets to write a restored state.
const firmwareWait = 30 * time.Second

func (a *app) vmFirmware() *cobra.Command {
	return group("firmware", "List and restore a VM's earlier UEFI and TPM states",
		"  haven vm firmware list db1\n  haven vm firmware restore db1 4", a.firmwareList(), a.firmwareRestore(), a.firmwareDiscard())
}

func (a *app) firmwareList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list VM", Short: "List a VM's earlier UEFI and TPM states", Args: cobra.ExactArgs(1),
		Long: `List the UEFI variables and TPM states that Haven kept when newer ones replaced
them, oldest first. Give the VM's name or UUID.`,
		Example: "  haven vm firmware list db1",
	}
	to := a.addTargetFlags(cmd)
	cmd.ValidArgsFunction = completeVMs(to)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return printDocument(a, cmd, to, client.PathVM(args[0]), func(v client.VMDetail) {
			if len(v.FirmwareStates) == 0 {
				a.printWrapped("", v.Name+" has no earlier UEFI and TPM state.")
				return
			}
			t := newTable("STATE", "SAVED (UTC)", "FROM")
			for _, s := range v.FirmwareStates {
				t.row([]string{strconv.Itoa(s.N), s.SavedAt.UTC().Format(time.DateTime), firmwareOrigin(s)})
			}
			a.printTable(t)
		})
	}
	return cmd
}

func firmwareOrigin(s client.FirmwareState) string {
	if s.Current {
		return s.Text + " (current)"
	}
	return s.Text
}

// showEarlierFirmware prints the fields of 'haven vms VM' about earlier states.
func (a *app) showEarlierFirmware(v client.VM) {
	for _, s := range v.FirmwareStates {
		a.printField(fmt.Sprint("State ", s.N), fmt.Sprintf("%s UTC, from %s", s.SavedAt.UTC().Format(time.DateTime), firmwareOrigin(s)))
	}
	if v.FirmwareWarning != "" {
		a.printField("Warning", v.FirmwareWarning)
	}
}

func (a *app) firmwareRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore VM STATE", Short: "Give a stopped VM an earlier UEFI and TPM state", Args: cobra.ExactArgs(2),
		Long: `Replace a VM's UEFI variables and TPM state with an earlier state. STATE is a
number from 'haven vm firmware list'. Shut the VM down first. The command waits
until the VM's host has written the files, and does not start the VM.

The replaced state is kept. Restore that one to undo the command.`,
		Example: "  haven vm firmware restore db1 4 --reason \"started on the wrong host\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := firmwareAct(args)
		if err != nil {
			return err
		}
		before, err := f.fetchVM(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if err := f.postAction(cmd.Context(), client.PathVM(args[0])+"/firmware/restore", q, fmt.Sprintf("Restoring state %d of %s.", q.FirmwareState, args[0])); err != nil {
			return err
		}
		vm, err := f.waitFirmware(cmd.Context(), args[0])
		for _, s := range vm.FirmwareStates {
			if s.SavedAt.Equal(before.FirmwareSaved) && s.N != q.FirmwareState {
				a.progress(fmt.Sprintf("To undo this, run: haven vm firmware restore %s %d", plain.ShellQuote(args[0]), s.N))
				break
			}
		}
		if err != nil {
			return err
		}
		return a.showRestored(vm.VM)
	}
	return cmd
}

// waitFirmware returns a VM once its host has written a restored state, or is not going to soon.
func (t *target) waitFirmware(ctx context.Context, name string) (client.VMDetail, error) {
	for deadline := time.Now().Add(firmwareWait); ; {
		vm, err := t.fetchVM(ctx, name)
		if err != nil || !restoreUnderWay(vm.VM) || time.Now().After(deadline) {
			return vm, err
		}
		if !sleep.For(ctx, pollInterval) {
			return vm, ctx.Err()
		}
	}
}

// restoreUnderWay reports whether a VM's host is expected to write a restored state soon.
func restoreUnderWay(v client.VM) bool {
	if r := v.FirmwareRestore; r == nil || r.Problem != "" { // The restore has finished or has met a problem.
		return false
	}
	return v.Phase == "owned" && !hostIsAway(v)
}

func hostIsAway(v client.VM) bool {
	return v.State == haven.VMUnknown || v.Reason == client.ReasonHostOff || v.Reason == client.ReasonHeartbeat
}

// showRestored says how to start a VM with its restored state.
func (a *app) showRestored(v client.VM) error {
	switch r, name := v.FirmwareRestore, plain.ShellQuote(v.Name); {
	case v.Phase != "owned":
		a.progress("Haven uses the state when it starts the VM. To follow that, run: haven vms " + name)
	case r == nil && v.Desired == "running":
		a.progress("The VM was started meanwhile. To see whether it lost the state, run: haven vms " + name)
	case r == nil:
		a.progress("The state is in place. To start the VM, run: haven vm start " + name)
	case r.Problem != "":
		return fmt.Errorf("%s cannot write the state, and keeps trying: %s", v.Owner, r.Problem)
	case hostIsAway(v):
		a.progress(fmt.Sprintf("%s does not report, and writes the state when it is back. If it is confirmed off, start the VM elsewhere: haven vm start %s", v.Owner, name))
	default:
		return fmt.Errorf("%s has not written the state yet; check that the VM is defined there, and do not start it while 'haven vms %s' shows a warning", v.Owner, name)
	}
	return nil
}

func (a *app) firmwareDiscard() *cobra.Command {
	cmd := &cobra.Command{
		Use: "discard VM STATE", Short: "Delete an earlier UEFI and TPM state", Args: cobra.ExactArgs(2),
		Long: `Delete an earlier state from the ledger, and end the warning that it was
replaced. STATE is a number from 'haven vm firmware list'. This cannot be
undone, so first check that the guest boots and unlocks its disks. It needs the
admin role.`,
		Example: "  haven vm firmware discard db1 4 --reason \"TPM cleared on purpose\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = completeVMs(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := firmwareAct(args)
		if err != nil {
			return err
		}
		return f.postAction(cmd.Context(), client.PathVM(args[0])+"/firmware/discard", q, fmt.Sprintf("Deleted state %d of %s.", q.FirmwareState, args[0]))
	}
	return cmd
}

// firmwareAct parses the arguments VM and STATE.
func firmwareAct(args []string) (client.Act, error) {
	n, err := strconv.Atoi(args[1])
	if err != nil || n < 1 {
		return client.Act{}, usageError{fmt.Errorf("%q is not the number of a state; to list them, run: haven vm firmware list %s", args[1], plain.ShellQuote(args[0]))}
	}
	return client.Act{FirmwareState: n}, nil
}
