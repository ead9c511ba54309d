package sim

import (
	"maps"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// leaseRule is the state of the checks of the storage lease.
type leaseRule struct {
	revoked map[haven.BootID]bool
	// proved has the boots that a lease has proved cut off, with the VMs that were protected then.
	proved map[haven.BootID]map[haven.VMID]bool
}

func newLeaseRule() leaseRule {
	return leaseRule{revoked: map[haven.BootID]bool{}, proved: map[haven.BootID]map[haven.VMID]bool{}}
}

// isRevoked reports whether the log has a revocation for a boot, whose gate must then stay closed.
func (k *checker) isRevoked(boot haven.BootID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.leases.revoked[boot]
}

// followLease checks an event of the NFS gate or of a late write (P2).
func (k *checker) followLease(e Event) {
	if e.What == GateOpens && k.leases.revoked[e.Boot] {
		k.broken("P2", "the NFS gate of %s opens after the revocation of its lease", e.Host)
	}
	if e.What == LateWriteLands && k.leases.proved[e.Boot][e.VM] {
		k.broken("P2", "a write of %s from %s lands after the proof", shortVM(e.VM), e.Boot)
	}
}

// revocation checks that the gate is closed (P2), and that a power-off would have been allowed too.
func (k *checker) revocation(cmd ledger.RevokeLease) {
	now, host := k.c.Now(), k.about[cmd.ID]
	e := Event{What: Commit, Host: host, By: cmd.Entry.By, Boot: k.joined[host]}
	if k.boots[host] == e.Boot && !k.c.Host(host).GateClosed() {
		k.broken("P2", "the storage lease of %s is revoked while its NFS gate is open", host)
	}
	k.leases.revoked[e.Boot], k.fencing[host] = true, cmd.ID
	if waited := now - cmd.Entry.At.Sub(k.c.begun); waited > authorityAge {
		return // The entry has waited for a majority, so the samples say nothing about the decision.
	}
	k.checkNotVisiblyAlive(e, now)
	k.configured(e)
	k.checkNotInPOST(e, now)
	k.checkSafetyLimits(e, now)
}

// leaseProof checks a proof by storage lease, which a boot may outlive behind its closed gate (P2). It must see the
// proof before the holders change.
func (k *checker) leaseProof(by haven.HostID, p haven.Proof) {
	if !k.leases.revoked[p.Boot] {
		k.broken("P2", "boot %s was proved cut off without a revocation", p.Boot)
	}
	if k.boots[p.Host] == p.Boot && !k.c.Host(p.Host).GateClosed() {
		k.broken("P2", "boot %s was proved cut off while its NFS gate is open", p.Boot)
	}
	protected := map[haven.VMID]bool{}
	for vm := range k.holders {
		protected[vm] = true
	}
	if a := k.c.Host(by).Agent(); a != nil { // An unprotected VM has a holder too, while the ledger tracks it for a migration.
		a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
			maps.DeleteFunc(protected, func(vm haven.VMID, _ bool) bool { return s.VMs[vm] != nil && s.VMs[vm].Unprotected })
		})
	}
	k.leases.proved[p.Boot] = protected
}

// checkCutOff checks that no protected VM can write after a proof by storage lease (P2), not even with a late packet.
func (c *Cluster) checkCutOff(p haven.Proof) {
	c.check.mu.Lock()
	protected := c.check.leases.proved[p.Boot]
	c.check.mu.Unlock()
	if h := c.Host(p.Host); h.bootIs(p.Boot) {
		for _, vm := range h.Machine.Present() {
			if protected[vm] && h.Machine.MayWrite(vm) {
				c.check.violate("P2", "%s was proved cut off by its storage lease, and %s can still write there", h.ID, shortVM(vm))
			}
		}
	}
	c.nfs.deliverWrites(p.Boot)
}

// isLeaseProof returns the proof of an event that commits one by storage lease.
func isLeaseProof(e Event) (haven.Proof, bool) {
	cmd, is := e.Command.(ledger.ProveDead)
	return cmd.Proof, is && e.Refused == nil && cmd.Proof.Kind == haven.ProofLease
}
