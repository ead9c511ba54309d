package takeover

import (
	"fmt"

	"github.com/haven-ha/haven/internal/ledger"
)

// maxHostFailures is how often the call that recovers all guests of a host at once may fail. After that, they are
// recovered one by one.
const maxHostFailures = 3

// jobOf returns the ID of the asynchronous job that the manager started for an accepted call, or "". The job can
// still fail.
func jobOf(call ledger.PlatformCall) string {
	if call.State != ledger.CallAccepted {
		return ""
	}
	return call.Job
}

// noteFailedJob records that the job of a call about a host has failed, if the answer says so.
// An error that repeats gets one line in the timeline.
func (m *Machine) noteFailedJob(tr *track, h *ledger.Host, call ledger.PlatformCall) {
	why := clip(tr.answer.JobFailure)
	if why == "" || jobOf(call) == "" {
		return
	}
	end := ledger.EndPlatformCall{Host: h.ID, N: call.N, State: ledger.CallFailed, Detail: why}
	if text := fmt.Sprintf("%s of %s failed: %s", call.Step, h.Takeover().Name, why); text != tr.jobFailure {
		tr.jobFailure, end.Entry = text, m.entry("%s", text)
	}
	tr.failedJobs++
	m.propose(end)
}

// watchHostJob polls the manager's job that marked a host down. That job goes on to stop the host's guests, and
// may still fail while it does.
func (m *Machine) watchHostJob(h *ledger.Host) {
	key, call := Key{Host: h.ID}, h.Platform.Call
	if tr := m.track(key); tr.answer != nil {
		m.noteFailedJob(tr, h, call)
		m.pause(tr, returnPoll)
	} else if jobOf(call) != "" && m.usesSameManager(h) {
		m.read(tr, Read{Key: key, Job: call.Job})
	}
}
