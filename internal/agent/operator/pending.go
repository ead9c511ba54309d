package operator

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// OpenPendingActs loads the queue of audit entries that no master has recorded yet. An error is only
// logged, so that it does not keep the agent from starting.
func (au *Audit) OpenPendingActs() {
	var err error
	if au.pendingActs, err = pending.Open(au.d.PendingActsFile); err != nil {
		au.d.Log.Error("cannot read the audit entries that wait for a master", "error", err)
	}
}

// RecordLater keeps an audit entry until a master has recorded it.
func (au *Audit) RecordLater(act ledger.Act) error { return au.pendingActs.Put(act) }

// Detach turns off the automatic auditing of the request that ctx belongs to, and returns its audit entry.
// It is for requests that must work without a master. The caller passes the entry to RecordLater.
func (*Audit) Detach(ctx context.Context) ledger.Act {
	d := auditOf(ctx)
	d.entryWritten = true
	act := d.auditEntry()
	act.Outcome = ledger.OutcomeDone
	return act
}

// pendingEvery is how often audit entries that wait for a master are offered to one.
const pendingEvery = 2 * time.Second

// RecordPending hands the audit entries that were made without a quorum to the next master.
func (au *Audit) RecordPending(ctx context.Context) {
	tick := time.NewTicker(pendingEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, act := range au.pendingActs.All() {
			if au.sendPendingEntry(ctx, act) != nil {
				break
			}
			if err := au.pendingActs.RemoveRecorded(act); err != nil {
				au.d.Log.Warn("cannot save the audit entries that wait for a master", "error", err)
			}
		}
	}
}

// sendPendingEntry asks the master to record one audit entry. An entry with an Action also goes into the history
// of power commands, which is refused if the host never registered.
// The entry is then sent again without its Action.
func (au *Audit) sendPendingEntry(ctx context.Context, act ledger.Act) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
	defer cancel()
	err := au.recordAct(ctx, act)
	if answer, ok := errors.AsType[*client.Error](err); ok && act.Action != "" &&
		(answer.Status == http.StatusConflict || answer.Status == http.StatusBadRequest) {
		act.Action = ""
		return au.recordAct(ctx, act)
	}
	return err
}
