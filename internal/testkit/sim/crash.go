package sim

import (
	"net"
	"net/netip"
	"time"

	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/storagebeat"
)

// StockDumpMessage is the datagram of fence_kdump_send.
const StockDumpMessage = "\x40\x2a\x30\x1b\x01\x00\x00\x00"

// Crash describes what a host's crash kernel does.
type Crash struct {
	Message string
	// Starts is the time from the panic until its network is up, and Writes the time from then until it reboots.
	Starts, Writes time.Duration
	// Firewall drops incoming connections, which the crash kernel would otherwise refuse.
	Firewall bool
	// Done is called if the dump is completed. Optional.
	Done func()
}

// DumpToken returns the token of the host's present boot.
func (h *Host) DumpToken() string {
	key, err := storagebeat.PillKey(h.c.key, h.c.config.Cluster)
	h.c.must(err)
	return kdump.Token(key, h.ID, h.Boot())
}

// Crash panics the host's kernel. Its VMs end, its chassis stays on, and an armed watchdog keeps counting.
func (h *Host) Crash(k Crash) {
	if h.Boot() == "" {
		return
	}
	h.watchdog.mu.Lock()
	armed, left := h.watchdog.armed, h.watchdog.untilReset()
	h.watchdog.mu.Unlock()
	h.powerLost("its kernel panics")
	h.bootGate()
	boot := h.Machine.PowerOn()
	h.BMC.recordPower(true)
	h.mu.Lock()
	h.boot, h.onAt = boot, time.Now().Add(k.Starts+k.Writes) // No agent starts in this boot.
	h.mu.Unlock()
	later := func(d time.Duration, f func()) {
		h.c.After(d, func() {
			if h.bootIs(boot) {
				f()
			}
		})
	}
	if armed {
		later(left, h.watchdog.fire)
	}
	for at := k.Starts; at < k.Starts+k.Writes; at += 10 * time.Second {
		later(at, func() {
			h.net.PowerOn()
			h.SendDumpMessage(k.Message)
			if k.Firewall {
				later(time.Millisecond, h.net.PowerOff)
			}
		})
	}
	later(k.Starts+k.Writes, func() {
		if k.Done != nil {
			k.Done()
		}
		h.powerLost("its dump is written")
		h.PowerOn()
	})
}

// SendDumpMessage sends a datagram from the host's address to the kdump port of the other hosts.
func (h *Host) SendDumpMessage(message string) {
	conn, err := h.net.Process().ListenPacket("udp", netip.AddrPortFrom(h.Addr, 0).String())
	if err != nil {
		return // It has no power.
	}
	for _, o := range h.c.hosts {
		if o != h {
			_, _ = conn.WriteTo([]byte(message), net.UDPAddrFromAddrPort(netip.AddrPortFrom(o.Addr, 7410))) // It may be lost anyway.
		}
	}
	_ = conn.Close()
}
