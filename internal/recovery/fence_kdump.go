package recovery

import (
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Dump is what a host's crash kernel has reported.
type Dump struct {
	// Writing is set while messages arrive, whether or not they are authentic.
	Writing bool
	// Proof explains why the messages prove that the host's registered boot has crashed. It is empty if they do not.
	Proof string
}

// dumpHold returns a hold that postpones a power-off, first to let a crash kernel start, and then while that
// kernel writes its dump. Both time limits count from when the host fell silent, so no message can extend them.
func (fc *fencer) dumpHold(h *ledger.Host, in *ledger.Incident, view HostView) haven.Hold {
	if left := fc.cfg.DumpMax - view.SuspectedFor; view.Dump.Writing && left > 0 {
		fc.addTimer(Timer{Kind: TimerDump, Host: h.ID}, left)
		return writingDump(h)
	}
	if left := fc.cfg.DumpWait - view.SuspectedFor; left > 0 && fc.cfg.DumpWait > 0 && len(in.Attempts) == 0 {
		fc.addTimer(Timer{Kind: TimerDump, Host: h.ID}, left)
		return haven.Hold{
			Reason: haven.HoldDumpWait,
			Detail: fmt.Sprintf("its power-off waits up to %s for a crash kernel to report (fencing.kdump.wait)", plain.Duration(fc.cfg.DumpWait)),
		}
	}
	return haven.Hold{}
}

func writingDump(h *ledger.Host) haven.Hold {
	return haven.Hold{
		Reason: haven.HoldDump,
		Detail: fmt.Sprintf("host %s reports a crash dump, but the message cannot be verified, so its VMs wait until it has rebooted or is off", h.ID),
	}
}

// proveByDump records that a host runs its crash kernel. It then gets no power command and no
// storage cut, and reboots by itself.
func (ih *incidentHandler) proveByDump(h *ledger.Host, in *ledger.Incident, view HostView) bool {
	if _, proved := ih.fencing.unrecordedProof(in.ID); proved || view.Dump.Proof == "" {
		return false
	}
	proof := haven.Proof{Kind: haven.ProofKdump, Host: h.ID, Boot: h.Boot, By: string(ih.in.Self), At: ih.now, Detail: view.Dump.Proof, Evidence: view.Evidence}
	ih.propose(ledger.ProveDead{ID: in.ID, Proof: proof, Entry: ih.entry(proof.Evidence, "confirmed crashed: %s", proof.Detail), ManualRelease: ih.cfg.Hosts[h.ID].ManualRelease})
	ih.notice(Notice{Kind: "host-proved-dead", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.ProofAnnouncement(proof) + "; it is left on to write its dump"})
	ih.wake(time.Millisecond)
	return true
}
