package fakecloudstack

import (
	"slices"
	"time"
)

// The kinds of VMs, as in the names of commands.
const (
	User     = "VirtualMachine"
	Router   = "Router"
	System   = "SystemVm"
	Balancer = "InternalLoadBalancerVM"
)

// startTries is start.retry (VirtualMachineManagerImpl).
const startTries = 10

// VM is a virtual machine.
type VM struct {
	ID, Name, Kind string
	Project, HA    bool
	Priority       string // its tag haven:priority
	// State and Host are the server's record.
	State string
	Host  *Host
	// RunsOn really runs it, and Incoming has the paused domain of a migration.
	RunsOn, Incoming *Host
	Starts           int // its boots after the first
	Expunged         bool

	haWork  int // items in the HA queue
	updated int
	work    queue // one operation at a time (VirtualMachineManagerImpl's job queue)
}

// set counts each change of state or host (VMInstanceDaoImpl.updateState).
func (v *VM) set(state string, h *Host) { v.State, v.Host, v.updated = state, h, v.updated+1 }

// ending ends an operation, with its error or "".
type ending func(fault string)

func (v *VM) operate(end ending, run func(ending)) {
	v.work.add(func(done func()) {
		run(func(fault string) {
			end(fault)
			done()
		})
	})
}

func (s *Server) vmsOn(h *Host) []*VM {
	return slices.DeleteFunc(slices.Clone(s.vms), func(v *VM) bool { return v.Host != h || v.Expunged })
}

// stop acts on the host that the VM has when its turn comes. A forced stop needs no answer. One
// of a VM that is not Running or Stopping takes effect, but fails (VirtualMachineManagerImpl.advanceStop).
func (s *Server) stop(v *VM, forced bool, end ending) {
	v.operate(end, func(end ending) {
		h, fault := v.Host, ""
		if h == nil {
			end("")
			return
		}
		if v.State != "Running" && v.State != "Stopping" {
			fault = "cannot proceed with the stop of " + v.Name
		}
		if forced && v.RunsOn != nil {
			s.unsafe("%s was stopped by force while it ran on %s", v.Name, v.RunsOn.Name)
		}
		v.set("Stopping", h)
		s.send(h, s.delay(), func(ok bool) {
			if !ok && !forced {
				v.set("Running", h)
				end("unable to stop " + v.Name)
				return
			}
			if ok && v.RunsOn == h {
				v.RunsOn = nil
			}
			s.after(s.delay()/2, func() {
				v.set("Stopped", nil)
				end(fault)
			})
		})
	})
}

const noCapacity = "Unable to create a deployment for the VM"

// startCommand checks a user's VM and plans its start before its state changes
// (UserVmManagerImpl.startVirtualMachine). The other kinds go straight to the queue.
func (s *Server) startCommand(v *VM, end ending) {
	switch {
	case v.Kind == User && v.State == "Running":
		end(v.Name + " is already running")
	case v.Kind == User && s.place(plan{}) == nil:
		end(noCapacity)
	default:
		s.start(v, plan{}, end)
	}
}

// start does nothing to a running VM (VirtualMachineManagerImpl.changeToStartState).
func (s *Server) start(v *VM, p plan, end ending) {
	v.operate(end, func(end ending) {
		switch v.State {
		case "Running":
			end("")
		case "Stopped":
			s.tryHosts(v, p, end)
		default:
			end("cannot start a VM in state " + v.State)
		}
	})
}

// tryHosts goes on to another host when one fails (VirtualMachineManagerImpl.orchestrateStart).
func (s *Server) tryHosts(v *VM, p plan, end ending) {
	v.set("Starting", nil)
	h := s.place(p)
	if h == nil || len(p.avoid) == startTries {
		v.set("Stopped", nil)
		end(noCapacity)
		return
	}
	v.set("Starting", h)
	s.send(h, 4*s.delay(), func(ok bool) {
		if !ok || s.fails(&s.StartFailures) {
			p.avoid = append(p.avoid, h)
			s.tryHosts(v, p, end)
			return
		}
		if v.RunsOn != nil {
			s.unsafe("%s was started on %s while it ran on %s", v.Name, h.Name, v.RunsOn.Name)
		}
		v.RunsOn, v.Starts = h, v.Starts+1
		s.OnStart(v, h)
		v.set("Running", h)
		end("")
	})
}

// Migrate begins a live migration. The record names the destination from the start. Without an
// answer from the source, the server asks the destination. If the VM does not run there, it cleans
// up there and records the VM as Running on the source, dead or not (VirtualMachineManagerImpl.migrate).
func (s *Server) Migrate(v *VM, to string, takes, cleanup time.Duration) {
	source, target := v.Host, s.Host(to)
	v.operate(s.newJob(v.ID, false).end, func(end ending) {
		v.set("Migrating", target)
		v.Incoming = target
		s.after(takes, func() {
			if v.Incoming != nil {
				v.RunsOn, v.Incoming = target, nil
			}
		})
		s.send(source, takes+s.delay(), func(bool) {
			if v.RunsOn == target {
				v.set("Running", target)
				end("")
				return
			}
			s.send(target, cleanup, func(bool) {
				v.set("Running", source)
				end("the migration failed")
			})
		})
	})
}

// Stop is an owner's stopVirtualMachine.
func (s *Server) Stop(v *VM) { s.stop(v, false, s.newJob(v.ID, false).end) }

// Report is an agent's list of its domains. A missing VM is stopped, or restarted if it has HA
// (VirtualMachineManagerImpl.handlePowerOffReportWithNoPendingJobsOnVM).
func (s *Server) Report(h *Host) {
	for _, v := range s.vmsOn(h) {
		switch {
		case v.RunsOn == h || v.work.free == 0 || v.haWork > 0 && s.wantsHA(v):
		case s.wantsHA(v) && v.State == "Running":
			s.scheduleRestart(v, true)
		default:
			v.set("Stopped", nil)
		}
	}
}
