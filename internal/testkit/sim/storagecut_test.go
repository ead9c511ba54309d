package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// notMaster makes sure that host n is not the master, and returns it.
func notMaster(c *sim.Cluster, n int) *sim.Host {
	h := c.At(n)
	if c.Master() == h {
		c.Until("another master", time.Minute, func() bool {
			if c.Master() == h {
				_ = c.Operate(client.PathTransfer, client.Act{Reason: "it is about to fail"}) // Refused until the others vote.
			}
			return c.Master() != nil && c.Master() != h
		})
	}
	c.Sleep(5 * time.Second) // All devices are tested by then.
	return h
}

// stall freezes a host whose BMC is dead.
func stall(h *sim.Host) {
	sim.Kill(h.BMC)
	h.Freeze(true)
}

// movedOff waits until VMs are owned by other hosts, which run them.
func movedOff(c *sim.Cluster, h *sim.Host, limit time.Duration, vms ...int) {
	c.Until("VMs that run elsewhere", limit, func() bool {
		return !slices.ContainsFunc(vms, func(n int) bool {
			return !slices.ContainsFunc(c.World.RunsOn(sim.VMID(n)), func(at haven.HostID) bool { return at != h.ID })
		})
	})
}

func cutOf(c *sim.Cluster, h *sim.Host) (cut *ledger.Cut, stale int) {
	c.Ledger(func(s *ledger.State) {
		if known := s.Hosts[h.ID]; known.Cut != nil {
			cut = deepCopy(c, known.Cut)
		}
		stale = len(s.Hosts[h.ID].StaleCopies)
	})
	return cut, stale
}

func readmitted(c *sim.Cluster, h *sim.Host, limit time.Duration) {
	c.Until("the readmission", limit, func() bool {
		cut, _ := cutOf(c, h)
		return cut == nil && !h.Machine.IsCutOff(sim.Pool) && !h.Machine.IsCutOff(sim.LUN)
	})
}

func committed[C ledger.Command](e sim.Event) bool {
	_, is := e.Command.(C)
	return is && e.Refused == nil
}

func hostView(c *sim.Cluster, h *sim.Host) (v client.Host) {
	if err := c.Ask(c.Master(), "/v1/hosts/"+string(h.ID), &v); err != nil {
		c.Broken("view of %s: %v", h.ID, err)
	}
	return v
}

// backUpLedger takes a backup, and returns a function that restores it.
func backUpLedger(c *sim.Cluster) (restore func()) {
	var b client.Backup
	if err := c.Ask(c.Master(), client.PathBackup, &b); err != nil {
		c.Broken("backup: %v", err)
	}
	return func() {
		if err := c.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: b.File, Force: true}); err != nil {
			c.Broken("restore: %v", err)
		}
	}
}

// noDuplicateAlarm fails the run if a VM is ever held as running twice.
func noDuplicateAlarm(c *sim.Cluster) {
	c.On(func(e sim.Event) {
		if hold, is := e.Command.(ledger.HoldVM); is && hold.Hold.Reason == haven.HoldRunsTwice {
			c.Broken("a stale copy raised the alarm: %s", hold.Hold.Detail)
		}
	})
}

// With three hosts and six VMs, kvm-1 runs vm1 and vm4, which has a disk that nothing covers. kvm-2
// runs vm2 and vm5, and kvm-3 runs vm3 and vm6, which also have a disk on the LUN.
func TestStorageCut(t *testing.T) {
	for _, tt := range []struct {
		name   string
		config func(string) string
		script func(c *sim.Cluster)
	}{
		{"mains lost", nil, func(c *sim.Cluster) {
			h := notMaster(c, 3)
			h.PowerOff(true)
			c.Recovered(12*time.Second, 3, 6)
			c.Sleep(2 * time.Minute)
			st, err := c.Status(c.Master())
			if v := hostView(c, h); err != nil || v.Proof != nil || v.Hold.Reason != haven.HoldStorageCut || len(v.ActionRequired) > 0 || len(st.Held) != 1 {
				c.Broken("host %+v, holds %+v, %v", v, st.Held, err)
			}
			h.PowerOn() // Its heartbeat store is on the pool.
			readmitted(c, h, 15*time.Second)
		}},
		{"no power device at all", func(yaml string) string { return strings.Replace(yaml, "levels: [[bmc]]", "levels: []", 1) }, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.Sleep(10 * time.Second)
			var r client.Readiness
			if st, err := c.Status(c.Master()); err == nil && st.Readiness != nil {
				r = *st.Readiness
			}
			for i, want := range []haven.Tri{haven.No, haven.Yes, haven.Yes} {
				if len(r.Hosts) != 3 || r.Hosts[i].Hang.Recovers != want || r.Hosts[i].PowerLoss.Recovers != want {
					c.Broken("readiness of kvm-%d, want %s: %+v", i+1, want, r)
				}
			}
			c.On(func(e sim.Event) {
				if note, is := e.Command.(ledger.NoteIncident); is && note.Hold != nil && note.Hold.Reason == haven.HoldNoDevice {
					c.Broken("held: %s", note.Hold.Detail)
				}
			})
			h.PowerOff(true)
			c.Recovered(12*time.Second, 2, 5)
		}},
		{"the master loses its mains", nil, func(c *sim.Cluster) {
			c.Sleep(5 * time.Second)
			h := c.Master()
			h.PowerOff(true)
			c.Recovered(20*time.Second, h.N())
		}},
		{"a VM that is partly covered waits for another proof", nil, func(c *sim.Cluster) {
			h := notMaster(c, 1)
			h.PowerOff(true)
			c.Recovered(12*time.Second, 1)
			c.Calm(time.Minute)
			c.Ledger(func(s *ledger.State) {
				if hold := s.VMs[sim.VMID(4)].Hold; hold.Reason != haven.HoldNotCovered || !strings.Contains(hold.Detail, "/shared-not/vm4.img") {
					c.Broken("vm4 is held by %+v", hold)
				}
			})
			c.ConfirmDead(h)
			c.Recovered(10*time.Second, 4)
			c.Until("access for its next boot", 20*time.Second, func() bool { return !h.Machine.IsCutOff(sim.Pool) })
		}},
		{"the same boot returns", nil, func(c *sim.Cluster) {
			h := notMaster(c, 1)
			stall(h)
			movedOff(c, h, 12*time.Second, 1)
			c.Sleep(10 * time.Second)
			h.Freeze(false)
			readmitted(c, h, 15*time.Second)
			c.Calm(time.Minute)
			if left := h.Machine.Present(); !slices.Equal(left, []haven.VMID{sim.VMID(4)}) || c.World.Starts(sim.VMID(1)) != 2 {
				c.Broken("it runs %v; vm1 was started %d times", left, c.World.Starts(sim.VMID(1)))
			}
		}},
		{"it returns while its VM has nowhere to go", nil, func(c *sim.Cluster) {
			h := notMaster(c, 1)
			for _, other := range []string{"kvm-2", "kvm-3"} {
				c.Until("maintenance", time.Minute, func() bool {
					return c.Operate("/v1/hosts/"+other+"/maintenance", client.Act{Reason: "new fans"}) == nil
				})
			}
			stall(h)
			c.Until("a stale copy", 15*time.Second, func() bool { _, stale := cutOf(c, h); return stale == 1 })
			c.Sleep(10 * time.Second)
			h.Freeze(false)
			readmitted(c, h, 15*time.Second)
			c.Until("a new start", time.Minute, func() bool { return c.World.Starts(sim.VMID(1)) == 2 }) // The power level tries its dead BMC first.
		}},
		{"it returns to a restored ledger", nil, func(c *sim.Cluster) {
			h := notMaster(c, 3)
			stall(h)
			movedOff(c, h, 12*time.Second, 3, 6)
			c.Sleep(2 * time.Second)
			backUpLedger(c)()
			h.HangLibvirt(true)
			c.Sleep(5 * time.Second)
			h.Freeze(false)
			c.Sleep(time.Minute)
			if cut, _ := cutOf(c, h); cut == nil || !strings.Contains(cut.Problem, "reboot") {
				c.Broken("cut: %+v", cut)
			}
			h.HangLibvirt(false)
			h.PowerOff(true)
			h.PowerOn()
			readmitted(c, h, time.Minute)
		}},
		{"it returns without libvirt", nil, func(c *sim.Cluster) {
			h := notMaster(c, 3)
			stall(h)
			movedOff(c, h, 12*time.Second, 3, 6)
			h.HangLibvirt(true)
			h.Freeze(false)
			c.Sleep(2 * time.Minute)
			if v := hostView(c, h); c.Count(sim.ReadmitSent) > 0 || v.StorageCut == nil || !strings.Contains(v.StorageCut.Detail, "restart libvirtd") {
				c.Broken("%d on commands; %+v", c.Count(sim.ReadmitSent), v.StorageCut)
			}
			if c.Operate("/v1/hosts/kvm-3/fence/readmit", client.Act{Force: true}) == nil {
				c.Broken("an operator ended a cut that stale copies depend on")
			}
			h.HangLibvirt(false)
			readmitted(c, h, 2*time.Minute)
		}},
		{"it returns while the cut runs", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.Once(sim.Is(sim.CutSent), func(sim.Event) { c.After(0, func() { h.Freeze(false) }) })
			c.BreakCuts(sim.CutSlow)
			stall(h)
			c.Recovered(time.Minute, 2, 5)
			readmitted(c, h, time.Minute)
		}},
		{"a cut that fails frees nothing", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.BreakCuts(sim.CutForgets)
			stall(h)
			c.Calm(time.Minute)
			if v := hostView(c, h); len(v.ActionRequired) != 1 {
				c.Broken("no operator is called: %+v", v)
			}
			c.BreakCuts("")
			movedOff(c, h, 70*time.Second, 2, 5)
		}},
		{"a cut that lands after the host is back is lifted", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.Once(sim.Is(sim.CutSent), func(sim.Event) { c.After(time.Millisecond, func() { c.BreakCuts(""); h.Freeze(false) }) })
			c.BreakCuts(sim.CutLate)
			stall(h)
			c.Until("the late cut", time.Minute, func() bool { return h.Machine.IsCutOff(sim.Pool) })
			readmitted(c, h, 20*time.Second)
		}},
		{"a cut that may land after the next boot is lifted when the host is back", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.BreakCuts(sim.CutLate)
			h.PowerOff(true)
			c.Until("a cut", time.Minute, func() bool { return c.Count(sim.CutSent) > 0 })
			c.ConfirmDead(h)
			c.BreakCuts("")
			c.Sleep(time.Minute)
			if h.Machine.IsCutOff(sim.Pool) {
				c.Broken("it would boot without the pool")
			}
			h.PowerOn()
			c.Until("its own on command", time.Minute, func() bool { return !h.Machine.IsCutOff(sim.LUN) })
			h.SetAccess(sim.LUN, false)
			readmitted(c, h, time.Minute)
		}},
		{"a late on does not undo the next cut", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.BreakCuts(sim.CutForgets)
			stall(h)
			c.Until("a cut", time.Minute, func() bool { return c.Count(sim.CutSent) > 1 })
			c.Once(committed[ledger.BeginReadmit], func(sim.Event) { c.After(0, func() { c.BreakCuts(sim.CutLate) }) })
			c.Once(sim.Is(sim.ReadmitSent), func(sim.Event) { c.After(time.Millisecond, func() { c.BreakCuts(""); h.Freeze(true) }) })
			h.Freeze(false)
			movedOff(c, h, 2*time.Minute, 2, 5)
			c.Sleep(20 * time.Second)
		}},
		{"a device that always says off proves nothing", nil, func(c *sim.Cluster) {
			h := notMaster(c, 3)
			h.SetAccess(sim.LUN, false)
			c.Sleep(time.Minute)
			if v := hostView(c, h); !slices.ContainsFunc(v.Devices, func(d client.DeviceStatus) bool { return strings.Contains(d.Detail, "haven fence readmit") }) {
				c.Broken("no test fails: %+v", v.Devices)
			}
			stall(h)
			c.Calm(time.Minute)
		}},
		{"an operator readmits a host", nil, func(c *sim.Cluster) {
			h := notMaster(c, 3)
			h.SetAccess(sim.LUN, false)
			if err := c.Operate("/v1/hosts/kvm-3/fence/readmit", client.Act{}); err != nil {
				c.Broken("readmit: %v", err)
			}
			readmitted(c, h, 10*time.Second)
		}},
		{"a readmission that fails has a way out", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			h.PowerOff(true)
			c.Recovered(12*time.Second, 2, 5)
			c.BreakCuts(sim.CutFails)
			h.PowerOn()
			c.Until("the problem", time.Minute, func() bool { cut, _ := cutOf(c, h); return strings.Contains(cut.Problem, "the storage server refuses") })
			h.SetAccess(sim.Pool, true)
			if err := c.Operate("/v1/hosts/kvm-2/fence/readmit", client.Act{Force: true}); err != nil {
				c.Broken("readmit: %v", err)
			}
			readmitted(c, h, time.Second)
		}},
		{"a cut that ends by itself is made again", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			h.PowerOff(true)
			c.Recovered(12*time.Second, 2, 5)
			h.SetAccess(sim.Pool, true)
			c.Until("the cut", 70*time.Second, func() bool { return h.Machine.IsCutOff(sim.Pool) })
		}},
		{"a readmitted host drops its caches", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			c.Once(sim.Is(sim.Refreshed), func(e sim.Event) {
				if e.Host != h.ID || h.Machine.IsCutOff(sim.Pool) {
					c.Broken("%s dropped its caches, and %s may still be cut off", e.Host, h.ID)
				}
			})
			stall(h)
			movedOff(c, h, 12*time.Second, 2, 5)
			h.Freeze(false)
			if readmitted(c, h, time.Minute); c.Count(sim.Refreshed) == 0 {
				c.Broken("it was readmitted with its caches")
			}
		}},
		{"disarmed", nil, func(c *sim.Cluster) {
			h := notMaster(c, 2)
			if err := c.Operate("/v1/disarm", client.Act{Reason: "work"}); err != nil {
				c.Broken("disarm: %v", err)
			}
			neverCut(c, h)
		}},
		{"action none", fencingOf("action: none"), func(c *sim.Cluster) { neverCut(c, notMaster(c, 2)) }},
		{"the cap is reached", fencingOf("action: off\n  limit: {count: 1}"), func(c *sim.Cluster) {
			h := notMaster(c, 2)
			h.PowerOff(true)
			c.Recovered(12*time.Second, 2, 5)
			h.PowerOn()
			readmitted(c, h, time.Minute)
			c.Sleep(time.Minute)
			neverCut(c, notMaster(c, 3))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{VMs: 6, Cuts: true, PlainHelpers: true, Config: tt.config, Script: func(c *sim.Cluster) {
				noDuplicateAlarm(c)
				tt.script(c)
			}})
		})
	}
}

func neverCut(c *sim.Cluster, h *sim.Host) {
	before := c.Count(sim.CutSent)
	stall(h)
	c.Calm(time.Minute)
	if cut, _ := cutOf(c, h); cut != nil || c.Count(sim.CutSent) > before {
		c.Broken("it was cut off: %+v", cut)
	}
}

// The next master continues a cut, and a return, from every step (P7).
func TestStorageCutMasterChanges(t *testing.T) {
	for name, step := range map[string]func(sim.Event) bool{
		"cut decided": committed[ledger.BeginCut], "cut sent": sim.Is(sim.CutSent), "cut verified": committed[ledger.NoteCut],
		"VMs freed": committed[ledger.FreeFenced], "copies stopped": committed[ledger.ClearStaleCopies],
		"readmission decided": committed[ledger.BeginReadmit], "on sent": sim.Is(sim.ReadmitSent),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{Hosts: 5, VMs: 3, Cuts: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
				noDuplicateAlarm(c)
				c.Until("five voters", 5*time.Minute, func() bool { return len(c.Voters()) == 5 })
				h := notMaster(c, 3)
				m := c.Master()
				c.Sleep(25 * time.Second)
				c.Once(step, func(sim.Event) { m.KillAgent(); c.After(5*time.Second, m.StartAgent) })
				stall(h)
				movedOff(c, h, time.Minute, 3)
				h.Freeze(false)
				readmitted(c, h, time.Minute)
			}})
		})
	}
}

// The restored ledger takes the stale copy for the VM, and knows nothing of the cut.
func TestStorageCutForgotten(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{VMs: 3, Cuts: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := notMaster(c, 3)
		restore := backUpLedger(c)
		stall(h)
		movedOff(c, h, 12*time.Second, 3)
		restore()
		h.Freeze(false)
		c.Sleep(10 * time.Second)
		c.TendForgottenCuts()
		readmitted(c, h, 3*time.Minute)
		if at := c.World.RunsOn(sim.VMID(3)); len(at) != 1 || at[0] == h.ID {
			c.Broken("vm3 runs on %v", at)
		}
	}})
}

// A stale copy that a restored ledger has forgotten does not become the VM when the real one dies (P1).
func TestStorageCutForgottenCopyIsNotAdopted(t *testing.T) {
	t.Parallel()
	run(t, sim.Scenario{Hosts: 5, VMs: 3, Cuts: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
		h := notMaster(c, 2)
		stall(h)
		movedOff(c, h, 12*time.Second, 2)
		c.Sleep(2 * time.Second)
		backUpLedger(c)()
		h.Freeze(false)
		c.Sleep(20 * time.Second)
		c.On(func(e sim.Event) {
			if move, is := e.Command.(ledger.MoveVM); is && move.Host == h.ID {
				c.Broken("the stale copy on %s was taken for the VM", h.ID)
			}
		})
		var owner haven.HostID
		c.Ledger(func(s *ledger.State) { owner = s.VMs[sim.VMID(2)].Owner })
		c.Host(owner).PowerOff(false)
		c.Until("a hold that names the copy", time.Minute, func() (held bool) {
			c.Ledger(func(s *ledger.State) { held = strings.Contains(s.VMs[sim.VMID(2)].Hold.Detail, "virsh destroy vm2") })
			return held
		})
		c.Until("advice without a condition", time.Minute, func() (given bool) {
			c.Ledger(func(s *ledger.State) { given = strings.Contains(s.Hosts[h.ID].Cut.Problem, "vm2 may be stale; reboot") })
			return given
		})
		h.Machine.UserDestroyStale()
		c.Recovered(time.Minute, 2)
		readmitted(c, h, 3*time.Minute)
	}})
}

// A freed VM that has not started yet waits while its cut is not verified (P1).
func TestStorageCutLapses(t *testing.T) {
	for name, end := range map[string]func(*sim.Cluster, *sim.Host){
		"verified again":  func(c *sim.Cluster, _ *sim.Host) { c.BreakCuts("") },
		"stale copy gone": func(_ *sim.Cluster, h *sim.Host) { h.Freeze(false) },
		"proved dead":     func(c *sim.Cluster, h *sim.Host) { h.PowerOff(true); c.ConfirmDead(h) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, sim.Scenario{VMs: 1, Cuts: true, PlainHelpers: true, Script: func(c *sim.Cluster) {
				noDuplicateAlarm(c)
				h := notMaster(c, 1)
				maintenance := func(suffix string) {
					for _, other := range []string{"kvm-2", "kvm-3"} {
						c.Until("maintenance"+suffix, time.Minute, func() bool {
							return c.Operate("/v1/hosts/"+other+"/maintenance"+suffix, client.Act{Reason: "new fans"}) == nil
						})
					}
				}
				maintenance("")
				stall(h)
				c.Until("a stale copy", 15*time.Second, func() bool { _, stale := cutOf(c, h); return stale == 1 })
				c.BreakCuts(sim.CutFails)
				c.Until("the lapse", 2*time.Minute, func() bool { cut, _ := cutOf(c, h); return !cut.Device("pool").Verified })
				maintenance("/end")
				c.Calm(time.Minute)
				c.Ledger(func(s *ledger.State) {
					if hold := s.VMs[sim.VMID(1)].Hold; !strings.Contains(hold.Detail, "through pool is no longer verified") {
						c.Broken("vm1 is held by %+v", hold)
					}
				})
				end(c, h)
				movedOff(c, h, 2*time.Minute, 1)
			}})
		})
	}
}
