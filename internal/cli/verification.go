package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// waitVerified waits until Haven knows whether the guest of a VM that has just migrated works as before, and fails if
// it does not. It does not wait for a guest that nobody talks to.
func (a *app) waitVerified(ctx context.Context, to *target, vm client.VMDetail) error {
	first := vm.Verification
	if first == nil || !first.InUse || first.Move != "migration" {
		return nil
	}
	if first.Result == "" {
		a.progress(vm.Name + ": waiting for its traffic to reach it there")
	}
	for {
		v := vm.Verification
		switch {
		case v == nil || !v.BegunAt.Equal(first.BegunAt):
			const format = "%s stopped or moved again before its guest was verified; see 'haven vms %s'"
			return fmt.Errorf(format, vm.Name, plain.ShellQuote(vm.Name))
		case v.Failed():
			return guestFailure(vm.VM)
		case v.Result != "":
			a.progress(vm.Name + ": " + v.Text)
			return nil
		}
		if !sleep.For(ctx, pollInterval) {
			return ctx.Err()
		}
		var err error
		vm, err = to.fetchVM(ctx, string(vm.VM.VM))
		if err != nil {
			return err
		}
	}
}

// guestFailure returns the error for a VM whose guest does not work after its migration.
func guestFailure(vm client.VM) error {
	text := fmt.Sprintf("%s has migrated, but %s", vm.Name, vm.Verification.Text)
	if vm.Guest.Fails() && vm.Guest.Response != "" {
		text += ". " + vm.Guest.Response
	}
	return errors.New(text)
}

// awaitedGuestsText says why a host without VMs must stay up.
func awaitedGuestsText(m *client.Maintenance) string {
	var reasons []string
	for _, guest := range m.Awaited[:min(len(m.Awaited), 3)] {
		reasons = append(reasons, guest.Why)
	}
	if more := len(m.Awaited) - len(reasons); more > 0 {
		reasons = append(reasons, fmt.Sprintf("it also waits for %d more", more))
	}
	return strings.Join(reasons, "; ")
}

// cutOffMarkTexts describes the networks for which a host is the last choice, each with the step that ends that.
func cutOffMarkTexts(h client.Host) (texts []string) {
	for _, mark := range h.CutOffMarks {
		text := mark.Problem + " here, so this host is the last choice for that network until traffic reaches a guest on it"
		if mark.Test != "" {
			text += fmt.Sprintf(". Repair the network, and run '%s'", mark.Test)
		}
		texts = append(texts, text)
	}
	return texts
}
