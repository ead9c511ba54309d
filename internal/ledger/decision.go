package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// Limits of the record of decisions.
const (
	MaxDecisions        = 256 // the latest, of all hosts
	MaxDecisionEvidence = 16  // of one decision
	MaxDecisionWhy      = 400 // bytes
)

// Decision is one change of a verdict, as the master concluded it (P9).
type Decision struct {
	At       time.Time        `json:"at"`
	Term     haven.Term       `json:"term"`
	By       haven.HostID     `json:"by"`
	Host     haven.HostID     `json:"host"`
	Boot     haven.BootID     `json:"boot,omitempty"`
	From     haven.Verdict    `json:"from,omitempty"` // empty if no earlier verdict was recorded
	To       haven.Verdict    `json:"to"`
	Why      string           `json:"why,omitempty"`
	Evidence []haven.Evidence `json:"evidence,omitempty"`
	// LeftOut counts the changes since the previous decision that were not recorded because the verdict
	// was flapping.
	LeftOut int `json:"left_out,omitempty"`
}

// RecordDecisions records changes of verdicts.
type RecordDecisions struct {
	Decisions []Decision `json:"decisions"`
}

func (c RecordDecisions) apply(s *State, _ Position) error {
	for _, d := range c.Decisions {
		if d.Host == "" || d.To == "" {
			return reject("a decision without host or verdict")
		}
	}
	for _, d := range c.Decisions {
		if slices.ContainsFunc(s.Decisions, d.same) {
			continue // a command may be in the log twice
		}
		if len(d.Evidence) > MaxDecisionEvidence {
			d.Evidence = d.Evidence[:MaxDecisionEvidence]
		}
		if len(d.Why) > MaxDecisionWhy {
			d.Why = plain.Clip(d.Why, MaxDecisionWhy)
		}
		s.Decisions = append(s.Decisions, d)
	}
	s.Decisions = keepLast(s.Decisions, MaxDecisions)
	return nil
}

func (d Decision) same(o Decision) bool {
	return d.At.Equal(o.At) && d.Term == o.Term && d.By == o.By && d.Host == o.Host && d.To == o.To
}
