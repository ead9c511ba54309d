package summary

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// Health grades a status for a monitoring system.
type Health int

// The grades.
const (
	HealthOK      Health = iota
	HealthAtRisk         // the VMs work, but something else is wrong, or they may not survive the next failure
	HealthOutage         // a VM does not run or does not work
	HealthUnknown        // Haven cannot tell
)

// HealthOf grades a status, and explains the grade with its headline. A known outage outranks what is unknown, and
// an unknown VM outranks a risk.
func HealthOf(st client.Status) (health Health, why string) {
	storageIsDown := slices.ContainsFunc(st.Holds, func(h haven.Hold) bool { return h.Reason == haven.HoldStorageOutage })
	switch {
	case st.Stale:
		return HealthUnknown, st.Sentence
	case st.VMsUp+st.VMsUnknown < st.VMs, st.VMsNotWorking > 0, storageIsDown && st.VMs > 0:
		return HealthOutage, st.Sentence
	case st.VMsUnknown > 0:
		return HealthUnknown, st.Sentence
	}
	warning, warns := firstWarning(st)
	switch {
	case st.Healthy && warns && !strings.Contains(st.Sentence, warning): // The headline says that all is well.
		return HealthAtRisk, warning + " " + st.Sentence
	case st.Healthy && !warns:
		return HealthOK, st.Sentence
	case !warns && onlyReadinessIsUnknown(st):
		return HealthUnknown, st.Sentence
	}
	return HealthAtRisk, st.Sentence
}

// firstWarning returns a sentence about the most urgent summary that needs a person, or else about the first risk.
func firstWarning(st client.Status) (sentence string, found bool) {
	for _, s := range st.Summaries {
		if s.Severity == client.SeverityWarning || s.Severity == client.SeverityCritical {
			return s.Title + ".", true
		}
	}
	if risks := Risks(st); len(risks) > 0 {
		return risks[0].Happened, true
	}
	return "", false
}

func onlyReadinessIsUnknown(st client.Status) bool {
	unknown := st.Readiness != nil && st.Readiness.State == client.ReadinessUnknown
	st.Readiness = nil
	return unknown && Healthy(st)
}
