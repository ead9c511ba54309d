package mutants

import "slices"

// mutants are the mistakes, in the order in which a recovery goes.
func mutants() []mutant {
	return append(slices.Concat(knowledgeMutants(), cutMutants(), pathMutants(), machineMutants(), twiceMutants(), storeVoteMutants(), nfsProtocolMutants(), firmwareMutants(), liveMutants(), membershipMutants(), rollMutants(), silentMutants(), settingsMutants(), joinMutants(), resetMutants(), storageMutants(), guestNetworkMutants(), predictionMutants(), historyMutants(), takeoverMutants(), novaMutants(), linkMutants(), writerMutants(), guardMutants(), oldStateMutants(), waitMutants(), watchdogMutants(), watchdogChipMutants(), recordMutants(), rebalanceMutants(), revisionMutants(), lockReleaseMutants(), permanentCheckMutants(), leaseMutants()), []mutant{
		{
			name: "the status suggests confirming a host that shows signs of life", promise: "P2", file: "internal/explain/summary/advice.go",
			old: "case showsLife(h):", new: "case false:", tests: "internal/explain/summary", only: "TestNoConfirmationForALivingHost",
		},
		{
			name: "a master without a majority judges", promise: "P3", file: "detector/observer.go",
			old: "case own.Majority != haven.Yes:", new: "case false:", tests: "detector",
		},
		{
			name: "an observer that was asleep trusts what it missed", promise: "P5", file: "detector/observer.go",
			old: "case own.LoopOK != haven.Yes:", new: "case false:", tests: "detector",
		},
		{
			name: "a beat that goes back counts as life", promise: "P5", file: "storagebeat/tracker.go",
			old: "\t\tcase 1:\n", new: "\t\tcase 1, -1:\n", tests: "storagebeat",
		},
		{
			name: "what was seen of a host counts on while nobody reads its beats", promise: "P5", file: "storagebeat/tracker.go",
			old: "\t\tif !t.readsHost(k.host) {\n", new: "\t\tif false {\n", tests: "storagebeat",
		},
		{
			name: "a heartbeat that no store has counts as stopped", promise: "P5", file: "detector/paths.go",
			old: "case s.neverWrittenOn(store, w):", new: "case s.neverWrittenOn(store, w):\n\t\t\tstate = haven.No", tests: "detector", only: "TestStoreWithoutAHostsRecord",
		},
		{
			name: "rounds are counted on a store that is only just back", promise: "P4", file: "detector/paths.go",
			old: "if s.now-s.m.storeSince[store] <= s.cfg.StaleAfter {\n\t\t\treturn false // It is back", new: "if false {\n\t\t\treturn false // It is back", tests: "detector",
		},
		{
			name: "the mass-failure brake does not close", promise: "P6", file: "detector/holds.go",
			old: "b.tripped, b.withinLimit = true, moment{}", new: "b.withinLimit = moment{}", tests: "detector",
		},
		{
			name: "an NFS denial does not wait for requests in progress", promise: "P1", file: "internal/cli/nfsd/drain.go",
			old: "return len(dirs) == 0, errors.Join(errs...)", new: "return true, errors.Join(errs...)", tests: "internal/cli/nfsd",
		},
		{
			name: "a delayed admit undoes a later NFS denial", promise: "P1", file: "internal/cli/nfsd/deny.go",
			old: "if id != \"\" && len(ids) > 0 &&", new: "if false && len(ids) > 0 &&", tests: "internal/cli/nfsd",
		},
		{
			name: "a host on NFSv3 is let back in without a reboot", promise: "P1", file: "fencing/nfs/drain.go",
			old: "if m.version != \"\" &&", new: "if false &&", tests: "fencing/nfs",
		},
		{
			name: "a disarmed cluster fences", promise: "P6", file: "internal/recovery/fence.go",
			old: "\tif s.Disarm != nil {\n\t\treturn disarmedHold(s)\n\t}\n\tif s.OutOfService(h) {", new: "\tif s.OutOfService(h) {", tests: "internal/recovery internal/testkit/sim",
		},
		{
			name: "the delay after a shutdown replaces the proof", promise: "P2", file: "internal/recovery/incident_proof.go",
			old: "off := view.Off || h.ConfirmedOff()", new: "off := true", tests: "internal/recovery",
		},
		{
			name: "the delay after a shutdown ignores a disarm", promise: "P6", file: "internal/recovery/shutdown_stranded.go",
			old: "> 0 || s.Disarm != nil {", new: "> 0 {", tests: "internal/recovery",
		},
		{
			name: "VMs fail back during an incident", promise: "P4", file: "internal/recovery/failback.go",
			old: "if !fp.allIncidentsClosed {", new: "if false {", tests: "internal/recovery",
		},
		{
			name: "a VM that an operator keeps in place fails back", promise: "P4", file: "internal/ledger/migration.go",
			old: "vm.MoveRequest, vm.DisplacedFrom = nil, nil", new: "vm.MoveRequest = nil", tests: "internal/recovery",
		},
		{
			name: "the limit on power-downs is ignored", promise: "P6", file: "internal/recovery/fence.go",
			old: "\tif may.Allowed {\n", new: "\tif true {\n", tests: "internal/recovery",
		},
		{
			name: "the detector takes one reading of off for a proof", promise: "P2", file: "detector/power.go",
			old: "case p.count < s.cfg.OffReadings:", new: "case p.count < 1:", tests: "detector",
		},
		{
			name: "a fence run takes one reading of off for a proof", promise: "P2", file: "fencing/run.go",
			old: "case r.offReadings.count >= r.policy.Confirmations:", new: "case r.offReadings.count >= 1:", tests: "fencing",
		},
		{
			name: "a late answer to a report passes for that of a newer one", promise: "P2", file: "internal/netx/line/ask.go",
			old: "case number == l.number:", new: "case number <= l.number:", tests: "internal/netx/line",
		},
		{
			name: "an off is a proof while the host shows life", promise: "P2", file: "internal/agent/master/fence/silence.go",
			old: "case j.At.Sub(s.lastAlive) <= s.required:", new: "case false:", tests: "internal/agent/master/fence",
		},
		{
			name: "an on that came after the off is overlooked", promise: "P2", file: "internal/agent/watch/power/crosscheck.go",
			old: "dev.reportsPower() && !t.on.IsZero() && !t.on.Before(since)", new: "dev.reportsPower() && t.on.After(since)", tests: "internal/agent/watch/power", only: "TestOnCancelsOffAsInReferenceModel",
		},
		{
			name: "a fence does not ask the devices of other levels", promise: "P1", file: "internal/agent/master/fence/levels.go",
			old: "if err := crossCheck(ctx, since); err != nil {", new: "if err := error(nil); err != nil {", tests: "internal/agent/master/fence", only: "TestDeviceThatReportsOnVoidsAProof",
		},
		{
			name: "the detector believes outlets that a BMC contradicts", promise: "P1", file: "internal/agent/watch/power/readings.go",
			old: "if err := p.crossCheck(host, r.Device); err != nil {", new: "if err := error(nil); err != nil {", tests: "internal/agent/watch/power", only: "TestTrustedOffMatchesReferenceModel",
		},
		{
			name: "a BMC's on is forgotten when it stops answering", promise: "P2", file: "internal/agent/watch/power/crosscheck.go",
			old: "off && from.Before(read) {", new: "off && from.IsZero() {", tests: "internal/agent/master/fence", only: "TestDeviceThatReportsOnVoidsAProof",
		},
		{
			name: "readings that overlap count as off at the same time", promise: "P2", file: "internal/agent/watch/power/readings.go",
			old: "d.Trusted, d.Why = p.levelOffTogether(all, *r, ledger.WhyDoubted())", new: "d.Trusted = p.MaybeOffTogether(all, *r)", tests: "internal/agent/watch/power", only: "TestOneSupplyIsNoProof",
		},
		{
			name: "the status of fence_sbd is a proof", promise: "P2", file: "fencing/climb.go",
			old: "\tif r.Completion > 0 {\n\t\treturn r.fenceByCompletion(", new: "\tif false {\n\t\treturn r.fenceByCompletion(", tests: "internal/agent/master/fence", only: "TestOnlyACompletedOffProves",
		},
		{
			name: "an off that an earlier master began counts as completed", promise: "P2", file: "fencing/command/complete.go",
			old: "r.State != haven.PowerOff {", new: "r.State != haven.PowerOff || true {", tests: "fencing/command", only: "TestOffThatMustComplete",
		},
		{
			name: "a blocklist entry that expires is a cut", promise: "P1", file: "fencing/ceph/state.go",
			old: "time.Now().Add(leastLifetime)", new: "time.Now()", tests: "fencing/ceph",
		},
		{
			name: "a blocklist entry for one client is a cut", promise: "P1", file: "fencing/ceph/state.go",
			old: " || a.Port() != 0", new: "", tests: "fencing/ceph",
		},
		{
			name: "a host blocklists itself", promise: "P4", file: "fencing/ceph/driver.go",
			old: "off && i >= 0 {", new: "off && i >= 9 {", tests: "fencing/ceph",
		},
		{
			name: "the blocklist counts although hosts reach Ceph from other addresses", promise: "P2", file: "fencing/ceph/driver.go",
			old: "if d.cfg.Source == nil {", new: "if true {", tests: "fencing/ceph",
		},
		{
			name: "a missing key is a cut on a LUN without a reservation", promise: "P2", file: "fencing/scsi/scsi.go",
			old: "if !reservation.MatchString(out) {", new: "if out == \"\" {", tests: "fencing/scsi",
		},
		{
			name: "a host that runs VMs restores its own storage access", promise: "P1", file: "internal/agent/host/vms/unfence.go",
			old: "if len(running) == 0 {", new: "if true {", tests: "internal/agent/host/vms", only: "TestUnfenceRunsOncePerBootAndNeverWithRunningVMs",
		},
		{
			name: "a resumed attempt is taken off the cap", promise: "P6", file: "internal/recovery/fence.go",
			old: " && attempt.Term == fc.in.Term", new: "", tests: "internal/recovery", only: "TestNothingSentCountsOnlyInOwnAttempt",
		},
		{
			name: "a host counts as silent while nobody judges it", promise: "P5", file: "internal/agent/master/fence/silence.go",
			old: "\t\ts.unobservedUntil = now\n", new: "", tests: "internal/agent/master/fence",
		},
		{
			name: "an off that a host outlived is a proof when it hangs again", promise: "P2", file: "internal/agent/master/fence/silence.go",
			old: "case h.Distrust:", new: "case false:", tests: "internal/agent/master/fence",
		},
		{
			name: "a fence does not wait for the silence of its host", promise: "P1", file: "internal/agent/master/fence/levels.go",
			old: "case notSilent != nil:", new: "case false:", tests: "internal/agent/master/fence", only: "TestOffReadingIsProofOnlyAfterObservedSilence",
		},
		{
			name: "a device that was caught lying is believed", promise: "P2", file: "fencing/trust.go",
			old: "case t.distrust != \"\":\n\t\treturn false, t.distrust +", new: "case false:\n\t\treturn false, t.distrust +", tests: "fencing",
		},
		{
			name: "one address may be the device of two hosts", promise: "P2", file: "fencing/trust.go",
			old: "case a.Address == b.Address:", new: "case false:", tests: "fencing",
		},
		{
			name: "a kept session takes the answer to an earlier call", promise: "P2", file: "fencing/ipmi/command.go",
			old: "asked, ok := waiting[res.RequesterSequence]", new: "asked, ok := waiting[s.requests]", tests: "fencing/ipmi", only: "TestKeptSessionIgnoresReplays",
		},
		{
			name: "a power command leaves without a last question", promise: "P3", file: "fencing/ipmi/driver.go",
			old: "err = permit.Check(ctx)", new: "err = ctx.Err()", tests: "fencing/ipmi",
		},
		{
			name: "the proof by time trusts another host's clock", promise: "P2", file: "fencing/bytime.go",
			old: "s.ChangedAt = received.Add(-changedAge + changedAge/remoteClockDriftDivisor + whole)", new: "s.ChangedAt = asked.Add(-changedAge)", tests: "fencing internal/agent/watch/detect",
		},
		{
			name: "the short watchdog deadline is declared although the holder refused", promise: "P2", file: "fencing/watchdog/holding.go",
			old: "case d.Action == Hold && d.Err == nil:", new: "case d.Action == Hold:", tests: "fencing/watchdog",
		},
		{
			name: "a watchdog that the holder lost is opened under the short deadline", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: " && (!k.holding.ended || k.mayStop()) {", new: " {", tests: "fencing/watchdog",
		},
		{
			name: "a failed pet is assumed not to have arrived", promise: "P2", file: "fencing/watchdog/keeper.go",
			old: "now = k.lastPossiblePet", new: "now = k.lastPet", tests: "fencing/watchdog",
		},
		{
			name: "an unauthenticated kdump message is a proof", promise: "P2", file: "internal/agent/watch/kdump/proof.go",
			old: "l.d.Config.Current().Fencing.Kdump.TrustNetwork && proves(m.fenceKdumpAt)", new: "proves(m.fenceKdumpAt)", tests: "internal/agent/watch/kdump",
		},
		{
			name: "a kdump message is a proof while the host shows life", promise: "P2", file: "internal/agent/watch/kdump/proof.go",
			old: " && v.Known(nil, now, 0).SilentSinceCrash(at, l.d.Config.Current().Detection.Silence)", new: "", tests: "internal/agent/watch/kdump",
		},
		{
			name: "a kdump token holds for every boot", promise: "P2", file: "internal/agent/watch/kdump/message.go",
			old: `%q %q", host, boot)`, new: `%q", host)`, tests: "internal/agent/watch/kdump",
		},
		{
			name: "the proof by time does not wait for the stores", promise: "P2", file: "fencing/bytime.go",
			old: "case ever && !read.Before(over):", new: "case ever:", tests: "fencing",
		},
		{
			name: "a proof of one boot counts for another", promise: "P2", file: "internal/ledger/apply_incident.go",
			old: "case h == nil || p.Host != in.Host || p.Boot != in.Boot || h.Boot != in.Boot:", new: "case h == nil || p.Host != in.Host:", tests: "internal/ledger",
		},
		{
			name: "a beat that was read late is taken for older than the proof", promise: "P1", file: "detector/verdict.go",
			old: "s.wroteAfterProof() != haven.No", new: "s.wroteAfterProof() == haven.Yes", tests: "detector",
		},
		{
			name: "the recovery is not told of a beat that may outlive the proof", promise: "P1", file: "internal/agent/master/input.go",
			old: "LateHeartbeat: h.MayOutlive", new: "", tests: "internal/agent/master",
		},
		{
			name: "VMs do not wait for a beat that may outlive the proof", promise: "P1", file: "internal/recovery/restart.go",
			old: "case outlived.Why == knowledge.LateHeartbeat:", new: "case outlived.Why == knowledge.LateHeartbeat && false:", tests: "internal/recovery",
		},
		{
			name: "a restored ledger keeps its old proofs", promise: "P1", file: "internal/ledger/apply.go",
			old: "\t\ts.invalidateProofs(h)\n", new: "", tests: "internal/ledger",
		},
		{
			name: "a roll counts hosts, whatever their boots", promise: "P1", file: "internal/ledger/roll.go",
			old: "case absenceChecksumOf(rest) == roll:", new: "case len(rest) == roll.Hosts:", tests: "internal/ledger",
		},
		{
			name: "a poll does not look at new processes", promise: "P1", file: "vmrestart/libvirt/qemuproc/process.go",
			old: "len(begun) > 0 ||", new: "len(begun) < 0 ||", tests: "vmrestart/libvirt",
		},
		{
			name: "a VM is ordered without the word of the other hosts", promise: "P1", file: "internal/ledger/apply_vm.go",
			old: "if err := s.checkAbsences(absent, c.AbsenceChecksum, \"\"); err != nil {", new: "if err := s.checkAbsences(absent, c.AbsenceChecksum, \"\"); err != nil && false {", tests: "internal/ledger",
		},
		{
			name: "a start does not wait for the VM's dark owner", promise: "P1", file: "internal/ledger/dark.go",
			old: "case vm.Owner == h.ID && vm.OwnerBoot == h.Boot:", new: "case false:", tests: "internal/ledger",
		},
		{
			name: "a start does not wait for the dark end of a migration", promise: "P1", file: "internal/ledger/dark.go",
			old: "case m != nil && (m.From == h.ID || m.To == h.ID):", new: "case m != nil && false:", tests: "internal/ledger",
		},
		{
			name: "a VM that left by hand starts without a dark host's answer", promise: "P1", file: "internal/ledger/apply_vm.go",
			old: "if len(c.Dark) > 0 && vm.MigratesByHand() {", new: "if false {", tests: "internal/ledger",
		},
		{
			name: "a dark host's last lists are ignored", promise: "P1", file: "internal/recovery/inventory_dark.go",
			old: "case d.listed[vm.ID]:", new: "case false:", tests: "internal/recovery",
		},
		{
			name: "a host is dark although no store can be read", promise: "P5", file: "internal/recovery/inventory_dark.go",
			old: "case cfg.HasStores && !k.HeartbeatsStopped():", new: "case false:", tests: "internal/recovery",
		},
		{
			name: "a truncated list of VMs counts as complete", promise: "P5", file: "internal/recovery/knowledge/vms.go",
			old: "complete && !truncated", new: "complete", tests: "internal/recovery",
		},
		{
			name: "a host that shows life is dark", promise: "P1", file: "internal/recovery/knowledge/life.go",
			old: "e.Value != haven.Yes || (agentOnly", new: "true || (agentOnly", tests: "internal/recovery",
		},
		{
			name: "an order of an earlier term is committed", promise: "P3", file: "internal/ledger/apply_vm.go",
			old: "case o.Term != haven.Term{Generation: s.Generation, Term: at.Term}:", new: "case false:", tests: "internal/ledger",
		},
		{
			name: "an order whose outcome is unknown is given to another host", promise: "P1", file: "internal/ledger/apply_vm.go",
			old: "\tcase haven.OrderNone, haven.OrderAccepted, haven.OrderUnknown:\n\t}\n\treturn nil",
			new: "\tcase haven.OrderUnknown:\n\t\tvm.free(Freed{By: FreedByFailure, Host: c.Host, Boot: r.Boot, At: c.At})\n\tcase haven.OrderNone, haven.OrderAccepted:\n\t}\n\treturn nil", tests: "internal/ledger internal/recovery internal/testkit/sim",
		},
		{
			name: "the master does not verify that it still leads", promise: "P3", file: "internal/agent/core/consensus/commit.go",
			// Below the simulator's hook, or its own tests would miss the reads and fail for that.
			old: "\tfor {\n\t\tif g := nd.d.Ledger.Generation();", new: "\treturn nil\n\tfor {\n\t\tif g := nd.d.Ledger.Generation();",
			tests: "internal/testkit/sim", only: "^TestScripts$/^master",
		},
		{
			name: "an agent obeys a master of an earlier term", promise: "P3", file: "vmrestart/executor.go",
			old: "\tif o.Term.Older(e.journal.Highest) {", new: "\tif false {", tests: "vmrestart",
		},
		{
			name: "an agent takes an order that was for its former boot", promise: "P1", file: "vmrestart/executor.go",
			old: "if o.Target != e.cfg.Host || o.TargetBoot != e.cfg.Boot || o.TargetState != e.cfg.State {", new: "if o.Target != e.cfg.Host {", tests: "vmrestart",
		},
		{
			name: "a VM is started without asking the master again", promise: "P1", file: "vmrestart/perform.go",
			old: "asked, err := e.confirm(limit, r.Order)", new: "asked, err := e.cfg.Boottime(), limit.Err()", tests: "vmrestart",
		},
		{
			name: "a confirmation counts however old it is", promise: "P1", file: "vmrestart/perform.go",
			old: "age <= lease {", new: "age <= lease+time.Hour {", tests: "vmrestart",
		},
		{
			name: "a start is not written down before it is made", promise: "P7", file: "vmrestart/perform.go",
			old: "if !e.saveStatus(r, haven.OrderAccepted, \"starting\") {", new: "if false {", tests: "vmrestart",
		},
		{
			name: "a start that failed is taken for one that left nothing behind", promise: "P1", file: "vmrestart/perform.go",
			old: "if ierr == nil && inv.Has(r.Order.VM) == haven.No && !unasked {", new: "if ierr == nil && inv.Host != \"?\" && !unasked {", tests: "vmrestart",
		},
		{
			name: "a killed VM is gone while its last write is under way", promise: "P1", file: "vmrestart/libvirt/qemuproc/process.go",
			old: "\tdefault:\n\t\tt.state = threadEnds\n", new: "", tests: "vmrestart/libvirt/qemuproc",
		},
		{
			name: "a beat stands still that nobody has read again", promise: "P2", file: "detector/dating.go",
			old: "return b.ReadAt-written >= margin-margin/10", new: "return true", tests: "detector",
		},
		{
			name: "a heartbeat is dated from the start of a stalled read", promise: "P2", file: "detector/dating.go",
			old: "return b.ChangedAt + max(0, stall)", new: "return b.ChangedAt + min(0, max(0, stall))", tests: "detector", only: "TestProofWaitsForAReadAfterAStalledOne",
		},
		{
			name: "an off during a stalled read counts as later than its heartbeat", promise: "P2", file: "detector/dating.go",
			old: "last.advance(s.latestWrite(b))", new: "last.advance(b.ChangedAt)", tests: "detector", only: "StalledRead",
		},
		{
			name: "the detector is not told how long a read took", promise: "P2", file: "internal/agent/watch/detect/evaluate.go",
			old: "Took: v.Took, ", new: "", tests: "internal/testkit/sim", only: "TestFalseOffProvesNothingAfterAStall",
		},
		{
			name: "a VM that its user stopped is started again", promise: "P4", file: "internal/recovery/monitor.go",
			old: "case stopped && !shutDownLate && !mon.responses.wasStoppedByHaven(s, vm, view):", new: "case false:", tests: "internal/recovery",
		},
		{
			name: "a host runs a fence program that its own file does not allow", promise: "rules", file: "internal/config/allowed.go",
			old: "if !c.allowsProgram(p) {", new: "if false {", tests: "internal/config", only: "TestOnlyAllowedProgramsRun",
		},
		{
			name: "VMs that must be kept apart are put together", promise: "rules", file: "vmrestart/planner.go",
			old: "case len(p.groupsOf[v]) > 0 && p.violatedStrictGroup(v, h) >= 0:", new: "case false:", tests: "vmrestart",
		},
		{
			name: "a host is given more VMs than its memory holds", promise: "rules", file: "vmrestart/planner.go",
			old: "p.freeFor(v, h) >= mib &&", new: "(p.freeFor(v, h) >= mib || true) &&", tests: "vmrestart",
		},
	}...)
}
