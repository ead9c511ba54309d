package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func (a *app) hostAcknowledge() *cobra.Command {
	cmd := &cobra.Command{
		Use: "acknowledge HOST", Short: "Accept the faults that a host's sensors report", Args: cobra.ExactArgs(1),
		Long: `Accept all present faults of a host's parts, for example if a sensor is wrong or
a power supply was removed on purpose. The host takes VMs as usual again, and
Haven stops migrating VMs away from it. 'haven hosts HOST' still lists the
faults. One counts again if it gets worse, or ends and returns.

A part that you have repaired needs no acknowledgement.`,
		Example: "  haven host acknowledge kvm-03 --reason \"the sensor of fan 4 is broken\"",
	}
	f := a.addActionFlags(cmd, "the reason, for the audit log")
	cmd.ValidArgsFunction = a.completeHosts(f.target)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := hostPath(args[0], "acknowledge")
		if err != nil {
			return err
		}
		return f.submit(cmd.Context(), path, f.withOperator(client.Act{}), func(done client.Done) {
			a.printWrapped("", strings.Join(done.Notes, " "))
		})
	}
	return cmd
}

// faultText describes a fault, and why it does not count if that is so.
func faultText(f client.PartFault) string {
	switch {
	case f.AcknowledgedBy != "":
		return f.Text + "; acknowledged by " + f.AcknowledgedBy
	case f.FromStart:
		return f.Text + "; it has never read good, so this is only reported"
	case f.Shared:
		return f.Text + "; most hosts have such a fault"
	}
	return f.Text
}

// hardwareNotes returns the notes about a host's faults for the list of hosts. hw may be nil.
func hardwareNotes(hw *client.Hardware) (notes []string) {
	const shown = 3
	if hw == nil {
		return nil
	}
	label := "hardware"
	if hw.State == client.HardwareDegraded || hw.State == client.HardwareFailing {
		label += " " + string(hw.State)
	}
	for _, f := range hw.Faults[:min(len(hw.Faults), shown)] {
		notes = append(notes, labelled(label, faultText(f)))
	}
	if more := len(hw.Faults) - shown; more > 0 {
		notes = append(notes, labelled(label, plain.Count(more, "more fault")))
	}
	if hw.State == client.HardwareFailing {
		notes = append(notes, hw.Response)
	}
	return notes
}

// showHardware prints a host's faults, the VMs that cannot leave it, and its parts. hw may be nil.
func (a *app) showHardware(hw *client.Hardware) {
	if hw == nil {
		return
	}
	a.printf("\nHardware: %s\n", hw.State)
	for _, f := range hw.Faults {
		a.printWrapped("  ", fmt.Sprintf("For %s: %s", shortDuration(a.Now().Sub(f.Since)), faultText(f)))
	}
	if hw.Response != "" {
		a.printWrapped("  ", plain.Sentence(hw.Response))
	}
	for _, vm := range hw.Staying {
		a.printWrapped("  ", fmt.Sprintf("%s cannot move: %s", vm.Name, vm.Why))
	}
	t, hidden := newTable("PART", "NAME", "STATE", "SOURCE", "READING"), 0
	for _, p := range hw.Parts {
		if isRoutine := p.State != haven.PartWarning && p.State != haven.PartCritical; isRoutine && len(hw.Parts) > maxPartsShown && !a.wide {
			hidden++
			continue
		}
		t.row([]string{plain.PartKind(p.Kind), p.Name, string(p.State), string(p.Source), p.Detail})
	}
	if hidden < len(hw.Parts) {
		a.printf("\n")
		a.printTable(t)
	}
	if hidden > 0 {
		a.printWrapped("  ", fmt.Sprintf("To list the %s without a bad reading, add --wide.", plain.Count(hidden, "part")))
	}
}

// maxPartsShown is the most parts that are listed in full without --wide.
const maxPartsShown = 20
