package sim

import (
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven"
)

// Miscable has a machine's outlets feed something else: they switch and report as before, and
// the machine keeps its power. Only its BMC can show that, so other faults spare the BMC
// meanwhile. The function that is returned corrects the cabling.
func Miscable(h *Host) (correct func()) {
	h.c.recordFault(true, h, "its outlets are miscabled")
	count := func(n int) {
		for _, b := range append([]*BMC{h.BMC}, h.Outlets...) {
			b.change(func(b *BMC) { b.miscabled += n })
		}
	}
	count(1)
	return func() {
		h.c.recordFault(false, h, "its cabling is corrected")
		for _, b := range h.Outlets {
			b.change(func(b *BMC) { b.lag = 0 })
			b.recordPower(true)
		}
		count(-1)
	}
}

func (b *BMC) isMiscabled() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.miscabled > 0
}

// truthful reports whether this is a BMC that faults spare. The mutex is held.
func (b *BMC) truthful() bool { return !b.outlet && b.miscabled > 0 }

// truth is the power state as it is now. The mutex is held.
func (b *BMC) truth() haven.PowerState {
	if n := len(b.history); n > 0 && b.history[n-1].on {
		return haven.PowerOn
	}
	return haven.PowerOff
}

// miscabledFault has a machine with miscabled outlets hang until it is powered off.
func miscabledFault(c *Cluster, h *Host) func() {
	correct := Miscable(h)
	h.Freeze(true)
	return c.undoOnce(func() {
		h.PowerOff(false) // If it went on, outlets that said off would need an operator.
		correct()
		h.PowerOn()
	})
}

// slowReaderFault makes one outlet take seconds to be read, while another is off for a moment.
func slowReaderFault(c *Cluster, h *Host, r *rand.Rand) func() {
	first, slow := h.Outlets[0], h.Outlets[len(h.Outlets)-1]
	Slow(slow, time.Duration(3000+r.IntN(5000))*time.Millisecond, 0, bmcCommandDelay)
	if first != slow && first.on() && slow.on() {
		first.Switch(false)
		c.After(time.Second, func() {
			if slow.on() {
				first.Switch(true)
			}
		})
	}
	return func() { c.recordFault(false, h, "its outlet is well"); slow.repair() }
}

// Revive ends every fault of a BMC or outlet.
func Revive(b *BMC) {
	b.h.c.recordFault(false, b.h, "its BMC works again")
	b.repair()
}
