package sim

import "time"

// RestorePolicy is what a server does when its mains power returns.
type RestorePolicy int

// The restore policies of IPMI and Redfish.
const (
	AlwaysOn RestorePolicy = iota
	LastState
	AlwaysOff
)

// Hardware is how a server behaves around a loss of power. The zero value takes no time.
type Hardware struct {
	// BMCBoot is how long the BMC stays silent after the mains return.
	BMCBoot time.Duration
	// POST is the time from power-on to the kernel's start. The host is silent, and its BMC reports "on".
	POST    time.Duration
	Restore RestorePolicy
}

// chassis is a host's power state outside of a boot. Host.mu guards it.
type chassis struct {
	Hardware
	unplugged bool
	wasOn     bool // when it was unplugged
	inPOST    bool
	// These count events, so that the timer of an interrupted boot does nothing.
	mainsCuts, posts int
}

// SetHardware applies from the host's next power-on.
func (h *Host) SetHardware(hw Hardware) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.chassis.Hardware = hw
}

func (h *Host) chassisState() chassis {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.chassis
}

// InPOST reports whether the host has power, and its kernel has not started yet.
func (h *Host) InPOST() bool { return h.chassisState().inPOST }

// HasPower reports whether the host is switched on.
func (h *Host) HasPower() bool { return h.InPOST() || h.Boot() != "" }

// Booting reports whether the host is switched on, and has not got as far as starting its services.
func (h *Host) Booting() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.chassis.inPOST || h.boot != "" && time.Since(h.onAt) < h.c.s.BootTakes
}

// RestoreMains plugs the host in again. Its restore policy decides whether it boots.
func (h *Host) RestoreMains() {
	was := h.chassisState()
	h.c.recordFault(false, h, "its mains power returns")
	h.connectMains()
	if was.unplugged && (was.Restore == AlwaysOn || was.Restore == LastState && was.wasOn) {
		h.PowerOn()
	}
}

// Panic ends the host's kernel, which then reboots the machine. The BMC reports "on" throughout.
func (h *Host) Panic() {
	if h.Boot() != "" {
		h.c.recordFault(true, h, "its kernel panics, and reboots")
		h.powerLost("its kernel panics")
		h.PowerOn()
	}
}

// BMCPort takes the switch port of a host's BMC down, or up again.
func (c *Cluster) BMCPort(h *Host, down bool) {
	c.recordFault(down, h, "the switch port of its BMC is down")
	h.BMC.change(func(b *BMC) { b.dead = down })
}

func (h *Host) cutMains() {
	on := h.HasPower()
	h.mu.Lock()
	if !h.chassis.unplugged {
		h.chassis.unplugged, h.chassis.wasOn = true, on
		h.chassis.mainsCuts++
	}
	h.mu.Unlock()
	h.BMC.change(func(b *BMC) { b.dark = true })
}

// connectMains boots the BMC of an unplugged host.
func (h *Host) connectMains() {
	h.mu.Lock()
	was := h.chassis
	h.chassis.unplugged = false
	h.mu.Unlock()
	switch {
	case was.BMCBoot == 0:
		h.BMC.change(func(b *BMC) { b.dark = false })
	case was.unplugged:
		h.c.After(was.BMCBoot, func() {
			if h.chassisState().mainsCuts == was.mainsCuts {
				h.c.recordFault(false, h, "its BMC has booted")
				h.BMC.change(func(b *BMC) { b.dark = false })
			}
		})
	}
}

// runPOST starts the kernel once the POST is over, unless the host loses power first.
func (h *Host) runPOST() {
	h.mu.Lock()
	h.chassis.inPOST = h.chassis.POST > 0
	h.chassis.posts++
	began := h.chassis
	h.mu.Unlock()
	if !began.inPOST {
		h.startKernel()
		return
	}
	h.BMC.recordPower(true)
	h.c.recordFault(false, h, "begins a POST of "+began.POST.String())
	h.c.After(began.POST, func() {
		if now := h.chassisState(); now.inPOST && now.posts == began.posts {
			h.c.recordFault(false, h, "its POST is over")
			h.startKernel()
		}
	})
}
