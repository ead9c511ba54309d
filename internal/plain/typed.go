package plain

import (
	"cmp"
	"strings"

	"github.com/haven-ha/haven"
)

// Verdict completes the sentence "The host is ...".
func Verdict(v haven.Verdict) string { return cmp.Or(verdicts[v], string(v)) }

var verdicts = map[haven.Verdict]string{
	haven.VerdictUnknown:     "in an unknown state",
	haven.VerdictHealthy:     "healthy",
	haven.VerdictSuspect:     "not responding",
	haven.VerdictStorageLost: "cut off from its storage",
	haven.VerdictStopped:     "not monitored (agent stopped)",
	haven.VerdictShutdown:    "shutting down",
	haven.VerdictIsolated:    "cut off from the network",
	haven.VerdictPartitioned: "behind a network partition",
	haven.VerdictAgentDown:   "up without its agent",
	haven.VerdictUnreachable: "unreachable, and may still be running",
	haven.VerdictFailed:      "presumed down",
	haven.VerdictDead:        "down", // It may be on again.
}

// Step names a step of an incident.
func Step(s haven.Step) string { return cmp.Or(steps[s], string(s)) }

var steps = map[haven.Step]string{
	haven.StepSuspected:  "checking the host",
	haven.StepConfirmed:  "failure detected",
	haven.StepFencing:    "fencing the host",
	haven.StepProved:     "host confirmed off",
	haven.StepPlacing:    "finding hosts for its VMs",
	haven.StepRestarting: "restarting its VMs",
	haven.StepClosed:     "closed",
}

var proofs = map[haven.ProofKind]string{
	haven.ProofPowerOff:   "Confirmed off by its BMC",
	haven.ProofWatchdog:   "Reset by its watchdog: no heartbeat before the deadline",
	haven.ProofDevice:     "Cut off from its storage by its fence device",
	haven.ProofLease:      "Cut off from its storage: its lease has expired, and its NFS sessions have ended",
	haven.ProofOperator:   "Confirmed off by an operator",
	haven.ProofKdump:      "Confirmed crashed: its crash kernel reported",
	haven.ProofReboot:     "Rebooted, so its VMs are no longer running there",
	haven.ProofStorageCut: "Confirmed cut off from shared storage",
}

// Proof renders a proof. An operator's reason is kept as it is.
func Proof(p haven.Proof) string {
	if p.Kind != haven.ProofOperator {
		return cmp.Or(proofs[p.Kind], Capital(p.Detail), string(p.Kind))
	}
	text := "Confirmed off by " + cmp.Or(p.By, "an operator")
	if p.Detail != "" {
		text += ": " + p.Detail
	}
	return text
}

// Device names a fence device in a sentence. name may begin with "HOST/".
func Device(name string) string {
	if name = name[strings.LastIndexByte(name, '/')+1:]; name == "bmc" {
		return "the BMC"
	}
	return "fence device " + name
}

// evidenceTexts has, for each kind of evidence, its name and what yes and no mean.
var evidenceTexts = map[haven.EvidenceKind]struct{ name, yes, no string }{
	haven.EvidenceReport:          {"Agent's report", "received", "missing"},
	haven.EvidenceGossip:          {"Gossip", "alive", "not alive"},
	haven.EvidenceProbeAgent:      {"Agent probe", "answered", "no answer"},
	haven.EvidenceProbeHelper:     {"Helper probe", "answered", "no answer"},
	haven.EvidenceProbeTCP:        {"TCP probe", "answered", "no answer"},
	haven.EvidenceAgentHeartbeat:  {"Storage heartbeat", "OK", "stopped"},
	haven.EvidenceHelperHeartbeat: {"Helper's storage heartbeat", "OK", "stopped"},
	haven.EvidenceDisk:            {"Disk activity", "VMs are writing", "idle"},
	haven.EvidencePower:           {"Power", "on", "off"},
	haven.EvidenceLeft:            {"Clean exit", "announced", "not announced"},
	haven.EvidenceIsolated:        {"Isolation", "the host reports that it is isolated", "the host reports that it is not isolated"},
	haven.EvidenceObserver:        {"Self-check", "OK", "failed"},
}

// EvidenceName names what a kind of evidence observes.
func EvidenceName(k haven.EvidenceKind) string { return cmp.Or(evidenceTexts[k].name, string(k)) }

// Evidence renders one observation, with who made it and when.
func Evidence(e haven.Evidence) string { return EvidenceOf(e, nil) }

// EvidenceOf is Evidence with the names of VMs.
func EvidenceOf(e haven.Evidence, names Names) string {
	when := Duration(e.Age) + " ago"
	if Duration(e.Age) == Duration(0) || Duration(e.Age) == Duration(1) {
		when = "just now"
	}
	return Observation(e, names) + " (seen by " + string(e.Observer) + ", " + when + ")"
}

// Observation renders what was observed, without who observed it and when.
func Observation(e haven.Evidence, names Names) string {
	path, value := EvidenceName(e.Kind), "unknown"
	if e.Store != "" {
		path += " on " + e.Store
	}
	switch e.Value {
	case haven.Yes:
		value = cmp.Or(evidenceTexts[e.Kind].yes, "yes")
	case haven.No:
		value = cmp.Or(evidenceTexts[e.Kind].no, "no")
	case haven.Unknown:
	}
	switch detail := evidenceDetail(e, names); {
	case detail == "":
		return path + ": " + value
	case e.Value == haven.Unknown:
		return path + ": " + detail
	default:
		return path + ": " + value + ", " + detail
	}
}

// evidenceDetail returns what the detail adds to the value.
func evidenceDetail(e haven.Evidence, names Names) string {
	switch {
	case e.Kind == haven.EvidenceGossip, e.Kind == haven.EvidenceObserver && e.Value == haven.Yes:
		return ""
	case e.Kind == haven.EvidenceProbeAgent && e.Value == haven.Yes: // Its detail is the boot ID.
		return ""
	}
	return names.ReplaceUUIDs(e.Detail)
}
