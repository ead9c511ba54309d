package sim

import (
	"maps"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// holder is the boot that owns a VM or was ordered to start it. It remains the holder until the log
// records that the boot has ended, or that it reported the VM gone.
type holder struct {
	host haven.HostID
	boot haven.BootID
}

// followProofs checks that no VM is ordered to start while it has a holder (P2), even if that holder is in
// fact dead. It uses only the committed commands, not the ledger's state.
func (k *checker) followProofs(c ledger.Command) {
	ends := func(over func(holder) bool) {
		maps.DeleteFunc(k.holders, func(_ haven.VMID, h holder) bool { return over(h) })
	}
	says := func(vm haven.VMID, h holder) {
		if k.holders[vm] == h {
			delete(k.holders, vm)
		}
	}
	switch c := c.(type) {
	case ledger.ProtectVM:
		k.holders[c.VM] = holder{c.Host, c.Boot}
	case ledger.ObserveVM:
		k.holders[c.VM] = holder{c.Host, c.Boot}
		k.stopped[c.VM] = c.Desired == ledger.DesiredStopped
	case ledger.StartVM:
		if k.stopped[c.VM] {
			delete(k.holders, c.VM)
		}
	case ledger.MoveVM:
		delete(k.stopped, c.VM)
		k.holders[c.VM] = holder{c.Host, c.Boot}
	case ledger.FreeVM:
		says(c.VM, holder{c.Host, c.Boot})
	case ledger.FreeFenced:
		for _, f := range c.VMs {
			says(f.VM, holder{c.Proof.Host, c.Proof.Boot})
		}
	case ledger.ForgetVM: // Only a restore brings these back, and only an operator has them started then.
		delete(k.holders, c.VM)
	case ledger.UnprotectVM:
		delete(k.holders, c.VM)
	case ledger.ReportOrder:
		if r := c.Report; r.Status == haven.OrderRefused || r.Status == haven.OrderFailed {
			says(r.VM, holder{c.Host, r.Boot})
		}
	case ledger.ProveDead:
		ends(func(h holder) bool { return h == holder{c.Proof.Host, c.Proof.Boot} })
	case ledger.ProveOff:
		ends(func(h holder) bool { return h == holder{c.Proof.Host, c.Proof.Boot} })
	case ledger.RegisterHost:
		ends(func(h holder) bool { return h.host == c.Host && h.boot != c.Boot })
	case ledger.CommitOrder:
		o := c.Order
		if h, held := k.holders[o.VM]; held && k.ordered[o.VM] != o {
			k.broken("P2", "%s is ordered to %s, and no proof is recorded that it is gone from %s in %s", shortVM(o.VM), o.Target, h.host, h.boot)
		}
		k.holders[o.VM] = holder{o.Target, o.TargetBoot}
		delete(k.stopped, o.VM)
	}
}
