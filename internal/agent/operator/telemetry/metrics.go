package telemetry

import (
	"runtime"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/recovery"
)

// emit receives one series: its value and its label values.
type emit = func(v float64, labelValues ...string)

// Register registers the metrics that are computed at scrape time. They are read from memory, so a
// hung disk, BMC or peer cannot block a scrape.
func (mt *Metrics) Register(m *prom.Metrics) {
	mt.measureSelf(m)
	mt.measureRaft(m)
	mt.d.DataDisk.Measure(m)
	mt.d.Paths.Measure(m)
	mt.measureStores(m)
	mt.measureHosts(m)
	mt.measureRecovery(m)
	mt.d.Power.MeasureDevices(m)
	mt.measureWatchdogs(m)
	mt.d.Planner.RegisterCapacityMetrics(m)
	mt.measureReadiness(m)
	mt.measureGuestNetworks(m)
	mt.measureDiskFaults(m)
	mt.measureHardware(m)
	mt.measureGuests(m)
}

// measureSelf registers the metrics about this agent.
func (mt *Metrics) measureSelf(m *prom.Metrics) {
	m.GaugesFunc("build_info", "Always 1; the labels give the versions of the agent and of Go.", []string{"version", "goversion"},
		func(emit emit) {
			emit(1, mt.d.Version, runtime.Version())
		})
	m.GaugeFunc("master", "1 on the master, 0 on all others.", func() float64 { return prom.Bool(mt.d.Consensus.IsMaster()) })
	m.GaugeFunc("master_known", "1 while this agent knows a master.", func() float64 {
		_, known := mt.d.Consensus.Master()
		return prom.Bool(known)
	})
	m.GaugeFunc("no_quorum", "1 if this agent has had no master for a while, although it reaches at least half of the hosts.", func() float64 {
		_, held := mt.d.SelfCheck.NoQuorumHold()
		return prom.Bool(held)
	})
	m.GaugeFunc("isolated", "1 while this host finds that it is itself cut off from the network.",
		func() float64 { return prom.Bool(mt.d.SelfCheck.Isolated()) })
	m.GaugesFunc("certificate_not_after_timestamp_seconds", "When this agent's certificate and that of its CA expire.",
		[]string{"certificate"}, func(emit emit) {
			emit(float64(mt.d.Credentials.NotAfter().Unix()), "host")
			emit(float64(mt.d.Credentials.CANotAfter().Unix()), "ca")
		})
	m.GaugesFunc("gossip_members", "Configured hosts as this agent's gossip sees them, by state.", []string{"state"}, func(emit emit) {
		count := map[cluster.State]int{cluster.StateAlive: 0}
		for _, member := range mt.d.Consensus.Gossip.Members() {
			if member.Stranger == "" {
				count[member.State]++
			}
		}
		for state, n := range count {
			emit(float64(n), string(state))
		}
	})
	if mt.d.Hypervisor != nil {
		m.GaugeFunc("vm_manager_ok", "1 while this host's libvirt lists all its VMs in time.", func() float64 {
			_, whole := mt.d.Inventory.Running()
			return prom.Bool(whole)
		})
	}
}

// measureRaft registers the Raft metrics.
func (mt *Metrics) measureRaft(m *prom.Metrics) {
	raft := func(read func(election.Status, emit)) func(emit) {
		return func(emit emit) { read(mt.d.Consensus.Election.Status(), emit) }
	}
	m.GaugesFunc("raft_term", "Raft's term, as this agent knows it. Each election begins a new one.", nil,
		raft(func(st election.Status, emit emit) {
			emit(float64(st.Term))
		}))
	m.GaugesFunc("raft_log_pending_seconds", "Age of the oldest unfinished operation on the disk that holds this agent's Raft log.", nil,
		raft(func(st election.Status, emit emit) {
			emit(float64(st.Disk.RunningMS) / 1000)
		}))
	m.GaugesFunc("raft_voters", "Number of Raft voters. Master only.", nil, raft(func(st election.Status, emit emit) {
		if voters, _ := countVoters(st); mt.d.Consensus.IsMaster() {
			emit(float64(voters))
		}
	}))
	m.GaugesFunc("raft_voters_answering", "Voters that answered the master within the last 3 s, itself included.", nil,
		raft(func(st election.Status, emit emit) {
			if _, answering := countVoters(st); mt.d.Consensus.IsMaster() {
				emit(float64(answering))
			}
		}))
}

// maxVoterSilence is the longest time since a voter's last contact for which it counts as answering.
const maxVoterSilence = 3 * time.Second

func countVoters(st election.Status) (voters, answering int) {
	for _, s := range st.Servers {
		if !s.Voter {
			continue
		}
		voters++
		if s.Self || (s.ContactMS >= 0 && s.ContactMS <= maxVoterSilence.Milliseconds()) {
			answering++
		}
	}
	if st.Store.ID != "" {
		voters++
	}
	if st.Store.Usable {
		answering++
	}
	return voters, answering
}

// measureStores registers the metrics about this host's access to the stores.
func (mt *Metrics) measureStores(m *prom.Metrics) {
	m.GaugesFunc("store_ok", "1 while this host can write its heartbeat to a store and read it back.", []string{"store"}, func(emit emit) {
		for _, s := range mt.d.Heartbeats.Snapshots() {
			emit(prom.Bool(s.Health.Readable == haven.Yes && s.Health.OwnReadBack == haven.Yes && s.Health.HungFor == 0), s.Store)
		}
	})
	m.GaugesFunc("store_latency_seconds", "Duration of the latest successful read and write on a store.", []string{"store", "op"},
		func(emit emit) {
			for _, s := range mt.d.Heartbeats.Snapshots() {
				emit(s.Health.ReadLatency.Seconds(), s.Store, "read")
				emit(s.Health.WriteLatency.Seconds(), s.Store, "write")
			}
		})
	m.GaugesFunc("beat_age_seconds", "Time since a new heartbeat of this host's agent or helper was read on a store.",
		[]string{"store", "writer"}, func(emit emit) {
			for _, s := range mt.d.Heartbeats.Snapshots() {
				own := s.Host(mt.d.Host)
				if own.Agent.Seen {
					emit(own.Agent.Age.Seconds(), s.Store, "agent")
				}
				if own.Helper.Seen {
					emit(own.Helper.Age.Seconds(), s.Store, "helper")
				}
			}
		})
}

// measureHosts registers the metrics about the master's view of the hosts.
func (mt *Metrics) measureHosts(m *prom.Metrics) {
	m.GaugesFunc("host_verdict", "1 for a host's current verdict. Master only.", []string{"host", "verdict"}, func(emit emit) {
		if j := mt.d.Detector.Latest(); j != nil && mt.d.Consensus.IsMaster() {
			for _, h := range j.Output.Hosts {
				emit(1, string(h.Host), string(h.Verdict))
			}
		}
	})
	m.GaugesFunc("host_report_age_seconds", "Time since the master received a report from a host.", []string{"host"}, func(emit emit) {
		if !mt.d.Consensus.IsMaster() {
			return
		}
		for _, id := range mt.d.Hosts.All() {
			if rep := mt.d.Evidence.ReportOf(id); rep != nil {
				emit(time.Since(rep.At).Seconds(), string(id))
			}
		}
	})
}

// masterCollector returns a collector that reads the ledger, and emits nothing unless this agent is the
// master. It emits after releasing the ledger's lock.
func (mt *Metrics) masterCollector(read func(*ledger.State, emit)) func(emit) {
	type series struct {
		v      float64
		labels []string
	}
	return func(emit emit) {
		if !mt.d.Consensus.IsMaster() {
			return
		}
		var all []series
		mt.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			read(s, func(v float64, labels ...string) { all = append(all, series{v, labels}) })
		})
		for _, one := range all {
			emit(one.v, one.labels...)
		}
	}
}

// measureRecovery registers the metrics about recoveries and their holds.
func (mt *Metrics) measureRecovery(m *prom.Metrics) {
	m.GaugesFunc("armed", "0 while recovery is disarmed. Master only.", nil, mt.masterCollector(func(s *ledger.State, emit emit) {
		emit(prom.Bool(s.Disarm == nil))
	}))
	m.GaugesFunc("incidents_open", "Number of open incidents. Master only.", nil, mt.masterCollector(func(s *ledger.State, emit emit) {
		emit(float64(len(s.OpenIncidents())))
	}))
	m.GaugesFunc("vms_awaiting_operator", "Number of protected VMs that wait for an operator. Master only.", nil,
		mt.masterCollector(func(s *ledger.State, emit emit) {
			n := 0
			for _, v := range mt.d.Views.ActionsRequired(s) {
				n += v.Count
			}
			emit(float64(n))
		}))
	m.GaugesFunc("holds", "Number of holds, by scope and reason. Master only.", []string{"of", "reason"},
		mt.masterCollector(func(s *ledger.State, emit emit) {
			for k, h := range mt.countHolds(s) {
				emit(float64(h.count), k.scope, k.reason)
			}
		}))
	m.GaugesFunc("hold_age_seconds", "Age of the oldest hold for each scope and reason. Master only.", []string{"of", "reason"},
		mt.masterCollector(func(s *ledger.State, emit emit) {
			for k, h := range mt.countHolds(s) {
				emit(h.oldest.Seconds(), k.scope, k.reason)
			}
		}))
	m.GaugesFunc("power_downs_counted", "Power-offs that currently count towards fencing.limit. Master only.", nil,
		mt.masterCollector(func(s *ledger.State, emit emit) {
			emit(float64(mt.d.Views.PowerDowns(s).Used))
		}))
	m.GaugeFunc("power_downs_limit", "Power-offs that fencing.limit allows in its window.",
		func() float64 { return float64(mt.d.Config.Current().Fencing.Limit.Count) })
	m.GaugesFunc("vms", "Number of VMs in the cluster, by state. Master only.", []string{"state"},
		func(emit emit) {
			if !mt.d.Consensus.IsMaster() {
				return
			}
			for state, n := range mt.countVMs() {
				emit(float64(n), state)
			}
		})
	m.GaugesFunc("vm_up", "1 while a protected VM is known to run, otherwise 0. The label desired is running, or stopped if it is meant to be off. Master only.",
		[]string{"vm", "uuid", "desired"}, mt.emitVMsUp)
}

// emitVMsUp emits a series for each protected VM. It has no label for the host, so that a failover does not end it.
func (mt *Metrics) emitVMsUp(emit emit) {
	if !mt.d.Consensus.IsMaster() {
		return
	}
	mt.d.Views.EachVM(func(s *ledger.State, vm *ledger.VM, is summary.VMCondition) {
		desired := ledger.DesiredRunning
		switch vmState(s, vm, is) {
		case vmUnprotected:
			return
		case vmStopped:
			desired = ledger.DesiredStopped
		}
		emit(prom.Bool(is == summary.Running), vm.Name, string(vm.ID), string(desired))
	})
}

type holdKey struct{ scope, reason string }

type holdCount struct {
	count  int
	oldest time.Duration
}

func (mt *Metrics) countHolds(s *ledger.State) map[holdKey]holdCount {
	var safetyLimits []haven.Hold
	j := mt.d.Detector.Latest()
	if j != nil {
		for _, h := range j.Output.Holds {
			safetyLimits = append(safetyLimits, mt.d.Detector.HoldOf(h))
		}
	}
	all := map[holdKey]holdCount{}
	for _, h := range append(views.HeldViews(recovery.Holds(s, safetyLimits), time.Now()), mt.d.Views.HeldHosts(s, j)...) {
		k := holdKey{h.Of, h.Hold.Reason}
		c := all[k]
		all[k] = holdCount{c.count + max(1, h.Count), max(c.oldest, h.Age.Duration())}
	}
	return all
}

// Values of the state label of VMs. Each VM has exactly one.
const (
	vmRunning       = "running"
	vmWaiting       = "waiting"        // down, presumed down, or starting
	vmNeedsOperator = "needs-operator" // cannot proceed without an operator
	vmTroubled      = "troubled"       // paused
	vmUnknown       = "unknown"        // not reported by its host
	vmStopped       = "stopped"        // its user stopped it
	vmUnprotected   = "unprotected"    // on a host, but would not be restarted
)

func (mt *Metrics) countVMs() map[string]int {
	count := map[string]int{vmRunning: 0, vmWaiting: 0, vmNeedsOperator: 0, vmTroubled: 0, vmUnknown: 0, vmStopped: 0, vmUnprotected: 0}
	inLedger := map[haven.VMID]bool{}
	mt.d.Views.EachVM(func(s *ledger.State, vm *ledger.VM, is summary.VMCondition) {
		count[vmState(s, vm, is)]++
		inLedger[vm.ID] = true
	})
	for _, host := range mt.d.Hosts.All() {
		rep := mt.d.Evidence.ReportOf(host)
		for _, info := range rep.CurrentInventory(mt.d.Hosts.ConnectedTimeout()).VMs {
			if !inLedger[info.ID] && info.State.Present() {
				count[vmUnprotected]++
			}
		}
	}
	return count
}

// vmState returns the state label of a VM in the ledger, given its condition in the status.
func vmState(s *ledger.State, vm *ledger.VM, is summary.VMCondition) string {
	switch {
	case s.OptedOut(vm.ID) || vm.Unprotected:
		return vmUnprotected
	case vm.Desired == ledger.DesiredStopped, recovery.KeptOff(s, vm):
		return vmStopped
	case is == summary.Running:
		return vmRunning
	case vm.Hold.Reason == haven.HoldNeedsOperator, vm.Hold.Reason == haven.HoldOutdated:
		return vmNeedsOperator
	case is == summary.Paused:
		return vmTroubled
	case is == summary.Unknown:
		return vmUnknown
	}
	return vmWaiting
}

// measureWatchdogs emits, on the master, which hosts have an armed watchdog in the ledger. Such a host
// can be proved dead without its fence device.
func (mt *Metrics) measureWatchdogs(m *prom.Metrics) {
	m.GaugesFunc("host_watchdog_armed", "1 while the ledger records a host's watchdog as armed in its current boot. Master only.",
		[]string{"host"}, func(emit func(float64, ...string)) {
			if !mt.d.Consensus.IsMaster() {
				return
			}
			mt.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
				for _, id := range mt.d.Config.Current().Hypervisors() {
					armed := 0.0
					if h := s.Hosts[id]; h != nil && h.Watchdog.Armed() && !h.HasProof() {
						armed = 1
					}
					emit(armed, string(id))
				}
			})
		})
}
