package plain

import (
	"cmp"
	"fmt"

	"github.com/haven-ha/haven"
)

// The sentences that the ledger's events and the master's notices share.

// HostIs announces a host's verdict.
func HostIs(host haven.HostID, v haven.Verdict, why string) string {
	return Detailed(string(host)+" is "+Verdict(v), why)
}

// ProofAnnouncement announces a proof. After some kinds the host still has power, so it is not called off.
func ProofAnnouncement(p haven.Proof) string {
	switch p.Kind {
	case haven.ProofOperator:
		return fmt.Sprintf("%s is confirmed off by %s (reason: %s)", p.Host, p.By, p.Detail)
	case haven.ProofReboot:
		return Detailed(string(p.Host)+" has rebooted", p.Detail)
	case haven.ProofKdump:
		return Detailed(string(p.Host)+" has crashed", p.Detail)
	case haven.ProofDevice, haven.ProofStorageCut, haven.ProofLease:
		return Detailed(string(p.Host)+" is cut off from its storage", p.Detail)
	default:
		return Detailed(string(p.Host)+" is confirmed off", p.Detail)
	}
}

// StartOutcome announces the outcome of a VM's start.
func StartOutcome(vm string, host haven.HostID, r haven.OrderReport) string {
	outcome := cmp.Or(starts[r.Status], "may or may not have started on")
	return Detailed(vm+" "+outcome+" "+string(host), r.Detail)
}

var starts = map[haven.OrderStatus]string{
	haven.OrderStarted: "is running on", haven.OrderAccepted: "is starting on",
	haven.OrderFailed: "did not start on", haven.OrderRefused: "was refused by",
}

// RemediationBegun announces the action that a VM's policy requires for a hold.
func RemediationBegun(vm, action, hold string) string {
	return fmt.Sprintf("%s: remediation started (%s), because %s", vm, action, HoldTitle(hold))
}

// RemediationEnded announces the outcome of that action.
func RemediationEnded(vm, action string, failed bool, detail string) string {
	outcome := "succeeded"
	if failed {
		outcome = "failed"
	}
	return Detailed(fmt.Sprintf("%s: remediation (%s) %s", vm, action, outcome), detail)
}
