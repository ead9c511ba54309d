package sim_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// guestCheck compares what Haven says and does about guests with their true traffic. It expects that no policy
// resets or exempts a guest, or migrates it for a lost link. That no guest is stopped is part of P12.
type guestCheck struct {
	*desk
	stop func()

	// mu is taken by a hook of the world, so its holder must not query the world.
	mu      sync.Mutex
	records map[haven.VMID]*guestRecord
	// alarms are the guests that did not work for their traffic in the latest status.
	alarms    []haven.VMID
	rollIsAt  haven.HostID // empty unless a roll is in progress
	anyCutOff bool         // some guest has really been cut off
	// situations names what has happened, and findings what has been reported.
	situations, findings map[string]bool
}

// checkGuests runs the check until its stop is called.
func (d *desk) checkGuests() *guestCheck {
	k := &guestCheck{
		desk: d, records: map[haven.VMID]*guestRecord{}, situations: map[string]bool{}, findings: map[string]bool{},
	}
	for id, truth := range d.World.GuestTruths() {
		k.record(id).host = truth.Host
	}
	off := d.On(k.see)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	repeat := func(pause time.Duration, do func()) {
		for ctx.Err() == nil {
			do()
			d.Sleep(pause)
		}
	}
	running.Go(func() { repeat(time.Second, k.followTruth) })
	running.Go(func() { repeat(statusSampleEvery, k.readStatus) })
	k.stop = func() {
		off()
		cancel()
		running.Wait()
	}
	return k
}

// record returns the record of a guest. The caller holds the lock, as for all methods down to followTruth.
func (k *guestCheck) record(id haven.VMID) *guestRecord {
	if k.records[id] == nil {
		k.records[id] = newGuestRecord()
	}
	return k.records[id]
}

func (k *guestCheck) report(id haven.VMID, format string, args ...any) {
	finding := fmt.Sprintf("the guest of %s ", sim.ShortVM(id)) + fmt.Sprintf(format, args...)
	if !k.findings[finding] {
		k.findings[finding] = true
		k.Broken("%s", finding)
	}
}

func (k *guestCheck) seeCommand(command ledger.Command) {
	switch cmd := command.(type) {
	case ledger.AdvanceRoll:
		k.rollIsAt = ""
		if cmd.State == ledger.RollRunning || cmd.State == ledger.RollPaused {
			k.rollIsAt = cmd.Host
		}
		for _, r := range k.records {
			r.movedByRoll = r.movedByRoll && !cmd.Skipped // An operator has told the roll to go on.
		}
	case ledger.BeginMigration:
		r := k.record(cmd.VM)
		r.correcting = cmd.Migration.Request.Cause == ledger.MoveNetwork
		r.rolling = k.rollIsAt == cmd.Migration.From || k.rollIsAt == cmd.Migration.To
		if r.correcting && !r.mayFail[gueststatus.CutOff] && !r.mayFail[gueststatus.Detached] {
			k.report(cmd.VM, "is migrated for its traffic, although nothing is wrong with that")
		}
	}
}

func (k *guestCheck) seeArrival(e sim.Event) {
	r, how := k.record(e.VM), world.How(e.Order.Name)
	if how == world.ByMigration && r.host == e.Host { // It was only paused.
		return
	}
	r.arrives(e.Host, how)
	switch {
	case r.corrections > 1:
		k.report(e.VM, "was migrated %d times for its traffic", r.corrections)
	case r.corrections == 1 && r.lostClient:
		k.situations["a guest that had lost its client was migrated for that"] = true
	case r.corrections == 1:
		k.situations["a guest that was cut off was migrated for that"] = true
	case r.inUse():
		k.situations["a guest in use was moved "+string(how)] = true
	case r.now.Booted && len(r.now.conversations) == 0:
		k.situations["a quiet guest was moved "+string(how)] = true
	}
}

func (k *guestCheck) seeRollReboot(host haven.HostID) {
	for id, r := range k.records {
		if r.executes && r.movedByRoll && r.cutOff == afterMove {
			k.report(id, "is cut off on %s, where a roll has put it, and the roll reboots %s", r.host, host)
		}
	}
}

func (k *guestCheck) noteSituations(r *guestRecord) {
	k.anyCutOff = k.anyCutOff || len(r.now.CutOff) > 0
	if r.cutOff != "" {
		k.situations["a guest in use was cut off "+r.cutOff] = true
	}
	if r.cutOff == afterMove && r.movedByRoll {
		k.situations["a roll put a guest in use where it was cut off"] = true
	}
	if r.corrections == 1 && r.now.Booted && !r.lostClient && !r.now.isUnreachable() {
		k.situations["a guest was reachable after the migration for its traffic"] = true
	}
	if r.now.isUnreachable() && len(r.now.conversations) == 0 && !r.lostClient {
		k.situations["a quiet guest was cut off"] = true
	}
}

// compare checks the status of one guest, and reports whether that is an alarm about its traffic.
func (k *guestCheck) compare(vm client.VM, checkPasses bool) (alarm bool) {
	r := k.records[vm.VM]
	if r == nil || !r.executes {
		return false
	}
	shown := client.GuestStatus{State: "missing"}
	if vm.Guest != nil {
		shown = *vm.Guest
	}
	limit := silenceShowsWithin(r.now.longestPause())
	if shown.Fails() && !checkPasses {
		r.unreportedFor = 0
	}
	if r.unreportedFor > limit {
		k.report(vm.VM, "is cut off on %s for %s without an alarm (check passes: %t): %+v", r.host, limit, checkPasses, shown)
	}
	if shown.State == client.GuestWorking && r.unreachableFor > limit {
		k.report(vm.VM, "has been cut off on %s for %s, and is still called working", r.host, limit)
	}
	reason := gueststatus.Reason(shown.Reason)
	if !slices.Contains([]gueststatus.Reason{gueststatus.CutOff, gueststatus.Detached, gueststatus.SendsNone}, reason) {
		return false
	}
	if !r.mayFail[reason] {
		k.report(vm.VM, "has a false alarm on %s: %s: %s", r.host, reason, shown.Detail)
	}
	if r.lostClient {
		k.situations["a guest that had lost its client raised an alarm"] = true
	} else {
		k.situations["a guest raised the alarm "+shown.Reason] = true
	}
	return true
}

// followTruth adds one second to all records.
func (k *guestCheck) followTruth() {
	truths, supervised := k.World.GuestTruths(), k.Supervised()
	guests := k.World.Guests()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.records {
		r.executes = false
	}
	for id, truth := range truths {
		r := k.record(id)
		r.executes = true
		conversations := conversationsOf(id, guests, truths)
		r.follow(guestMoment{GuestTruth: truth, conversations: conversations, supervised: supervised[truth.Host]})
		k.noteSituations(r)
	}
}

func (k *guestCheck) see(e sim.Event) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case e.What == sim.Commit && e.Refused == nil:
		k.seeCommand(e.Command)
	case e.What == sim.What(world.VMRuns):
		k.seeArrival(e)
	case e.What == sim.RollReboots:
		k.seeRollReboot(e.Host)
	case e.What == sim.Call && strings.HasPrefix(e.Text, "reset "):
		k.report(e.VM, "is reset by %s", e.Host)
	}
}

func (k *guestCheck) readStatus() {
	master := k.Master()
	var vms []client.VM
	if master == nil || k.getFrom(master, "/v1/vms", &vms) != nil {
		return
	}
	st := client.Status{Healthy: true}
	anyFails := slices.ContainsFunc(vms, func(vm client.VM) bool { return vm.Guest.Fails() })
	if anyFails && k.getFrom(master, "/v1/status", &st) != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.alarms = nil
	for _, vm := range vms {
		if k.compare(vm, st.Healthy) {
			k.alarms = append(k.alarms, vm.VM)
		}
	}
}

// change runs f on the record of a guest.
func (k *guestCheck) change(id haven.VMID, f func(*guestRecord)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f(k.record(id))
}

// note adds a situation that only the script knows.
func (k *guestCheck) note(situation string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.situations[situation] = true
}

func (k *guestCheck) seenSituations() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.situations))
}

func (k *guestCheck) alarmed() []haven.VMID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.alarms)
}

// alarmIsDue reports whether Haven is still to report a guest.
func (k *guestCheck) alarmIsDue() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, r := range k.records {
		if r.executes && r.now.supervised && r.needsAlarm() && !slices.Contains(k.alarms, id) {
			return true
		}
	}
	return false
}

// loseClientAtNextMove makes a guest's clients leave at the moment at which it next runs on a host. The returned
// function brings them back.
func (k *guestCheck) loseClientAtNextMove(id haven.VMID) (restore func()) {
	before := k.World.Guests()[id]
	alone := before
	alone.Clients = nil
	var once sync.Once
	leave := func() {
		k.change(id, func(r *guestRecord) {
			r.lostClient = true
			r.allow(gueststatus.CutOff, gueststatus.SendsNone)
		})
		k.World.SetGuest(id, alone)
		k.note("a guest lost its only client at the moment of a move")
	}
	off := k.On(func(e sim.Event) {
		if e.What == sim.What(world.VMRuns) && e.VM == id {
			once.Do(func() { k.After(0, leave) })
		}
	})
	return func() {
		off()
		k.Sleep(time.Millisecond) // It may be leaving just now.
		k.World.SetGuest(id, before)
		k.change(id, func(r *guestRecord) { r.lostClient = false })
	}
}

// ping pings a guest for a while with both versions of IP, and reports whether it always answered.
func (k *guestCheck) ping(id haven.VMID) bool {
	answered, supervised := true, true
	for range 2 * gueststatus.SampleInterval / time.Second {
		answered = answered && k.World.Ping(id, gueststatus.IPv4) && k.World.Ping(id, gueststatus.IPv6)
		k.Sleep(time.Second)
		k.change(id, func(r *guestRecord) { supervised = supervised && r.executes && r.now.supervised })
	}
	k.change(id, func(r *guestRecord) { r.pinged = answered && supervised })
	return answered
}

// checkNoHostIsBlamed checks that no host is the last choice for a network, unless a guest was really cut off.
func (k *guestCheck) checkNoHostIsBlamed() {
	blamed := blamedHosts(k.Cluster)
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(blamed) > 0 && !k.anyCutOff {
		k.Broken("%v stay the last choice for the guests' network after a wrong guess", blamed)
	}
}

// blamedHosts returns the hosts that are the last choice for a network.
func blamedHosts(c *sim.Cluster) (hosts []haven.HostID) {
	c.Ledger(func(s *ledger.State) {
		for _, id := range s.HostIDs() {
			if len(s.Hosts[id].CutOffMarks) > 0 {
				hosts = append(hosts, id)
			}
		}
	})
	return hosts
}
