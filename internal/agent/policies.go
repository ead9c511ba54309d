package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// policyRoutes are how operators see and say how VMs are treated.
func (a *Agent) policyRoutes() []api.Route {
	return []api.Route{
		viewOf("/v1/vms/{vm}", "One VM, by its UUID or name, with its policy.", client.VMDetail{}, func(ctx context.Context, c *api.Call) (any, error) {
			return a.atMaster(func(bool) (any, error) { return a.viewVM(c.Path("vm")) })(ctx, c)
		}),
		{
			Pattern: "POST /v1/vms/{vm}/policy", Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: a.setPolicy,
			Summary: "Says how a VM is treated. What the body does not name stays as it is.", Body: client.VMAct{}, Answer: client.VMDetail{}, Errors: mayBeRefused,
		},
		a.act("/v1/vms/{vm}/retry", api.NeedOperator, "Tries a VM that waits for a start again now.", a.retryVM),
		a.act("/v1/vms/{vm}/start", api.NeedOperator, "Starts a VM that its user had stopped on a host that is gone.", a.startVM),
	}
}

// setPolicy takes an operator's word on one VM, at the master, and answers with what
// counts then.
func (a *Agent) setPolicy(ctx context.Context, c *api.Call) (any, error) {
	var q client.VMAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := sign(&q.Act, c); err != nil {
		return nil, err
	}
	if err := q.Set.Validate(); err != nil {
		return nil, api.BadRequest(err)
	}
	if !a.isMaster() {
		return a.passOn(ctx, c, q)
	}
	deedOf(ctx).with = particulars{Protect: q.Protect, Clear: q.Clear, Set: q.Set}
	vm, err := a.findVM(c.Path("vm"))
	if err != nil {
		return nil, err
	}
	if vm.Manager != "" && ledger.Protection(q.Protect) == ledger.ProtectYes {
		return nil, api.Refused("%s belongs to %s: if Haven restarted it too, it could run twice", vm.Name, vm.Manager.Title())
	}
	wish := ledger.SetWish{VM: vm.VM, Protect: ledger.Protection(q.Protect), Set: q.Set, Clear: q.Clear, By: q.By, At: time.Now()}
	if err := a.commitOne(ctx, wish); err != nil {
		return nil, err
	}
	a.log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "vm", vm.Name, "protect", q.Protect, "clear", q.Clear)
	a.notifyActed(c, q.Act)
	return a.viewVM(string(vm.VM))
}

// findVM finds a VM by its UUID or its name, protected or not.
func (a *Agent) findVM(name string) (client.VM, error) {
	var found []client.VM
	id, notID := haven.ParseVMID(name)
	for _, v := range a.viewVMs() {
		if v.VM != id && v.Name != name {
			continue
		}
		// Several hosts may have one VM defined: the one where it runs tells most.
		if i := slices.IndexFunc(found, func(o client.VM) bool { return o.VM == v.VM }); i < 0 {
			found = append(found, v)
		} else if !found[i].Protected && v.State.Present() {
			found[i] = v
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var ids []string
		for _, v := range found {
			ids = append(ids, string(v.VM))
		}
		return client.VM{}, api.Refused("%d VMs have the name %s; say which by its UUID: %s", len(found), name, strings.Join(ids, ", "))
	}
	said := false
	a.ledger.View(func(s *ledger.State, _ ledger.Position) { said = notID == nil && s.Wishes[id] != nil })
	if !said {
		return client.VM{}, fmt.Errorf("VM %q: %w: no host that reports has it", name, haven.ErrNotFound)
	}
	return client.VM{VM: id, State: haven.VMUnknown, Why: "no host that reports has it"}, nil
}

func (a *Agent) viewVM(name string) (any, error) {
	vm, err := a.findVM(name)
	if err != nil {
		return nil, err
	}
	out := client.VMDetail{VM: vm}
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		known := s.VMs[vm.VM]
		if known == nil || known.Passenger {
			known = &ledger.VM{ID: vm.VM}
		}
		out.Policy, out.Needs = s.ExplainPolicy(known), known.Facts.Needs
		if w := s.Wishes[vm.VM]; w != nil {
			out.Wish = &client.VMWish{Protect: w.Protect, Policy: w.Policy, By: w.By, At: w.At}
		}
		for _, p := range recovery.PolicyProblems(s) {
			if p.VM == vm.VM {
				out.Problems = append(out.Problems, p.Why)
			}
		}
	})
	return out, nil
}

// policyTrouble is what is wrong with policies, as far as it has room in a status.
func policyTrouble(s *ledger.State) (all []string) {
	const room = 20
	for i, p := range recovery.PolicyProblems(s) {
		if i == room {
			break
		}
		all = append(all, p.Name+": "+p.Why)
	}
	return all
}

// whyUnprotected says in words why a VM that a host reports is not protected.
func (a *Agent) whyUnprotected(s *ledger.State, info haven.VMInfo) (reason, why string) {
	r := recovery.WhyUnprotected(s, a.cfg.Restart.Protect == "all", info)
	switch r {
	case recovery.UnprotectedManaged:
		why = "it belongs to " + info.Manager.Title() + ", and Haven leaves it alone"
	case recovery.UnprotectedTransient:
		why = fmt.Sprintf("it is transient; to protect it all the same, run 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedOperator:
		w := s.Wishes[info.ID]
		why = fmt.Sprintf("%s said so; 'haven vm protect %s' protects it again", w.By, info.Name)
	case recovery.UnprotectedNobody:
		why = fmt.Sprintf("restart.protect is opt-in, and nobody chose it: 'haven vm protect %s'", info.Name)
	case recovery.UnprotectedStopped:
		why = "it does not run"
	case recovery.UnprotectedUnread:
		why = "its definition is not in the ledger yet"
		if trouble := a.unread.of(info.ID); trouble != "" {
			why += ": " + trouble
		}
	}
	return string(r), why
}

// unread is why VMs could not be protected lately, as this master found.
type unread struct {
	mu  sync.Mutex
	why map[haven.VMID]string
}

// maxUnread bounds what is remembered for people only.
const maxUnread = 1000

func (u *unread) note(id haven.VMID, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err == nil {
		delete(u.why, id)
		return
	}
	if u.why == nil || len(u.why) >= maxUnread {
		u.why = map[haven.VMID]string{}
	}
	u.why[id] = err.Error()
}

func (u *unread) of(id haven.VMID) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.why[id]
}
