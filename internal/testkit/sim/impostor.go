package sim

import (
	"net/netip"
	"time"

	"github.com/haven-ha/haven/election"
)

// Impostor describes another machine with a member's name and certificate.
type Impostor struct {
	UUID string
	// Clone gives it the member's state ID, as a copy of its disk would.
	Clone bool
	// Addr is its address. By default it takes the member's.
	Addr netip.Addr
	// HelperOnly keeps its agent from starting.
	HelperOnly bool
}

// BootImpostor boots such a machine. The script must call off before it ends.
func (c *Cluster) BootImpostor(member *Host, i Impostor) (off func()) {
	c.recordFault(true, member, "another machine boots with its name")
	h := &Host{
		c: c, n: member.n, ID: member.ID, Addr: member.Addr, Witness: member.Witness, UUID: i.UUID,
		creds: member.creds, cert: member.cert, raft: election.NewMemStorage(), onAt: time.Now(),
	}
	if i.Addr.IsValid() {
		h.Addr = i.Addr
	}
	h.disk.state = "state-impostor"
	if i.Clone {
		member.mu.Lock()
		h.disk.state, h.disk.incarnation = member.disk.state, member.disk.incarnation
		member.mu.Unlock()
	}
	h.Machine, h.net = c.World.Add(member.ID+"-impostor", hostMiB), c.net.Add(h.Addr)
	h.BMC, h.watchdog = newBMC(h, len(c.hosts)), &watchdog{h: h}
	h.net.PowerOn()
	h.boot = h.Machine.PowerOn()
	h.startHelper(h.boot)
	if !i.HelperOnly {
		h.startAgent(h.boot)
	}
	return func() {
		h.powerLost("the other machine with its name is switched off")
		member.net.ClaimAddress()
	}
}
