package mutants

import "slices"

// leaseMutants are mistakes in the storage lease.
func leaseMutants() []mutant {
	return slices.Concat(leaseHostMutants(), leaseMasterMutants())
}

// inLeaseFile completes the mistakes in one file with the tests that should notice them.
func inLeaseFile(file, tests, only string, mistakes []mutant) []mutant {
	for i := range mistakes {
		m := &mistakes[i]
		m.name, m.file, m.tests, m.only = "storage lease: "+m.name, file, tests, only
	}
	return mistakes
}

func leaseHostMutants() []mutant {
	return slices.Concat(
		inLeaseFile("internal/daemon/lease/state.go", "internal/daemon/lease", "", []mutant{
			{name: "an event revives an expired lease", promise: "P2", old: "case now >= old:", new: "case false:"},
			{name: "a heartbeat counts from the end of its write", promise: "P2", old: "hb.began+time.Duration(s.term.Load())", new: "now+time.Duration(s.term.Load())"},
			{name: "an answer counts from its arrival", promise: "P2", old: "s.serial.Load(), began+time.Duration", new: "s.serial.Load(), now+time.Duration"},
			{name: "a heartbeat on an undeclared store counts", promise: "P2", old: "case !s.lists(store):", new: "case false:"},
			{name: "a stalled feeder withdraws the next lease", promise: "P2", old: "case old == 0, s.serial.Load() != serial:", new: "case old == 0:"},
			{name: "the end of an earlier lease opens the gate", promise: "P2", old: "old == 0 || s.serial.Load() > ended || ", new: "old == 0 || "},
			{name: "a revoked boot opens its gate", promise: "P1", old: " || s.Revoked() || s.deadline", new: " || s.deadline"},
			{name: "a revocation leaves a gate open that root has opened", promise: "P1", old: "\ts.deadline.Store(longAgo)\n", new: ""},
			{name: "a host without a master keeps its lease", promise: "P12", old: "if masterless && !s.Closed(now) {", new: "if masterless && false {"},
			{name: "an expired lease is withdrawn by heartbeat", promise: "P12", old: "if masterless && !s.Closed(now) {", new: "if masterless {"},
		}),
		inLeaseFile("internal/daemon/lease/helper.go", "internal/daemon/lease", "", []mutant{
			{name: "the helper obeys a message about another boot", promise: "P2", old: "\tcase record.Boot != h.Boot:\n", new: ""},
			{name: "the helper leaves a revoked host running", promise: "P12", old: "\t\t\th.resetHost()\n", new: ""},
		}),
		inLeaseFile("internal/daemon/helper/lease.go", "internal/daemon/helper", "Lease", []mutant{
			{name: "a helper without a password opens the gate", promise: "P2", old: "if !s.RequiresPassword() {", new: "if false {"},
		}),
		inLeaseFile("internal/agent/watch/selffence/leasekeeper/keeper.go", "internal/agent/watch/selffence/leasekeeper", "", []mutant{
			{name: "a lease begins before the ledger has ended the last", promise: "P2", old: "case in.Answer.Held.Exists(), in.Answer.Ended < s.Serial():", new: "case in.Answer.Held.Exists():"},
			{name: "a lease begins without a helper", promise: "P12", old: "case helperAway:", new: "case false:"},
			{name: "a stall of the host counts against its helper", promise: "P12", old: "k.helperAt), longestStepGap)", new: "k.helperAt), time.Hour)"},
			{name: "a lease begins on an old answer", promise: "P12", old: "in.Answer.MayBegin && now-in.AnsweredAt <= answerValidFor", new: "in.Answer.MayBegin"},
			{name: "a lease stays during a standby", promise: "P12", old: "cmp.Or(in.Obstacle, in.Answer.WhyNot)", new: "cmp.Or(in.Obstacle)"},
			{name: "an expired lease is never ended", promise: "P12", old: "case s.Holds() && !s.Closed(now):", new: "case s.Holds():"},
		}),
		inLeaseFile("internal/agent/watch/selffence/lease.go", "internal/agent/watch/selffence", "", []mutant{
			{name: "an unverified master extends the lease", promise: "P2", old: "current && verified >= 0", new: "current"},
			{name: "a superseded master extends the lease", promise: "P2", old: "current && verified >= 0", new: "verified >= 0"},
			{name: "the age of the master's verification is ignored", promise: "P2", old: "s.RecordAnswer(now, sent-verified)", new: "s.RecordAnswer(now, sent)"},
			{name: "a lease stays although its filters fail", promise: "P2", old: `case l.gateProblem != "":`, new: "case false:"},
			{name: "a lease stays while the check of its filters hangs", promise: "P2", old: "case now-l.gateCheckedAt > gateCheckHangsAfter:", new: "case false:"},
			{name: "a lease stays although a slow check has missed a tap", promise: "P1", old: "case now-l.gateCheckedAt > gateCheckSlowAfter:", new: "case false:"},
			{name: "a stopping agent leaves its lease in force", promise: "P12", old: "case l.leaving || l.ending:", new: "case l.ending:"},
			{name: "a lease stays although a server has no store", promise: "P12", old: "problem := l.d.WhyNoLease()", new: `problem := ""`},
			{name: "a revoked host does not reset itself", promise: "P12", old: "\t\t\tl.resetHost(ctx)\n", new: ""},
		}),
		inLeaseFile("internal/agent/host/lockcheck/layout.go", "internal/agent/host/lockcheck", "Layouts", []mutant{
			{name: "a link to another mount is overlooked", promise: "P2", old: `case named.Point != "" && named.Point != actual.Point:`, new: `case named.Point == "none":`},
			{name: "a store on any server will do", promise: "P12", old: "case !hasStore[serverOf(actual)]:", new: "case len(hasStore) == 0:"},
		}),
		inLeaseFile("internal/agent/system/lease_machine.go", "internal/agent/system", "Machine", []mutant{
			{name: "a VM has a lease", promise: "P2", old: "if m.virtual() {", new: "if false {"},
			{name: "any clock source will do", promise: "P2", old: `source != "tsc" && source != "arch_sys_counter"`, new: `source == ""`},
			{name: "a host with pNFS has a lease", promise: "P2", old: `if ok && !strings.HasPrefix(layout, "not configured") {`, new: `if ok && layout == "" {`},
		}),
		inLeaseFile("internal/agent/system/lease_taps.go", "internal/agent/system", "Scan", []mutant{
			{name: "a scan before QEMU has its tap settles that tap", promise: "P1", old: "complete && scan.began.Sub(since) >= tapSettleTime", new: "complete"},
		}),
		inLeaseFile("internal/sys/nfsgate/programs.go", "internal/sys/nfsgate", "", []mutant{
			{name: "the gate passes NFS after the deadline", promise: "P2", old: "obeyDeadline(deadline, cgroupPass, cgroupCongested)", new: "obeyDeadline(deadline, cgroupPass, cgroupPass)"},
			{name: "a guest's frames pass after the deadline", promise: "P1", old: "obeyDeadline(deadline, tapNext, tapDrop)", new: "obeyDeadline(deadline, tapNext, tapNext)"},
		}),
	)
}

func leaseMasterMutants() []mutant {
	return slices.Concat(
		inLeaseFile("fencing/bylease.go", "fencing", "Lease", []mutant{
			{name: "the master waits without the margin", promise: "P2", old: "return term + leaseMargin - timeMargin", new: "return term"},
			{name: "a withdrawal by heartbeat is ignored", promise: "P2", old: "if s.Watchdog = 0; s.Lease {", new: "if s.Watchdog = 0; true {"},
		}),
		inLeaseFile("internal/agent/watch/detect/countdowns.go", "internal/agent/watch/detect", "Lease", []mutant{
			{name: "the master overlooks the helper's withdrawal", promise: "P2", old: "v.Heartbeat.Lease && helper.Heartbeat.Lease && ", new: "v.Heartbeat.Lease && "},
			{name: "a neighbour overlooks the helper's withdrawal", promise: "P2", old: "b.Lease && helper.Lease && ", new: "b.Lease && "},
		}),
		inLeaseFile("internal/agent/master/leases.go", simulator, "TestNoLeaseWhileTheMaster|TestLeaseIsWithdrawn", []mutant{
			{name: "a host has a lease although the master cannot use its helper", promise: "P12", old: ", sv.d.Fencer.WhyHelperUnusable(h.ID))", new: ")"},
			{name: "the standby cases do not apply", promise: "P12", old: "rule.LeaseStandby(h), ", new: ""},
		}),
		inLeaseFile("internal/agent/master/fence/lease.go", simulator, "TestLeaseWithoutAgentAndHelper", []mutant{
			{name: "the helper never learns that the lease has ended", promise: "P12", old: "Ended: ended, ", new: ""},
		}),
		inLeaseFile("internal/ledger/lease.go", "internal/ledger", "Lease", []mutant{
			{name: "a late declaration revives an ended lease", promise: "P2", old: "case l.Serial <= h.Lease.Ended:", new: "case false:"},
			{name: "a revoked lease ends", promise: "P1", old: "l.Revoked() && c.Serial > l.Ended {", new: "false && c.Serial > l.Ended {"},
			{name: "a late revocation hits the next lease", promise: "P2", old: "!l.Held.Exists() || l.Held.Serial != c.Serial:", new: "!l.Held.Exists():"},
			{name: "time alone is a proof", promise: "P2", old: "l.Revoked() && !slices.ContainsFunc(l.Clients, remains)", new: "l.Revoked() || !slices.ContainsFunc(l.Clients, remains)"},
			{name: "a revocation does not count against the limit", promise: "P6", old: "\ts.countOnce(in, c.Entry.At)\n", new: ""},
			{name: "a restore keeps a lease that may have ended", promise: "P2", old: "return HostLease{Ended: l.Ended}", new: "return l"},
		}),
		inLeaseFile("internal/ledger/state.go", "internal/ledger", "Lease", []mutant{
			{name: "the proof clears stale copies", promise: "P1", old: " || h.Proof.Kind == haven.ProofLease", new: ""},
		}),
		inLeaseFile("internal/recovery/writers.go", "internal/recovery", "Lease", []mutant{
			{name: "the proof stops a writer that is not on NFS", promise: "P1", old: "&& !fileid.OnNFS(w.Disk.ID):", new: `&& fileid.OnNFS(""):`},
		}),
		inLeaseFile("internal/recovery/lease.go", "internal/recovery", "Lease|Revocation", []mutant{
			{name: "a lease is revoked before it has expired", promise: "P2", old: "v.Count.State == fencing.TimeProved\n}", new: "v.Count.State != \"\"\n}"},
			{name: "the count of an earlier lease is used", promise: "P2", old: "v.Serial == h.Lease.Held.Serial && ", new: ""},
			{name: "a revocation does not check the VMs again", promise: "P1", old: ` || ih.whyLeaseFallsShort(s, h) != ""`, new: ""},
			{name: "a revocation ignores the safety limits and waits", promise: "P6", old: `case fc.leaseHold(s, h, in, view).Reason != "":`, new: "case false:"},
			{name: "a host that answers is revoked", promise: "P12", old: "case fc.now.Sub(view.Lease.SilentAt) > leaseProbeValidFor:", new: "case false:"},
			{name: "a revocation is never repeated", promise: "P7", old: " && fc.now.Sub(h.Lease.RevokedAt).Abs() < revokeAgainAfter:", new: ":"},
			{name: "stalled VMs raise no alarm", promise: "P9", old: `return "neither its agent nor its helper answers"`, new: `return ""`},
		}),
		inLeaseFile("internal/recovery/lease_coverage.go", "internal/recovery", "Lease|Revocation", []mutant{
			{name: "two hosts have leases", promise: "P12", old: "if len(f.Voters) < minLeaseVoters {", new: "if false {"},
			{name: "a VM between voters is ignored", promise: "P12", old: `router != "" {`, new: "false {"},
			{name: "a disk that is not on NFS counts as covered", promise: "P1", old: "if !isOnNFS(vm, target.Path) {", new: "if false {"},
			{name: "a mount without a release counts as covered", promise: "P2", old: `if why := mounts[point]; why != "" {`, new: "if why := mounts[point]; false {"},
			{name: "an interface without a tap counts as covered", promise: "P1", old: "sc.cfg.LacksTap != nil && sc.cfg.LacksTap(vm)", new: "false"},
			{name: "a host with a cloud manager's guests has a lease", promise: "P1", old: "len(h.Guests) > 0 || ", new: ""},
			{name: "a host of a cloud manager has a lease while it is empty", promise: "P1", old: "view.Managed || ", new: ""},
			{name: "a changed definition is trusted", promise: "P1", old: "if listed && info.State.Present() && otherDefinition {", new: "if listed && otherDefinition && false {"},
			{name: "a change of disks in a heartbeat is overlooked", promise: "P1", old: "vm.Revision.Outdated || vm.DisksChanged(", new: "vm.Revision.Outdated && vm.DisksChanged("},
			{name: "a VM that only a heartbeat lists is overlooked", promise: "P1", old: "mayHave := listed[vm.ID] || ", new: "mayHave := "},
			{name: "a VM that migrates by hand is overlooked", promise: "P1", old: "arriving := vm.MigratesByHand() || ", new: "arriving := "},
		}),
		inLeaseFile("internal/recovery/lockrelease/check.go", "internal/recovery/lockrelease", "", []mutant{
			{name: "sessions are ended before the revocation", promise: "P11", old: "in.Proof == nil && h.Lease.Revoked()", new: "in.Proof == nil && h.Lease.Held.Exists()"},
			{name: "the verdict failed stands in for a proof", promise: "P11", old: "(in.Proof == nil && seen.Failed)", new: "seen.Failed"},
		}),
		inLeaseFile("internal/recovery/lockrelease/jobs.go", "internal/recovery/lockrelease", "", []mutant{
			{name: "a release step runs before the proof", promise: "P11", old: "if in.Proof == nil { //", new: "if false { //"},
		}),
	)
}
