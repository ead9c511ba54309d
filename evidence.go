package haven

import (
	"encoding/json"
	"fmt"
	"time"
)

// Tri is a three-valued boolean. Its zero value is Unknown, so that an unset field is never mistaken
// for an answer (P5).
type Tri uint8

// The three values.
const (
	Unknown Tri = iota
	No
	Yes
)

// TriOf converts a known answer to Yes or No.
func TriOf(b bool) Tri {
	if b {
		return Yes
	}
	return No
}

// String is "yes", "no" or "unknown".
func (t Tri) String() string {
	switch t {
	case No:
		return "no"
	case Yes:
		return "yes"
	case Unknown:
	}
	return "unknown"
}

// MarshalText writes "yes", "no" or "unknown".
func (t Tri) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (t *Tri) UnmarshalText(b []byte) error {
	switch string(b) {
	case "yes":
		*t = Yes
	case "no":
		*t = No
	case "unknown":
		*t = Unknown
	default:
		return fmt.Errorf("truth value %q: want yes, no or unknown", b)
	}
	return nil
}

// EvidenceKind identifies the source of an observation about a host.
type EvidenceKind string

// The kinds of evidence. The value of each is an answer to the question beside it.
const (
	EvidenceReport          EvidenceKind = "report"       // did its agent report to the master recently?
	EvidenceGossip          EvidenceKind = "gossip"       // does gossip list it as alive?
	EvidenceProbeAgent      EvidenceKind = "probe-agent"  // does its agent answer this observer?
	EvidenceProbeHelper     EvidenceKind = "probe-helper" // does its helper answer this observer?
	EvidenceProbeTCP        EvidenceKind = "probe-tcp"    // does its network stack answer this observer?
	EvidenceAgentHeartbeat  EvidenceKind = "agent-beat"   // does its agent's storage heartbeat advance?
	EvidenceHelperHeartbeat EvidenceKind = "helper-beat"  // does its helper's storage heartbeat advance?
	EvidenceDisk            EvidenceKind = "disk"         // do its VMs' disks change?
	EvidencePower           EvidenceKind = "power"        // is its chassis power on?
	EvidenceLeft            EvidenceKind = "left"         // did its agent leave on purpose?
	EvidenceIsolated        EvidenceKind = "isolated"     // does its own heartbeat say it is isolated?
	EvidenceObserver        EvidenceKind = "observer"     // can the observer trust its own paths?
)

// Evidence is one dated observation of a host.
type Evidence struct {
	Kind     EvidenceKind  `json:"kind"`
	Subject  HostID        `json:"subject"`
	Observer HostID        `json:"observer"`
	Store    string        `json:"store,omitempty"` // for a heartbeat, the store from which it was read
	Value    Tri           `json:"value"`
	Age      time.Duration `json:"-"` // by the observer's own monotonic clock
	Detail   string        `json:"detail,omitempty"`
}

// String renders the observation as a line for people (P9).
func (e Evidence) String() string {
	s := fmt.Sprintf("%s=%s by %s, %s old", e.Kind, e.Value, e.Observer, e.Age.Round(time.Millisecond))
	if e.Store != "" {
		s = fmt.Sprintf("%s[%s]=%s by %s, %s old", e.Kind, e.Store, e.Value, e.Observer, e.Age.Round(time.Millisecond))
	}
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	return s
}

type evidenceJSON struct {
	evidenceAlias
	AgeMS int64 `json:"age_ms"`
}
type evidenceAlias Evidence

// MarshalJSON writes the age in milliseconds as age_ms.
func (e Evidence) MarshalJSON() ([]byte, error) {
	return json.Marshal(evidenceJSON{evidenceAlias(e), e.Age.Milliseconds()})
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (e *Evidence) UnmarshalJSON(b []byte) error {
	var j evidenceJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	*e = Evidence(j.evidenceAlias)
	e.Age = time.Duration(j.AgeMS) * time.Millisecond
	return nil
}

// Verdict is what the detector concludes about a host.
type Verdict string

// The verdicts, as in the table of docs/reference/concepts.md.
const (
	VerdictUnknown     Verdict = "unknown"      // no conclusion; the reason is given beside it
	VerdictHealthy     Verdict = "healthy"      // reachable, and its storage heartbeat advances
	VerdictSuspect     Verdict = "suspect"      // silent, and being probed
	VerdictStorageLost Verdict = "storage-lost" // agent answers, its heartbeats stopped
	VerdictStopped     Verdict = "stopped"      // agent was stopped on purpose
	VerdictShutdown    Verdict = "shutdown"     // host is shutting down cleanly
	VerdictIsolated    Verdict = "isolated"     // no network; its storage heartbeat reports isolation
	VerdictPartitioned Verdict = "partitioned"  // no network to us, but its storage heartbeat advances
	VerdictAgentDown   Verdict = "agent-down"   // the helper runs, the agent does not
	VerdictUnreachable Verdict = "unreachable"  // no network, no heartbeat, but its VMs write
	VerdictFailed      Verdict = "failed"       // all paths silent, long enough: fence it
	VerdictDead        Verdict = "dead"         // confirmed off by its fence devices, its watchdog, a newer boot or an operator
)

// Actionable reports whether the verdict alone may lead to fencing or restart.
func (v Verdict) Actionable() bool { return v == VerdictFailed || v == VerdictDead }
