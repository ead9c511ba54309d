package sim

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
)

// The events of a roll.
const (
	ProgramRuns What = "program" // a host starts the roll's program
	RollReboots What = "reboot"  // a host begins to shut down for its reboot
)

// The programs that a simulated host has. Upgrade restarts the agent, as a package does.
const (
	Upgrade     = "/usr/local/sbin/upgrade"
	HealthCheck = "/usr/local/sbin/health"
)

// programTakes is how long each of them runs.
const programTakes = 3 * time.Second

// units is the state of a host's service manager.
type units struct {
	mu      sync.Mutex
	started map[unitKey]time.Time
	faults  ServiceFaults
}

type unitKey struct {
	boot haven.BootID
	name string
}

// ServiceFaults is what goes wrong when a host runs a program or shuts down.
type ServiceFaults struct {
	Failing  string // this program fails
	StaysOff bool   // after a reboot
	StaysOn  bool   // after a power-off
}

// BreakServices replaces the host's service faults.
func (h *Host) BreakServices(f ServiceFaults) {
	h.units.mu.Lock()
	defer h.units.mu.Unlock()
	h.units.faults = f
}

// services is the service manager as one agent process reaches it.
type services struct{ *processRun }

// once starts a unit unless it was started in this boot, and returns its age. do runs after delay,
// with or without the agent.
func (s services) once(name string, delay time.Duration, do func(ServiceFaults)) (time.Duration, ServiceFaults, error) {
	if s.dead() {
		return 0, ServiceFaults{}, errGone
	}
	u, key := &s.h.units, unitKey{s.boot, name}
	u.mu.Lock()
	defer u.mu.Unlock()
	faults := u.faults
	if u.started == nil {
		u.started = map[unitKey]time.Time{}
	}
	if u.started[key].IsZero() {
		u.started[key] = time.Now()
		s.h.c.After(delay, func() {
			if s.h.bootIs(s.boot) {
				do(faults)
			}
		})
	}
	return time.Since(u.started[key]), faults, nil
}

func (services) Check(context.Context, ...string) error { return nil }

func (s services) Run(_ context.Context, unit string, argv []string) (ended bool, failure string, err error) {
	age, faults, err := s.once(unit, time.Millisecond, func(ServiceFaults) {
		s.h.c.emit(Event{What: ProgramRuns, Host: s.h.ID, Text: argv[0]})
		if a := s.h.Agent(); a != nil && argv[0] == Upgrade {
			s.wantEmpty("is upgraded")
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = a.Leave(ctx, haven.LeaveStopped) // It is stopped either way.
			s.h.KillAgent()
			s.h.c.After(time.Second, s.h.StartAgent)
		}
	})
	if age >= programTakes && faults.Failing == argv[0] {
		failure = "failed with exit status 1"
	}
	return age >= programTakes, failure, err
}

func (s services) wantEmpty(what string) {
	if vms := s.h.Machine.Present(); len(vms) > 0 {
		s.h.c.check.violate("P4", "%s %s while it runs %v", s.h.ID, what, vms)
	}
}

func (s services) Reboot(context.Context) error {
	_, _, err := s.once("reboot", time.Millisecond, func(f ServiceFaults) {
		s.h.c.emit(Event{What: RollReboots, Host: s.h.ID, Text: "for a roll"})
		s.wantEmpty("reboots")
		s.h.noteReboot()
		if s.h.Halt(); !f.StaysOff {
			s.h.PowerOn()
		}
	})
	return err
}

func (s services) PowerOff(_ context.Context, delay time.Duration) error {
	_, _, err := s.once("poweroff", delay, func(f ServiceFaults) {
		if !f.StaysOn {
			s.h.Halt()
		}
	})
	return err
}

// Halt shuts the machine down, whether or not a master hears of it.
func (h *Host) Halt() {
	_ = h.prepareShutdown() // The master may be gone already.
	h.endShutdown()
}
