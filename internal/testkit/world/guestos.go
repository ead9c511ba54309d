package world

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// Guest describes the operating system in a VM and the machines that talk to it, on whichever host it runs. The zero
// value is a quiet guest: it sends a few frames while it boots, and nobody talks to it.
type Guest struct {
	// Firmware is the time from a start or a reset to the first frame, and Services the time from then until the
	// clients are back. A change applies from the next boot.
	Firmware, Services time.Duration
	// DHCP makes it get its address from the router while it boots.
	DHCP bool
	// ResetsAfter, if set, makes it reset so long after each boot has begun.
	ResetsAfter time.Duration
	// Clients use its first interface.
	Clients []Client
}

// The boot times of a Guest that sets none.
const (
	defaultFirmware = 10 * time.Second
	defaultServices = 15 * time.Second
)

// Forever is the Firmware time of a guest that waits at a prompt.
const Forever = 1000 * time.Hour

// Client is a machine that exchanges unicast IP with a guest. The zero value talks IPv4 through the router, all the time.
type Client struct {
	// VM is set if it is another guest.
	VM haven.VMID
	// IPv6 selects that version instead of IPv4.
	IPv6 bool
	// Every, if set, makes it talk only once in each such period, for the time For.
	Every, For time.Duration
	Role       Role
}

// Role says which side begins an exchange.
type Role int

// The roles of a Client.
const (
	Asks    Role = iota // it sends requests, and the guest answers
	Answers             // the guest sends requests, and keeps trying when it gets no answer
	Listens             // the guest sends, and nothing comes back, as with syslog over UDP
)

// Family returns the client's version of IP.
func (c Client) Family() gueststatus.Family {
	if c.IPv6 {
		return gueststatus.IPv6
	}
	return gueststatus.IPv4
}

// talksIn reports whether the client is active in a second.
func (c Client) talksIn(second int64) bool {
	if c.Every <= time.Second {
		return true
	}
	return second%int64(c.Every/time.Second) < max(1, int64(c.For/time.Second))
}

// SetGuest describes the guest of a VM, which need not exist yet. The caller must not change g.Clients afterwards.
func (w *World) SetGuest(id haven.VMID, g Guest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runGuests()
	w.guests[id] = g
	w.hasGuests = true
}

// Guests returns what SetGuest has set.
func (w *World) Guests() map[haven.VMID]Guest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.guests)
}

// MAC returns the address that WithInterface gives a VM.
func MAC(id haven.VMID) string { return macOf(id, 0) }

// macOf returns the address of a VM's n-th interface, if its definition has none.
func macOf(id haven.VMID, n int) string {
	sum := sha256.Sum256(fmt.Append(nil, id, n))
	return fmt.Sprintf("52:54:00:%02x:%02x:%02x", sum[0], sum[1], sum[2])
}

// WithInterface connects the definition of a VM to a bridge. more is further XML for the interface.
func WithInterface(xml []byte, id haven.VMID, bridge, more string) []byte {
	const format = "<interface type='bridge'><mac address='%s'/><source bridge='%s'/>%s</interface></devices>"
	return bytes.Replace(xml, []byte("</devices>"), fmt.Appendf(nil, format, MAC(id), bridge, more), 1)
}

// nic is a network interface of a VM.
type nic struct {
	mac     string
	network haven.GuestNetwork
}

// nicsOf gives a VM one interface on each of its networks. macs are those that its definition has.
func nicsOf(id haven.VMID, networks []haven.GuestNetwork, macs []string) (all []nic) {
	for i, network := range networks {
		mac := macOf(id, i)
		if i < len(macs) {
			mac = macs[i]
		}
		all = append(all, nic{mac, network})
	}
	return all
}

// guestBoot is the present boot of a guest. It moves with the guest's memory.
type guestBoot struct {
	// age counts the time in which the guest has executed. The others are values of age.
	age, firstFrame, servicesUp time.Duration
}

func (g Guest) boot() guestBoot {
	firstFrame := cmp.Or(g.Firmware, defaultFirmware)
	return guestBoot{firstFrame: firstFrame, servicesUp: firstFrame + cmp.Or(g.Services, defaultServices)}
}

// firstFramesTake is how long a guest that boots sends DHCP, ARP and neighbour discovery.
const firstFramesTake = 8 * time.Second

func (b guestBoot) sendsFirstFrames() bool {
	return b.age >= b.firstFrame && b.age < b.firstFrame+firstFramesTake
}

func (b guestBoot) isOver() bool { return b.age >= b.servicesUp }

// qemu is the process of a VM on one machine.
type qemu struct {
	hungSince time.Time // zero while it works
	resets    int
	reboots   int  // that were asked for
	detached  bool // its taps are not ports of their bridges
	tap       tap  // of its first interface
}

var errQEMUHangs = errors.New("timed out during operation: cannot acquire state change lock")

func (q *qemu) hangs() bool { return !q.hungSince.IsZero() }

// reset boots a guest again. The world is locked.
func (w *World) reset(v *vm) {
	v.qemu.resets++
	v.boot = w.guests[v.info.ID].boot()
}

// HangQEMU stops the process of a VM as SIGSTOP does, or lets it go on. libvirt still lists the VM as running.
func (m *Machine) HangQEMU(id haven.VMID, hung bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.runGuests()
	v := m.vms[id]
	if v == nil {
		return
	}
	v.qemu.hungSince = time.Time{}
	if hung {
		v.qemu.hungSince = time.Now()
	}
}

// FreezeGuests stops all guests of a machine whose kernel hangs, or lets them go on.
func (m *Machine) FreezeGuests(frozen bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.runGuests()
	m.frozen = frozen
}

// guestExecutes reports whether a guest's CPUs run on this machine. The world is locked.
func (m *Machine) guestExecutes(v *vm) bool {
	runs := v.info.State == haven.VMRunning || v.info.State == haven.VMMigrating
	return runs && m.on && !m.frozen && !v.qemu.hangs()
}
