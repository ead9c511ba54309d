package fakecloudstack

import "time"

// The defaults of ha.workers, max.retries and restart.retry.interval (HighAvailabilityManager).
const (
	haWorkers = 5
	haTries   = 5
	haRetry   = 10 * time.Minute
)

func (s *Server) wantsHA(v *VM) bool { return v.HA || s.Settings["force.ha"] == "true" }

// stopInTurn stops each VM by force and hands it to the HA worker. An error leaves out the
// remaining ones (HighAvailabilityManagerImpl.scheduleRestart without an investigation).
func (s *Server) stopInTurn(vms []*VM, end ending) {
	if len(vms) == 0 || s.Settings["vm.ha.enabled"] == "false" {
		end("")
		return
	}
	s.stop(vms[0], true, func(fault string) {
		if fault != "" {
			end(fault)
			return
		}
		s.scheduleRestart(vms[0], false)
		s.stopInTurn(vms[1:], end)
	})
}

func (s *Server) scheduleRestart(v *VM, investigate bool) {
	if s.Settings["vm.ha.enabled"] != "false" {
		s.queueWork(v, v.updated, investigate, haTries)
	}
}

// queueWork follows HighAvailabilityManagerImpl.restart. The work is no API job. It is dropped if
// the VM has changed when a worker takes it, but not if that happens during the investigation.
func (s *Server) queueWork(v *VM, updated int, investigate bool, tries int) {
	v.haWork++
	s.workers.add(func(release func()) {
		done := func() {
			v.haWork--
			release()
		}
		end := func(fault string) {
			if updated := v.updated; fault != "" && tries > 1 {
				s.after(haRetry, func() { s.queueWork(v, updated, false, tries-1) })
			}
			done()
		}
		s.after(s.delay(), func() {
			switch {
			case v.updated != updated:
				done()
			case investigate:
				s.after(8*s.delay(), func() { s.stop(v, true, func(string) { s.startForHA(v, end) }) })
			default:
				s.startForHA(v, end)
			}
		})
	})
}

// startForHA tries the VM's own planner, and then SkipHeuresticsPlanner (HighAvailabilityManagerImpl.restart).
func (s *Server) startForHA(v *VM, end ending) {
	if !s.wantsHA(v) {
		end("")
		return
	}
	s.start(v, plan{ha: true}, func(fault string) {
		if fault != noCapacity {
			end(fault)
			return
		}
		s.start(v, plan{ha: true, skipThresholds: true}, end)
	})
}
