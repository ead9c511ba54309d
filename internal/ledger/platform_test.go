package ledger

import (
	"errors"
	"testing"

	"github.com/haven-ha/haven"
)

func platformCall(purpose Purpose, boot haven.BootID, n, after uint64, step string) BeginPlatformCall {
	call := PlatformCall{N: n, Step: step, Term: haven.Term{Generation: 1, Term: pos.Term}, At: stamp, MarksHostDown: true}
	return BeginPlatformCall{Host: "a", Boot: boot, Purpose: purpose, Guest: "g1", After: after, Call: call}
}

func deadAtLevel3() []Command {
	return with(withFirmware(), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"))
}

// takeoverOf is a whole takeover of host a, which is proved dead in incident i1.
func takeoverOf(back Command) []Command {
	list := ListGuests{ID: "i1", Manager: haven.ManagerNova, Name: "c1", Guests: []ManagedGuest{{ID: "g1", Name: "web"}}}
	down := list
	down.Down = true
	return []Command{
		list, platformCall(PurposeDown, "a1", 1, 0, "force-down"), down, // 3
		platformCall(PurposeRecover, "a1", 2, 0, "evacuate"), EndPlatformCall{Host: "a", N: 2, State: CallAccepted, Job: "j"}, // 5
		SettleGuest{Host: "a", ID: "i1", Guest: "g1", Result: GuestRecovered, To: "c2"}, EndTakeover{ID: "i1", Outcome: "done"}, // 7
		back, platformCall(PurposeUp, "a2", 3, 0, "force-up"), ClearMark{Host: "a", After: 3},
	}
}

func TestPlatformGuards(t *testing.T) {
	back := RegisterHost{Host: "a", Boot: "a2", State: "new", Incarnation: 1, Level: Newest}
	all := takeoverOf(back)
	after := func(n int, more ...Command) []Command { return with(with(deadAtLevel3(), all[:n]...), more...) }
	again, disarm := platformCall(PurposeRecover, "a1", 3, 2, "evacuate"), SetArmed{By: "op", Now: true, At: stamp}
	rebooted := proved("i1", "a", "a1")
	rebooted.Proof.Kind = haven.ProofReboot
	oldTerm := platformCall(PurposeDown, "a1", 1, 0, "force-down")
	oldTerm.Call.Term.Term--
	for _, tc := range []struct {
		name   string
		before []Command
		do     Command
		taken  bool
	}{
		{"listing without a proof", with(withFirmware(), opened("i1", "a", "a1")), all[0], false},
		{"marking down after a reboot", with(withFirmware(), opened("i1", "a", "a1"), back, all[0]), platformCall(PurposeDown, "a2", 1, 0, "force-down"), false},
		{"marking down after an unregistered reboot", with(withFirmware(), opened("i1", "a", "a1"), rebooted, all[0]), all[1], false},
		{"marking down while disarmed", after(1, disarm), all[1], false},
		{"a call of an old term", after(1), oldTerm, false},
		{"recovery before the host is down", after(2), all[3], false},
		{"recovery after the host's return", after(3, back), platformCall(PurposeRecover, "a2", 2, 0, "evacuate"), false},
		{"a second call while the first is open", after(4), again, false},
		{"a second call after an accepted one", after(5), again, false},
		{"the next step after an accepted one", after(5), platformCall(PurposeRecover, "a1", 3, 2, "start"), true},
		{"a second call after a lost one", after(4, EndPlatformCall{Host: "a", N: 2, State: CallDropped}), again, true},
		{"a second call after a failed one", after(5, EndPlatformCall{Host: "a", N: 2, State: CallFailed}), again, true},
		{"an accepted call that is dropped", after(5), EndPlatformCall{Host: "a", N: 2, State: CallDropped}, false},
		{"a result while a call is open", after(4), all[5], false},
		{"the end before all results", after(5), all[6], false},
		{"clearing the mark of a dead host", after(7), platformCall(PurposeUp, "a1", 3, 0, "force-up"), false},
		{"clearing another's mark", after(2, EndPlatformCall{Host: "a", N: 1, State: CallRefused}, back), all[8], false},
		{"clearing the mark while disarmed", after(8, disarm), all[8], false},
		{"clearing the mark", after(9), all[9], true},
		{"a restart on a dead host", deadAtLevel3(), platformCall(PurposeRestart, "a1", 1, 0, "restart"), false},
		{"a restart", withFirmware(), platformCall(PurposeRestart, "a1", 1, 0, "restart"), true},
	} {
		s := build(t, tc.before...)
		before := text(t, s)
		if err := s.Apply(tc.do, pos); (err == nil) != tc.taken || err != nil && (!errors.Is(err, ErrRejected) || text(t, s) != before) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

func TestPlatformCommandsTwice(t *testing.T) {
	s := build(t, deadAtLevel3()...)
	for _, c := range takeoverOf(RegisterHost{Host: "a", Boot: "a2", State: "new", Incarnation: 1, Level: Newest}) {
		err := s.Apply(c, pos)
		once := text(t, s)
		if err = errors.Join(err, s.Apply(c, pos)); err != nil || text(t, s) != once {
			t.Errorf("%s is refused, or changes the state again: %v", Kind(c), err)
		}
	}
}

func TestRestoreGivesUpWaitingGuests(t *testing.T) {
	all := takeoverOf(nil)
	for n, want := range map[int]GuestResult{3: GuestAbandoned, 4: GuestPending, 6: GuestRecovered} {
		s := build(t, with(with(deadAtLevel3(), all[:n]...), Found{Cluster: "c", Generation: 2})...)
		if got := s.Hosts["a"].Takeover().Guest("g1").Result; got != want || s.AllowsTakeover("i1") {
			t.Errorf("after %d commands: %q, want %q and no further call", n, got, want)
		}
	}
}
