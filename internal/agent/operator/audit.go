package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// auditedWrite is an operator's write request in progress. Its audit entry is committed with the
// first ledger command that it causes, so that the ledger has both or neither. A request that
// causes no command is recorded when it ends.
type auditedWrite struct {
	call         *api.Call
	agent        haven.HostID // the agent that received the request
	details      auditDetails // details that are not in the call's Act
	result       string       // what a request that causes no command has found
	entryWritten bool
	begun        bool // the start is recorded; the end must be too
	forwarded    bool // forwarded to the master, which records it
	readOnly     bool // the request only read something
}

// auditDetails are the fields of a request body that go into the audit log. Keys and backups must
// never be added: every viewer can read the log.
type auditDetails struct {
	Name    string       `json:"name,omitempty"`
	Role    string       `json:"role,omitempty"`
	Days    int          `json:"days,omitempty"`
	Protect string       `json:"protect,omitempty"`
	Clear   []string     `json:"clear,omitempty"`
	Set     haven.Policy `json:"set,omitzero"`
	Cancel  bool         `json:"cancel,omitempty"`
	Drain   bool         `json:"drain,omitempty"`
	Now     bool         `json:"now,omitempty"`
	Stopped bool         `json:"stopped,omitempty"`
	VMs     string       `json:"vms,omitempty"`
	To      haven.HostID `json:"to,omitempty"`
	Change  string       `json:"change,omitempty"`
	State   int          `json:"state,omitempty"`
	KeyID   string       `json:"key_id,omitempty"` // the hash of a public key
	Tokens  bool         `json:"tokens,omitempty"`

	settings []client.SettingChange // only for choosing who is notified; the values are not logged
}

type auditKey struct{}

// recordRetry is the interval between attempts to hand an audit entry to a master.
const recordRetry = 100 * time.Millisecond

// auditOf returns the write request that ctx belongs to. For any other context it returns a
// placeholder that is never recorded.
func auditOf(ctx context.Context) *auditedWrite {
	if d, ok := ctx.Value(auditKey{}).(*auditedWrite); ok {
		return d
	}
	return &auditedWrite{entryWritten: true}
}

// withAudit wraps a route that needs the operator or admin role so that each request is audited.
func (au *Audit) withAudit(r api.Route) api.Route {
	if r.Access != api.AccessOperator && r.Access != api.AccessAdmin {
		return r
	}
	serve := r.Serve
	r.Serve = func(ctx context.Context, c *api.Call) (any, error) {
		d := &auditedWrite{call: c, agent: au.d.Host}
		if c.From != "" {
			d.agent = c.From
		}
		answer, err := serve(context.WithValue(ctx, auditKey{}, d), c)
		if !d.entryWritten && !d.forwarded && !d.readOnly {
			au.recordEnd(ctx, d, err)
		}
		return answer, err
	}
	return r
}

// what returns the request's method and path, followed by its details as JSON if it has any.
func (d *auditedWrite) what() string {
	p, q := d.details, d.call.AuditDetails
	p.Cancel, p.Drain, p.Now, p.Stopped, p.VMs, p.To = q.Cancel, q.Drain, q.Now, q.Stopped, q.VMs, cmp.Or(q.To, q.StartOn)
	p.State, p.Tokens = q.FirmwareState, q.Tokens
	with, err := json.Marshal(p)
	if err != nil || string(with) == "{}" {
		return d.call.MethodAndPath()
	}
	return d.call.MethodAndPath() + " " + string(with)
}

// auditEntry returns the request's audit entry.
func (d *auditedWrite) auditEntry() ledger.Act {
	c := d.call
	act := ledger.Act{
		By: c.AuditDetails.By, Reason: c.AuditDetails.Reason, Force: c.AuditDetails.Force, At: c.At,
		What: plain.Clip(d.what(), maxReason), Role: string(c.Role), Via: string(c.Via), From: c.Remote, Agent: d.agent,
	}
	if act.By == "" {
		act.By = c.By
	}
	if id, err := haven.ParseHostID(c.Path("host")); err == nil { // otherwise it appears only in What
		act.Host = id
	}
	return act
}

// recordStart records a request as begun, before it runs. It is for requests that may replace the ledger or end
// this master's term, after which the result might not be recorded.
func (au *Audit) recordStart(ctx context.Context) error {
	d := auditOf(ctx)
	act := d.auditEntry()
	act.Outcome = ledger.OutcomeBegun
	err := au.commitAudited(ctx, ledger.RecordAct{Act: act})
	d.entryWritten, d.begun = false, true // Record the end too: the commit may have succeeded despite an error.
	return err
}

// addEntry returns cmds with the request's audit entry added, and sets d.entered so that later batches get
// none. If cmds already has an audit entry, that entry is completed with the request's details.
func (d *auditedWrite) addEntry(cmds []ledger.Command) []ledger.Command {
	if d.entryWritten {
		return cmds
	}
	d.entryWritten = true
	act := d.auditEntry()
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

// recordEnd writes an audit entry with a request's result. It is for requests whose result was not
// recorded together with a ledger command. Malformed requests are not recorded.
func (au *Audit) recordEnd(ctx context.Context, d *auditedWrite, err error) {
	d.entryWritten = true
	act := d.auditEntry()
	act.Outcome, act.Detail = ledger.OutcomeDone, plain.Clip(d.result, maxReason)
	if err != nil {
		act.Outcome, act.Detail = ledger.OutcomeFailed, plain.Clip(plain.Error(err), maxReason)
		answer, _ := errors.AsType[*client.Error](err)
		switch {
		case answer != nil && answer.Status == http.StatusBadRequest:
			return
		case answer != nil && answer.Status == http.StatusConflict:
			act.Outcome, act.Detail = ledger.OutcomeRefused, plain.Clip(cmp.Or(answer.Detail, answer.Title), maxReason)
		case errors.Is(err, haven.ErrNotFound):
			act.Outcome = ledger.OutcomeRefused
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), consensus.ApplyTimeout)
	defer cancel()
	record := au.recordAct
	if d.begun {
		record = au.recordWithRetries
	}
	if err := record(ctx, act); err != nil {
		au.d.Log.Warn("cannot record an action in the audit log", "by", act.By, "what", act.What, "outcome", act.Outcome, "error", err)
	}
}

// recordWithRetries retries until a master records the entry or ctx ends. The entry may be recorded
// twice.
func (au *Audit) recordWithRetries(ctx context.Context, act ledger.Act) error {
	again := time.NewTicker(recordRetry)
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

// recordAct commits an audit entry, through the master if this agent is not the master.
func (au *Audit) recordAct(ctx context.Context, act ledger.Act) error {
	if au.d.Consensus.IsMaster() {
		return au.commitAudited(ctx, ledger.RecordAct{Act: act})
	}
	master, ok := au.d.Consensus.Master()
	if !ok || master == au.d.Host {
		return haven.ErrNotMaster
	}
	_, err := au.d.Peers.Audit.Call(ctx, master, peer.RecordRequest{Audit: viewAct(act), PowerOn: act.Action == haven.ActionOn})
	return err
}

// ServeAudit records an action that another agent carried out itself for an operator.
func (au *Audit) ServeAudit(ctx context.Context, from haven.HostID, q peer.RecordRequest) (client.Done, error) {
	if !au.d.Consensus.IsMaster() {
		return client.Done{}, haven.ErrNotMaster
	}
	act := ledger.Act{
		Host: q.Host, By: plain.Clip(q.By, maxBy), Reason: plain.Clip(q.Reason, maxReason), Force: q.Force, At: q.At,
		What: plain.Clip(q.What, maxReason),
		Role: q.Role, Via: q.Via, From: q.From, Agent: from, Outcome: ledger.Outcome(q.Outcome), Detail: plain.Clip(q.Detail, maxReason),
	}
	if q.PowerOn {
		act.Action = haven.ActionOn
	}
	return client.Done{Status: "done"}, au.commitAudited(ctx, ledger.RecordAct{Act: act})
}

// recordOutcome records the result of an action that continued after its audit entry was committed.
func (au *Audit) recordOutcome(ctx context.Context, end ledger.EndAct) {
	end.Detail = plain.Clip(end.Detail, maxReason)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), consensus.ApplyTimeout)
	defer cancel()
	if err := au.commitAudited(ctx, end); err != nil {
		au.d.Log.Warn("cannot record the result of an action in the audit log", "by", end.By, "outcome", end.Outcome, "error", err)
	}
}

func viewAct(act ledger.Act) client.Audit {
	return client.Audit{
		At: act.At, By: act.By, Role: act.Role, Via: act.Via, From: act.From, Agent: act.Agent, What: act.What, Host: act.Host,
		Reason: act.Reason, Force: act.Force, Outcome: string(act.Outcome), Detail: act.Detail,
	}
}

func (au *Audit) viewAudit(bool) (any, error) { return au.Entries(), nil }

// Entries returns this agent's copy of the audit log, newest first.
func (au *Audit) Entries() []client.Audit {
	out := []client.Audit{}
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range slices.Backward(s.AuditLog) {
			v := viewAct(act)
			if what, with, ok := strings.Cut(v.What, " {"); ok { // An escaped path has no space or brace.
				v.What, v.With = what, "{"+with
			}
			v.Sentence, v.DetailText = s.AuditSentence(act), cmp.Or(act.Detail, act.Guest.Text())
			out = append(out, v)
		}
	})
	return out
}

// viewPowerHistory returns the audit entries about power and fencing, newest first.
func (au *Audit) viewPowerHistory(bool) (any, error) {
	out := []client.FenceAct{}
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, act := range slices.Backward(s.AuditLog) {
			if act.Action != "" {
				out = append(out, client.FenceAct{At: act.At, Action: act.Action, Host: act.Host, By: act.By, Reason: act.Reason, Force: act.Force})
			}
		}
	})
	return out, nil
}

// commitAudited commits commands as one batch, together with the audit entry of the request that ctx belongs
// to. If the ledger rejects a command, it returns a conflict error with the reason.
func (au *Audit) commitAudited(ctx context.Context, cmds ...ledger.Command) error {
	cmds = auditOf(ctx).addEntry(cmds)
	errs, err := au.d.Consensus.Commit(ctx, cmds...)
	if err != nil {
		return err
	}
	for _, e := range errs {
		if e != nil {
			return au.refusal(ctx, cmds, e)
		}
	}
	return nil
}

// refusal converts the ledger's rejection of a command into a conflict error. An audit entry in cmds
// without an outcome takes its outcome from the ledger's decision; refusal adds the reason to such an
// entry.
func (au *Audit) refusal(ctx context.Context, cmds []ledger.Command, rejected error) error {
	var why string
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		why = plain.Names(s.VMName).ReplaceUUIDs(ledger.Reason(rejected))
	})
	for _, c := range cmds {
		if r, ok := c.(ledger.RecordAct); ok && r.Outcome == "" {
			end := ledger.EndAct{By: r.By, At: r.At, Outcome: ledger.OutcomeRefused, Detail: plain.Clip(why, maxReason)}
			if _, err := au.d.Consensus.Commit(ctx, end); err != nil {
				au.d.Log.Warn("cannot record the reason for a refusal in the audit log", "by", r.By, "why", why, "error", err)
			}
		}
	}
	return api.Refused("%s", why)
}
