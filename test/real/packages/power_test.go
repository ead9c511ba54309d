//go:build lab

package packages

import (
	"slices"
	"syscall"
	"time"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// chassis is how a machine boots, and how far it is. site.power guards it.
type chassis struct {
	lab.Boot
	unplugged bool
	wasOn     bool                 // before it was unplugged
	postEnds  time.Time            // zero outside a POST
	bmcReady  time.Time            // zero unless the BMC is booting
	redfish   *redfishtest.Service // nil while the BMC speaks IPMI
	noMount   bool                 // it boots without the shared storage
	hung      bool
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

// useRedfish switches a BMC's IPMI off, and starts a Redfish service with a new key. The IPMI
// BMC still holds the power state, which runFirmware copies.
func (s *site) useRedfish(name string) error {
	c, n := &s.hosts[name].chassis, name[len(name)-1:]
	if c.redfish != nil {
		_ = c.redfish.Close() // If the port stays taken, Start fails.
	} else if err := s.bmcs[name].Close(); err != nil {
		return err
	}
	bmc, err := redfishtest.Start("10.1.0.1"+n+":443", redfishtest.Config{
		Accounts: []redfishtest.Account{{Name: "haven", Password: bmcPassword, Role: redfishtest.Operator}},
		UUID:     "5a17c39e-4108-4db2-866f-20e4731cd90" + n, Off: !s.bmcs[name].On(),
		OnPower: func(on bool) error {
			s.power.Lock()
			defer s.power.Unlock()
			return s.setPower(name, on && !c.unplugged)
		},
	})
	if err == nil {
		c.redfish = bmc
		s.t.Cleanup(func() { _ = bmc.Close() }) // The test is over.
	}
	return err
}

// runFirmware follows each "reboot", "poweroff" and reset by a watchdog, and completes the boots that are due.
func (s *site) runFirmware() {
	s.power.Lock()
	defer s.power.Unlock()
	due := func(at time.Time) bool { return !at.IsZero() && time.Until(at) <= 0 }
	for name, m := range s.hosts {
		s.followWatchdog(name)
		if m.pid != 0 && !m.running() {
			s.followShutdown(name)
		}
		if due(m.chassis.bmcReady) {
			m.chassis.bmcReady = time.Time{}
			s.bmcs[name].SetFaults(func(f *ipmitest.Faults) { f.Dead = false })
		}
		if c := &m.chassis; c.redfish != nil {
			c.redfish.SetPower(s.bmcs[name].On())
			c.redfish.SetFaults(func(f *redfishtest.Faults) { f.Dead = c.unplugged || !c.bmcReady.IsZero() })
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
	must.NoError(s.t, m.disconnect())
	m.pid = 0
	must.NoError(s.t, m.stopWatchdog())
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
