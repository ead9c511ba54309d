package operator

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/rules"
)

// setPolicy stores an operator's policy override for one VM at the master, and returns the
// effective policy.
func (cm *Commands) setPolicy(ctx context.Context, c *api.Call) (any, error) {
	var q client.VMAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := attributeRequest(&q.Act, c); err != nil {
		return nil, err
	}
	if err := validatePolicy(q.Set); err != nil {
		return nil, err
	}
	if !cm.d.Consensus.IsMaster() {
		return cm.audit.forward(ctx, c, q)
	}
	auditOf(ctx).details = auditDetails{Protect: q.Protect, Clear: q.Clear, Set: q.Set}
	vm, err := cm.d.Views.FindVM(c.Path("vm"))
	if err != nil {
		return nil, err
	}
	if vm.Manager != "" && ledger.Protection(q.Protect) == ledger.ProtectYes {
		return nil, api.Refused("%s belongs to %s: if Haven restarted it too, it could run twice", vm.Name, vm.Manager.Title())
	}
	if err := cm.refuseMistakes(vm.VM, q); err != nil {
		return nil, err
	}
	override := ledger.SetOverride{
		VM: vm.VM, Name: vm.Name, Protect: ledger.Protection(q.Protect), Set: q.Set, Clear: q.Clear, By: q.By, At: time.Now(),
	}
	commands := []ledger.Command{override}
	if override.Protect == ledger.ProtectNo && vm.Reason == client.ReasonDefinitionLost {
		commands = append(commands, cm.dropRecord(vm.VM)...)
	}
	if err := cm.audit.commitAudited(ctx, commands...); err != nil {
		return nil, err
	}
	if awaitsDecision(&vm) {
		cm.d.Detector.Wake() // Unlike other commits, a change of policy does not do that by itself.
	}
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "vm", vm.Name, "protect", q.Protect, "clear", q.Clear)
	cm.notifyOperatorAction(c, q.Act, auditOf(ctx).details)
	if override.Protect == ledger.ProtectNo {
		cm.awaitUnprotected(ctx, vm.VM)
	}
	cm.d.Planner.PolicyChanged(ctx, vm.VM)
	return cm.d.Views.VM(string(vm.VM))
}

// validatePolicy returns the answer to a request with invalid values, or nil.
func validatePolicy(p haven.Policy) error {
	var causes []client.ErrorCause
	for _, e := range p.Errors() {
		causes = append(causes, client.ErrorCause{Key: e.Field(), Text: e.Err.Error()})
	}
	if len(causes) == 0 {
		return nil
	}
	return api.BadRequest(client.WithCauses(p.Validate(), causes...))
}

// refuseMistakes refuses a policy that names what does not exist or contradicts other VMs, unless the request is forced.
func (cm *Commands) refuseMistakes(vm haven.VMID, q client.VMAct) error {
	if q.Force {
		return nil
	}
	var lines []string
	var causes []client.ErrorCause
	cm.d.Views.WithRules(func(_ *ledger.State, site *rules.Site) {
		for _, p := range site.Mistakes(vm, q.Set) {
			lines = append(lines, p.String())
			causes = append(causes, client.ErrorCause{Key: p.Field, Text: p.Text, Advice: p.Advice(), Fields: []string{"force"}})
		}
	})
	if len(causes) == 0 {
		return nil
	}
	text := strings.Join(lines, "\n") + "\nNothing was changed. To save the policy as it is, add --force"
	return api.Refused("%w", client.WithCauses(errors.New(text), causes...))
}

// awaitsDecision reports whether a VM waits for a start or a migration, which a change of its policy may allow.
func awaitsDecision(vm *client.VM) bool {
	return vm.Phase == string(ledger.PhaseFreed) || vm.Hold.Reason != "" || vm.ToMove
}

// dropRecord returns the command that gives up a recorded VM which no host has, and so nobody can undefine.
func (cm *Commands) dropRecord(id haven.VMID) (commands []ledger.Command) {
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.Recorded[id]; vm != nil {
			commands = append(commands, ledger.DropRecordedVM{VM: id, Host: vm.Owner, DefinitionSHA: vm.Definition.SHA})
		}
	})
	return commands
}

// unprotectWait bounds the wait for the end of a VM's protection, which needs a report from its host.
const unprotectWait = time.Second

// awaitUnprotected waits until the ledger has dropped a VM, so that the answer shows the result.
func (cm *Commands) awaitUnprotected(ctx context.Context, id haven.VMID) {
	ctx, cancel := context.WithTimeout(ctx, unprotectWait)
	defer cancel()
	for {
		changed, protected := cm.d.Ledger.Changed(), false
		cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { protected = s.VMs[id] != nil && !s.VMs[id].Unprotected })
		if !protected {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
