package sim

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// BeginReboot is ShutDown for a reboot. The machine stays in its firmware until PowerOn.
func (h *Host) BeginReboot() {
	h.noteReboot()
	h.ShutDown()
}

// noteReboot tells the agent what havend learns from systemd.
func (h *Host) noteReboot() {
	if a := h.Agent(); a != nil {
		a.NoteReboot()
	}
}

// GuestAction is what libvirt-guests does with the guests of a host that shuts down.
type GuestAction int

// The values of its setting ON_SHUTDOWN.
const (
	ShutDownGuests GuestAction = iota
	SuspendGuests
	// LeaveGuests stands for guests that outlast its timeout.
	LeaveGuests
)

// guestsTake is how long libvirt-guests needs. The helper's last regular inventory still lists the guests.
const guestsTake = 2 * time.Second

// RebootInOrder reboots the machine as systemctl reboot does, with the POST of its Hardware.
func (h *Host) RebootInOrder(guests GuestAction) {
	h.noteReboot()
	h.StopServices(guests)
	h.endShutdown()
	h.PowerOn()
}

// StopServices is a shutdown up to its last step. It stops the agent, the guests and the helper, in the order of their
// systemd units. The kernel keeps running.
func (h *Host) StopServices(guests GuestAction) {
	boot := h.Boot()
	storesWorked := h.allStoresWork()
	announced := h.Up() && h.prepareShutdown() == nil
	h.mu.Lock()
	if h.boot != boot {
		h.mu.Unlock()
		return
	}
	agent := h.agent
	h.agent, h.stopping = nil, boot
	h.mu.Unlock()
	agent.kill()
	pass(guestsTake)
	if !h.bootIs(boot) || h.frozen() {
		return
	}
	for _, id := range h.Machine.Present() {
		switch guests {
		case ShutDownGuests:
			h.Machine.UserStop(id, false)
		case SuspendGuests:
			h.Machine.UserSave(id)
		case LeaveGuests:
		}
	}
	knownEmpty := len(h.Machine.Present()) == 0 && h.Machine.Lists("")
	if h.endHelper(boot) && announced && knownEmpty && storesWorked && h.allStoresWork() {
		h.c.check.noteEmptied(h.ID, boot)
	}
}

// allStoresWork reports whether the host has stores, and can write to all of them.
func (h *Host) allStoresWork() bool {
	stores := h.c.heartbeatStores()
	return len(stores) > 0 && !slices.ContainsFunc(stores, func(s *store) bool { return !s.works(h.ID) })
}

// helperStopTimeout is TimeoutStopSec of the helper's unit.
const helperStopTimeout = 10 * time.Second

// endHelper lets the helper write its last heartbeats, and reports whether it ended by itself.
func (h *Host) endHelper(boot haven.BootID) bool {
	h.mu.Lock()
	p := h.helper
	h.mu.Unlock()
	if p == nil || p.processRun.boot != boot || p.heartbeats == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), helperStopTimeout)
	defer cancel()
	p.heartbeats.MarkStopping(ctx)
	p.stop()
	select {
	case <-p.ended:
	case <-ctx.Done():
	}
	ended := ctx.Err() == nil && !p.processRun.dead()
	if h.bootIs(boot) {
		h.KillHelper()
	}
	return ended
}
