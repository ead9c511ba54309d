package fakecloudstack

import (
	"slices"
	"strings"
	"time"
)

const (
	pingInterval = time.Minute
	pingTimeout  = 150 * time.Second // ping.interval times ping.timeout
	agentRestart = 10 * time.Second  // cloudstack-agent.service
)

// Host is a hypervisor.
type Host struct {
	ID, Name, Address string
	// Status is that of the agent's connection, and ResourceState the operator's.
	Status, ResourceState string
	Slots                 int // how many VMs fit; all have one size
	HostHA                bool
	HATag                 bool // it has the tag that ha.tag names
	NoAgent               bool // its agent does not start
	Refusals              int  // how often its agent was refused

	boot       int  // counts power changes
	linked     bool // the server holds a connection
	silent     bool // whose other end is gone
	unanswered []func(ok bool)
}

func (h *Host) usable() bool { return h.Status == "Up" && h.ResourceState == "Enabled" }

// transit moves a state machine if it is in one of the states in from.
func transit(state *string, from, to string) bool {
	allowed := slices.Contains(strings.Fields(from), *state)
	if allowed {
		*state = to
	}
	return allowed
}

// send gives an agent a command. Without a connection that fails at once. A dead agent's command
// waits until the connection is dropped (AgentAttache.send).
func (s *Server) send(h *Host, takes time.Duration, answer func(ok bool)) {
	if !h.linked {
		answer(false)
		return
	}
	boot := h.boot
	s.after(takes, func() {
		if h.linked && h.silent {
			h.unanswered = append(h.unanswered, answer)
		} else {
			answer(h.linked && h.boot == boot)
		}
	})
}

// unlink drops a connection, and with it the watch for pings (AgentManagerImpl.removeAgent).
func (s *Server) unlink(h *Host) {
	for _, answer := range h.unanswered {
		s.after(0, func() { answer(false) })
	}
	h.linked, h.unanswered = false, nil
}

// disconnect is the event ShutdownRequested (Status).
func (s *Server) disconnect(h *Host) {
	s.unlink(h)
	transit(&h.Status, "Up Connecting Alert Down Rebalancing", "Disconnected")
	if !h.silent {
		s.connectLater(h, s.delay())
	}
}

// PowerOff kills a host. It stays Up until its pings are missed.
func (s *Server) PowerOff(name string) {
	h := s.Host(name)
	h.boot, h.silent = h.boot+1, true
	for _, v := range s.vms {
		if v.RunsOn == h {
			v.RunsOn, v.Incoming = nil, nil
		} else if v.Incoming == h {
			v.Incoming = nil
		}
	}
	s.after(pingTimeout, func() {
		switch {
		case !h.linked || !h.silent:
		case h.ResourceState == "Disabled" || h.ResourceState == "Maintenance": // AgentManagerImpl.MonitorTask
			s.disconnect(h)
		case transit(&h.Status, "Up Connecting Disconnected Alert", "Down"): // AgentManagerImpl.handleDisconnectWithInvestigation
			s.unlink(h)
			for _, v := range s.vmsOn(h) {
				s.scheduleRestart(v, true)
			}
		}
	})
}

// PowerOn boots a host, whose agent then tries to connect.
func (s *Server) PowerOn(name string) {
	h := s.Host(name)
	h.boot++
	s.connectLater(h, s.delay())
}

func (s *Server) connectLater(h *Host, d time.Duration) {
	boot := h.boot
	s.after(d, func() {
		switch {
		case h.boot != boot:
		case h.NoAgent:
			s.connectLater(h, agentRestart)
		case h.ResourceState == "Degraded":
			// ResourceState has no event InternalCreated for it, so AgentManagerImpl.handleConnectedAgent
			// fails and the status stays. Agent exits, and systemd restarts it.
			h.Refusals++
			s.connectLater(h, agentRestart)
		default: // Status: AgentConnected, then Ready
			s.unlink(h)
			h.Status, h.linked, h.silent = "Connecting", true, false
			s.send(h, s.delay(), func(ok bool) {
				if ok && transit(&h.Status, "Connecting", "Up") {
					s.after(s.delay(), func() { s.ping(h, boot) })
				}
			})
		}
	})
}

// ping repeats the report of an agent that has connected.
func (s *Server) ping(h *Host, boot int) {
	if h.boot == boot && h.linked {
		s.Report(h)
		s.after(pingInterval, func() { s.ping(h, boot) })
	}
}

// reconnectHost returns before the connection is dropped (AgentManagerImpl.reconnect).
func (s *Server) reconnectHost(h *Host, end ending) {
	switch {
	case h.Status == "Disconnected":
		end("")
	case h.Status != "Up" && h.Status != "Alert" && h.Status != "Rebalancing", !h.linked:
		end("cannot disconnect a host in status " + h.Status)
	default:
		s.after(s.delay()/4, func() { s.disconnect(h) })
		end("")
	}
}

// declareDegraded follows ResourceManagerImpl.declareHostAsDegraded and ResourceState.
func (s *Server) declareDegraded(h *Host, end ending) {
	switch {
	case h.Status != "Alert" && h.Status != "Disconnected":
		end("cannot declare a host in status " + h.Status + " degraded")
	case !transit(&h.ResourceState, "Enabled Disabled Maintenance", "Degraded"):
		end("no transition from resource state " + h.ResourceState)
	default: // ResourceManagerImpl.scheduleVmsRestart lists the VMs once, and skips migrating ones.
		s.stopInTurn(slices.DeleteFunc(s.vmsOn(h), func(v *VM) bool { return v.State == "Migrating" }), end)
	}
}

// cancelDegraded does not look at the status (ResourceManagerImpl.cancelHostAsDegraded).
func (*Server) cancelDegraded(h *Host, end ending) {
	if !transit(&h.ResourceState, "Degraded", "Enabled") {
		end("no transition from resource state " + h.ResourceState)
		return
	}
	end("")
}
