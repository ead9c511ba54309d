package plain

import "github.com/haven-ha/haven"

// Names returns the name of a VM, or "" if it is not known. A nil Names knows none.
type Names func(haven.VMID) string

// Text renders stored text, with a capital and without a full stop.
func Text(stored string, names Names) string { return capital(Clause(stored, names)) }

// Clause renders stored text for use inside a sentence.
func Clause(stored string, _ Names) string { return stored }

// Refusal renders the error text of a command that the ledger rejected.
func Refusal(text string, names Names) string { return Clause(text, names) }

// Event renders an event of the ledger.
func Event(_ string, _ haven.HostID, _ haven.VMID, text string, names Names) string {
	return Text(text, names)
}

// HoldTitle returns the cause of a hold as a short clause.
func HoldTitle(reason string) string { return reason }

// Hold renders a hold: its cause and its details.
func Hold(h haven.Hold, names Names) string { return Text(h.Detail, names) }

// HoldAdvice returns what an operator should do about a hold of a host, or of the named VM.
func HoldAdvice(_ string, host haven.HostID, _ string) string {
	return "For details, run: haven explain " + string(host)
}

// Proof renders a proof.
func Proof(p haven.Proof) string { return Text(p.Detail, nil) }

// ProofKind names a kind of proof.
func ProofKind(k haven.ProofKind) string { return string(k) }

// Evidence renders one observation.
func Evidence(e haven.Evidence) string { return e.String() }

// Path names what a kind of evidence observes.
func Path(k haven.EvidenceKind) string { return string(k) }

// Verdict completes the sentence "The host is ...".
func Verdict(v haven.Verdict) string { return string(v) }

// Step names a step of an incident.
func Step(s haven.Step) string { return string(s) }
