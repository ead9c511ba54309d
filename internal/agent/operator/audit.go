package operator

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/consensus"
	"github.com/haven-ha/haven/internal/agent/notices"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// deed is an operator's write while it is carried out. Its record is committed together
// with the first command that it leads to, so that neither is in the ledger without the
// other; or at its end, if it led to none.
type deed struct {
	call      *api.Call
	agent     haven.HostID // that was asked
	with      particulars  // those that are not in the call's Act
	entered   bool
	begun     bool // it is recorded, and its end is to be
	elsewhere bool // it was passed on, and is recorded there
	none      bool // it only looked
}

// particulars are what a write's body says of it. Keys and backups have no place here:
// every viewer reads the record.
type particulars struct {
	Name    string       `json:"name,omitempty"`
	Role    string       `json:"role,omitempty"`
	Days    int          `json:"days,omitempty"`
	Protect string       `json:"protect,omitempty"`
	Clear   []string     `json:"clear,omitempty"`
	Set     haven.Policy `json:"set,omitzero"`
	Cancel  bool         `json:"cancel,omitempty"`
	Now     bool         `json:"now,omitempty"`
	Stopped bool         `json:"stopped,omitempty"`
	VMs     string       `json:"vms,omitempty"`
	To      haven.HostID `json:"to,omitempty"`
}

type deedKey struct{}

// recordAgain is how often a record is offered that no master took yet.
const recordAgain = 100 * time.Millisecond

// deedOf returns the write that a context is about. For anything else it returns one that
// nobody reads.
func deedOf(ctx context.Context) *deed {
	if d, ok := ctx.Value(deedKey{}).(*deed); ok {
		return d
	}
	return &deed{entered: true}
}

// recorded makes a route that lets operators write leave a record of each write.
func (au *Audit) recorded(r api.Route) api.Route {
	if r.Need != api.NeedOperator && r.Need != api.NeedAdmin {
		return r
	}
	serve := r.Serve
	r.Serve = func(ctx context.Context, c *api.Call) (any, error) {
		d := &deed{call: c, agent: au.d.Host}
		if c.From != "" {
			d.agent = c.From
		}
		answer, err := serve(context.WithValue(ctx, deedKey{}, d), c)
		if !d.entered && !d.elsewhere && !d.none {
			au.recordEnd(ctx, d, err)
		}
		return answer, err
	}
	return r
}

// what is the method and the path of a write, and behind them its particulars, if it has any.
func (d *deed) what() string {
	p, q := d.with, d.call.Act
	p.Cancel, p.Now, p.Stopped, p.VMs, p.To = q.Cancel, q.Now, q.Stopped, q.VMs, q.To
	with, err := json.Marshal(p)
	if err != nil || string(with) == "{}" {
		return d.call.What()
	}
	return d.call.What() + " " + string(with)
}

// act is the record of a write.
func (d *deed) act() ledger.Act {
	c := d.call
	act := ledger.Act{
		By: c.Act.By, Reason: c.Act.Reason, Force: c.Act.Force, At: c.At,
		What: notices.Clip(d.what(), maxReason), Role: string(c.Role), Via: string(c.Via), From: c.Remote, Agent: d.agent,
	}
	if act.By == "" {
		act.By = c.By
	}
	if id, err := haven.ParseHostID(c.Path("host")); err == nil { // else it is in What
		act.Host = id
	}
	return act
}

// begin records a write before it is carried out. What it does may take the ledger, or
// this master's lead, away from under the record of its end.
func (au *Audit) begin(ctx context.Context) error {
	d := deedOf(ctx)
	act := d.act()
	act.Outcome = ledger.OutcomeBegun
	err := au.commitOne(ctx, ledger.RecordAct{Act: act})
	d.entered, d.begun = false, true // its end is recorded, too: an error does not say that this was not
	return err
}

// enter puts the record before the commands that a write leads to, once.
func (d *deed) enter(cmds []ledger.Command) []ledger.Command {
	if d.entered {
		return cmds
	}
	d.entered = true
	act := d.act()
	for i, c := range cmds {
		if r, ok := c.(ledger.RecordAct); ok {
			act.Action, act.Host, act.Reason, act.Outcome = r.Action, r.Host, r.Reason, r.Outcome
			cmds = slices.Clone(cmds)
			cmds[i] = ledger.RecordAct{Act: act}
			return cmds
		}
	}
	return append([]ledger.Command{ledger.RecordAct{Act: act}}, cmds...)
}

// recordEnd records a write that came to its end without a command for the ledger. A
// request that cannot be understood is none.
func (au *Audit) recordEnd(ctx context.Context, d *deed, err error) {
	d.entered = true
	act := d.act()
	act.Outcome = ledger.OutcomeDone
	if err != nil {
		act.Outcome, act.Detail = ledger.OutcomeFailed, notices.Clip(err.Error(), maxReason)
		answer, _ := errors.AsType[*client.Error](err)
		switch {
		case answer != nil && answer.Status == http.StatusBadRequest:
			return
		case answer != nil && answer.Status == http.StatusConflict, errors.Is(err, haven.ErrNotFound):
			act.Outcome = ledger.OutcomeRefused
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), consensus.ApplyTimeout)
	defer cancel()
	record := au.recordAct
	if d.begun {
		record = au.recordLater
	}
	if err := record(ctx, act); err != nil {
		au.d.Log.Warn("an operator's act is not in the ledger", "by", act.By, "what", act.What, "outcome", act.Outcome, "error", err)
	}
}

// recordLater has an act recorded by the next master, once there is one. It may be told
// of it twice.
func (au *Audit) recordLater(ctx context.Context, act ledger.Act) error {
	again := time.NewTicker(recordAgain)
	defer again.Stop()
	for {
		err := au.recordAct(ctx, act)
		if err == nil {
			return nil
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return err
		}
	}
}

// recordAct has an act recorded by the master.
func (au *Audit) recordAct(ctx context.Context, act ledger.Act) error {
	if au.d.Consensus.IsMaster() {
		return au.commitOne(ctx, ledger.RecordAct{Act: act})
	}
	master, ok := au.d.Consensus.Master()
	if !ok || master == au.d.Host {
		return haven.ErrNotMaster
	}
	_, err := au.d.Peers.Audit.Call(ctx, master, peer.RecordRequest{Audit: viewAct(act), PowerOn: act.Action == haven.ActionOn})
	return err
}

// ServeAudit records what an operator did at another agent than the master, and that
// was that agent's own matter.
func (au *Audit) ServeAudit(ctx context.Context, from haven.HostID, q peer.RecordRequest) (client.Done, error) {
	if !au.d.Consensus.IsMaster() {
		return client.Done{}, haven.ErrNotMaster
	}
	act := ledger.Act{
		Host: q.Host, By: notices.Clip(q.By, maxBy), Reason: notices.Clip(q.Reason, maxReason), Force: q.Force, At: q.At, What: notices.Clip(q.What, maxReason),
		Role: q.Role, Via: q.Via, From: q.From, Agent: from, Outcome: ledger.Outcome(q.Outcome), Detail: notices.Clip(q.Detail, maxReason),
	}
	if q.PowerOn {
		act.Action = haven.ActionOn
	}
	return client.Done{Status: "done"}, au.commitOne(ctx, ledger.RecordAct{Act: act})
}

// endAct records how something that went on after its record ended.
func (au *Audit) endAct(ctx context.Context, end ledger.EndAct) {
	end.Detail = notices.Clip(end.Detail, maxReason)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), consensus.ApplyTimeout)
	defer cancel()
	if err := au.commitOne(ctx, end); err != nil {
		au.d.Log.Warn("the end of an operator's act is not in the ledger", "by", end.By, "outcome", end.Outcome, "error", err)
	}
}

func viewAct(act ledger.Act) client.Audit {
	return client.Audit{
		At: act.At, By: act.By, Role: act.Role, Via: act.Via, From: act.From, Agent: act.Agent, What: act.What, Host: act.Host,
		Reason: act.Reason, Force: act.Force, Outcome: string(act.Outcome), Detail: act.Detail,
	}
}

// viewAudit lists what operators did, the latest first.
func (au *Audit) viewAudit(bool) (any, error) {
	out := []client.Audit{}
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range slices.Backward(s.Acts) {
			v := viewAct(act)
			if what, with, ok := strings.Cut(v.What, " {"); ok { // a path is escaped: it has neither
				v.What, v.With = what, "{"+with
			}
			out = append(out, v)
		}
	})
	return out, nil
}

// viewActs lists the part of it that is about power and fencing.
func (au *Audit) viewActs(bool) (any, error) {
	out := []client.FenceAct{}
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range slices.Backward(s.Acts) {
			if act.Action != "" {
				out = append(out, client.FenceAct{At: act.At, Action: act.Action, Host: act.Host, By: act.By, Reason: act.Reason, Force: act.Force})
			}
		}
	})
	return out, nil
}

// commitOne commits a command for an operator, who wants to know why when the
// ledger does not take it.
func (au *Audit) commitOne(ctx context.Context, cmds ...ledger.Command) error {
	errs, err := au.d.Consensus.Commit(ctx, deedOf(ctx).enter(cmds)...)
	if err != nil {
		return err
	}
	au.d.Detector.Wake()
	for _, e := range errs {
		if e != nil {
			return &client.Error{Problem: client.Problem{Title: "refused", Status: http.StatusConflict, Detail: e.Error()}}
		}
	}
	return nil
}
