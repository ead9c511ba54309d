// Package messages decides when people get a message, and composes it from the entries of the status. A message is due when
// an entry begins, needs a person, gets other advice, or ends. Changes that come together share one message.
//
// It is pure, and has almost no sentences of its own, so a message cannot disagree with the status.
package messages

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"regexp"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
)

// need says how much an entry needs people. Its values are stored in the ledger.
type need int

const (
	needsNothing   need = iota // it is planned, or Haven is dealing with it and no VM is down
	needsPatience              // VMs are down, and Haven is restarting them
	needsAttention             // a person should act
	needsAction                // VMs or the failover wait for a person
)

// state is what must change for an entry to be reported again.
type state struct {
	need need
	down bool
	// advice is a hash of the advice, if the entry needs a person.
	advice string
}

// entry is a part of the status that is not resolved.
type entry struct {
	client.Summary
	state
	// stopsFailover is set if a failover would not work while it lasts.
	stopsFailover bool
	// explained is set if another entry is its cause. It is then neither reported nor taken for over.
	explained bool
}

// countdown matches the durations in advice, which change without making it other advice.
var countdown = regexp.MustCompile(`\d+(\.\d+)? ?(ms|s|min|h|d)\b|\d\d:\d\d:\d\d`)

func newEntry(s client.Summary, stopsFailover bool) entry {
	e := entry{Summary: s, down: s.VMsDown, stopsFailover: stopsFailover}
	switch {
	case s.Subject.Topic == client.TopicDisarmed: // The command was announced.
	case s.Severity == client.SeverityCritical:
		e.need = needsAction
	case s.Severity == client.SeverityWarning:
		e.need = needsAttention
	case s.VMsDown && s.Of == "incident":
		e.need = needsPatience
	default:
		e.down = false
	}
	if e.need >= needsAttention {
		e.advice = hash(cmp.Or(s.Command, countdown.ReplaceAllString(s.Next, "")))
	}
	return e
}

func hash(text string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(text)) // A hash takes any input.
	return fmt.Sprintf("%08x", h.Sum32())
}

// isFailoverInProgress reports whether Haven is about to finish a failover by itself.
func (e entry) isFailoverInProgress() bool {
	return e.need == needsPatience || (e.need == needsNothing && e.InFailover)
}

// severity is Critical if a VM is down or a person must act.
func (e entry) severity() notify.Severity {
	switch {
	case e.down, e.need == needsAction:
		return notify.Critical
	case e.need == needsAttention && e.stopsFailover:
		return notify.Critical
	case e.need == needsAttention:
		return notify.Warning
	}
	return notify.Info
}

// do returns the advice of a summary with its command.
func do(s client.Summary) string { return strings.TrimSpace(s.Next + " " + s.Command) }
