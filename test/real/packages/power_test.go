//go:build lab

package packages

import (
	"slices"
	"syscall"
	"time"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/test/lab"
)

// chassis is how a machine boots, and how far it is. site.power guards it.
type chassis struct {
	lab.Boot
	unplugged bool
	wasOn     bool      // before it was unplugged
	postEnds  time.Time // zero outside a POST
	bmcReady  time.Time // zero unless the BMC is booting
	noMount   bool      // it boots without the shared storage
}

// switchPower ends a machine or its POST, or begins a POST. The caller sets the BMC's reading.
func (m *machine) switchPower(on bool) error {
	if !on {
		m.chassis.postEnds = time.Time{}
		return m.cutPower()
	}
	m.beginPOST()
	return nil
}

func (m *machine) beginPOST() {
	if !m.running() && m.chassis.postEnds.IsZero() {
		m.chassis.postEnds = time.Now().Add(m.chassis.POST)
	}
}

func (s *site) setPower(name string, on bool) error {
	defer s.bmcs[name].SetPower(on)
	return s.hosts[name].switchPower(on)
}

func (s *site) unplug(name string) error {
	c, bmc := &s.hosts[name].chassis, s.bmcs[name]
	if !c.unplugged {
		c.unplugged, c.wasOn, c.bmcReady = true, bmc.On(), time.Time{}
	}
	bmc.SetFaults(func(f *ipmitest.Faults) { f.Dead = true })
	return s.setPower(name, false)
}

// plug lets the BMC boot, and applies the restore policy.
func (s *site) plug(name string) error {
	c := &s.hosts[name].chassis
	if !c.unplugged {
		return nil
	}
	c.unplugged, c.bmcReady = false, time.Now().Add(c.BMC)
	return s.setPower(name, c.Restore != lab.RestoreOff && (c.Restore != lab.RestorePrevious || c.wasOn))
}

// runFirmware follows each "reboot" and "poweroff", and completes the boots that are due.
func (s *site) runFirmware() {
	s.power.Lock()
	defer s.power.Unlock()
	due := func(at time.Time) bool { return !at.IsZero() && time.Until(at) <= 0 }
	for name, m := range s.hosts {
		if m.pid != 0 && !m.running() {
			s.followShutdown(name)
		}
		if due(m.chassis.bmcReady) {
			m.chassis.bmcReady = time.Time{}
			s.bmcs[name].SetFaults(func(f *ipmitest.Faults) { f.Dead = false })
		}
		if due(m.chassis.postEnds) {
			m.chassis.postEnds = time.Time{}
			s.powerOn(name)
		}
	}
}

// followShutdown handles a machine that has ended. In a PID namespace, the kernel reports a
// reboot as the death of the first process by SIGHUP.
func (s *site) followShutdown(name string) {
	m := s.hosts[name]
	_ = m.host.Wait() // Its status is read below.
	m.pid = 0
	switch m.host.ProcessState.Sys().(syscall.WaitStatus).Signal() {
	case syscall.SIGHUP:
		m.beginPOST()
	case syscall.SIGKILL: // cutPower, whose caller sets the BMC's state
	default:
		s.bmcs[name].SetPower(false)
	}
}

// awaitReboot waits until Haven has powered a host off and on again, and boots it.
func (s *site) awaitReboot(name string) {
	s.t.Helper()
	bmc := s.bmcs[name]
	for end := time.Now().Add(limit); !slices.Equal(slices.Compact(bmc.Commands()), []string{"off", "on"}) || !bmc.On(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("the BMC of %s got %v, want off and on", name, bmc.Commands())
		}
	}
	s.runFirmware()
}
