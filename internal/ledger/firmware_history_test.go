package ledger

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// firmwareLife plays the life of vm1, which begins on host a with the state "good".
type firmwareLife struct {
	t *testing.T
	s *State
	*VM
}

func newFirmwareLife(t *testing.T, level int) firmwareLife {
	s := build(t, with(withFirmware(), save("a", "", "good"))...)
	s.Level = level
	for _, h := range s.Hosts {
		h.Level = level
	}
	return firmwareLife{t, s, s.VMs[vm1]}
}

func (l firmwareLife) do(c Command) { l.t.Helper(); mustApply(l.t, l.s, logged(l.t, c)) }

func (l firmwareLife) refuses(c Command) {
	l.t.Helper()
	before := text(l.t, l.s)
	if err := l.s.Apply(c, pos); !errors.Is(err, ErrRejected) || text(l.t, l.s) != before {
		l.t.Errorf("%+v was not cleanly rejected: %v", c, err)
	}
}

func (l firmwareLife) saves(state string) { l.do(save(l.LastHost, l.Firmware.Digest, state)) }

func (l firmwareLife) becomes(d Desired) {
	l.do(ObserveVM{VM: vm1, Epoch: l.Epoch, Host: l.Owner, Boot: l.OwnerBoot, Desired: d})
}

// moves takes the VM from a to b, or back.
func (l firmwareLife) moves(live bool) {
	to := map[haven.HostID]haven.HostID{"a": "b", "b": "a"}[l.Owner]
	l.do(MoveVM{VM: vm1, Epoch: l.Epoch, Host: to, Boot: l.s.Hosts[to].Boot, Absent: []Absence{not(l.Owner, l.OwnerBoot), not("c", "c1")}, Live: live})
}

func (l firmwareLife) kept(state string) EarlierFirmware {
	l.t.Helper()
	i := slices.IndexFunc(l.FirmwareHistory.States, func(e EarlierFirmware) bool { return string(e.Copy.Data) == "sealed "+state })
	if i < 0 {
		l.t.Fatalf("the state %q is lost", state)
	}
	return l.FirmwareHistory.States[i]
}

func (l firmwareLife) restore(state string) RestoreFirmware {
	return RestoreFirmware{VM: vm1, N: l.kept(state).N, Digest: state}
}

// blanked is a life in which the VM was started by hand on b, and stopped again.
func blanked(t *testing.T) firmwareLife {
	l := newFirmwareLife(t, firmwareHistoryLevel)
	l.moves(false)
	l.saves("blank")
	l.becomes(DesiredStopped)
	return l
}

func TestReplacedFirmwareSurvives(t *testing.T) {
	for name, replace := range map[string]func(l firmwareLife){
		"manual-start": func(l firmwareLife) { l.becomes(DesiredStopped); l.moves(false) },
		"manual-start, then unreadable and migrated": func(l firmwareLife) { l.moves(false); l.moves(true); l.do(outdate("good")) },
		"new-tpm": func(l firmwareLife) { c := save("a", "good", "new"); c.NewTPM = true; l.do(c) },
		"removed": func(l firmwareLife) {
			for _, has := range []bool{false, true} {
				p := protect(vm1, "a", "a1")
				p.Facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: has}
				l.do(p)
			}
		},
		"loss-accepted": func(l firmwareLife) {
			l.do(outdate("good"))
			for _, c := range firmwareFailover()[len(withFirmware())+2:] {
				l.do(c)
			}
			l.do(RegisterHost{Host: "a", Role: haven.RoleHypervisor, Boot: "a2", State: "new", Incarnation: 1, Level: Newest})
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newFirmwareLife(t, firmwareHistoryLevel)
			replace(l)
			for i := range 40 {
				l.saves(fmt.Sprint("blank", i))
				l.saves(fmt.Sprint("used", i))
				l.becomes(DesiredStopped)
				l.becomes(DesiredRunning)
				l.moves(i%2 == 0)
			}
			if e := l.kept("good"); !strings.HasPrefix(name, string(e.Cause)) || e.Unresolved == (e.Cause == FirmwareLossAccepted) {
				t.Errorf("kept as %+v", e)
			}
			l.kept("blank39")
			if n := len(l.FirmwareHistory.States); n > maxPinnedFirmware+maxStoppedFirmware+1 {
				t.Errorf("%d states are kept", n)
			}
		})
	}
}

func TestFirstUnresolvedFirmwareOutlastsAFullHistory(t *testing.T) {
	var h FirmwareHistory
	for i := range 40 {
		h = h.withCopy(FirmwareCopy{Data: []byte{byte(i)}}, []FirmwareCause{FirmwareRestored, FirmwareManualStart}[i/20], "a")
	}
	var got []int
	for _, e := range h.States {
		got = append(got, e.N)
	}
	if want := []int{1, 2, 3, 4, 21, 38, 39, 40}; !slices.Equal(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
}

func TestLevel3KeepsNoFirmwareHistory(t *testing.T) {
	l := newFirmwareLife(t, firmwareLevel)
	l.becomes(DesiredStopped)
	l.moves(false)
	if l.saves("blank"); strings.Contains(text(t, l.s), "firmware_history") {
		t.Errorf("older agents cannot read %+v", l.FirmwareHistory)
	}
}

func TestRestoreFirmwareAndUndo(t *testing.T) {
	l := blanked(t)
	l.refuses(RestoreFirmware{VM: vm1, N: 99, Digest: "d"})
	for _, state := range []string{"good", "blank", "good"} {
		c := l.restore(state)
		l.do(c)
		l.refuses(ReportFirmwareRestore{VM: vm1, Host: "a", N: c.N})
		l.refuses(ReportFirmwareRestore{VM: vm1, Host: "b", N: c.N + 1})
		l.do(ReportFirmwareRestore{VM: vm1, Host: "b", N: c.N, Problem: "disk full"})
		l.refuses(save("b", state, "the host's old files"))
		l.do(ReportFirmwareRestore{VM: vm1, Host: "b", N: c.N})
		if string(l.Firmware.Data) != "sealed "+state || l.RestoresFirmware() || l.LacksFirmware() {
			t.Fatalf("after the restore of %q the copy is %+v", state, l.Firmware)
		}
	}
	l.becomes(DesiredRunning)
	l.saves("next")
	l.refuses(l.restore("blank"))
	l.do(DiscardFirmware{VM: vm1, N: l.kept("blank").N})
	if l.kept("good").Unresolved || len(l.FirmwareHistory.States) != 1 {
		t.Errorf("history %+v", l.FirmwareHistory)
	}
}

func TestStartBeforeRestoredFirmwareIsWritten(t *testing.T) {
	l := blanked(t)
	l.do(l.restore("good"))
	l.becomes(DesiredRunning)
	if l.saves("blank2"); !l.kept("good").Unresolved {
		t.Error("nothing says that the VM runs without the restored state")
	}
}

func TestFullLedgerDropsOnlyRoutineFirmware(t *testing.T) {
	l := blanked(t)
	l.s.VMs["other"] = &VM{Firmware: FirmwareCopy{Data: make([]byte, MaxFirmwareTotal-len("sealed good"+"sealed next"))}}
	if l.saves("next"); !l.Firmware.Current() || len(l.FirmwareHistory.States) != 1 {
		t.Errorf("copy %+v, history %+v", l.Firmware, l.FirmwareHistory)
	}
	if l.saves("longer"); l.Firmware.Current() {
		t.Error("the limit is exceeded")
	}
	l.kept("good")
}

func TestResealFirmwareFindsEveryCopy(t *testing.T) {
	l := blanked(t)
	for _, state := range []string{"good", "blank"} {
		l.do(ResealFirmware{VM: vm1, Checksum: l.kept(state).Copy.Checksum(), Copy: save("", "", state+" again").Copy})
	}
	if !l.kept("good again").Unresolved || l.kept("blank again").N != 2 || l.Firmware.Digest != "blank again" {
		t.Errorf("copy %+v, history %+v", l.Firmware, l.FirmwareHistory)
	}
}

func TestFirmwareHistoryThroughBackup(t *testing.T) {
	backup := blanked(t)
	backup.saves("backed up")
	backup.saves("later")
	backup.do(backup.restore("backed up"))
	snapshot, err := writeSnapshot(backup.s, pos)
	if err != nil {
		t.Fatal(err)
	}
	for current, present := range map[string]*State{"backed up": nil, "blank": blanked(t).s} {
		_, s, err := Renew(snapshot, Renewal{By: "op", At: stamp, CurrentLedger: present})
		if err != nil {
			t.Fatal(err)
		}
		l := firmwareLife{t, s, s.VMs[vm1]}
		l.kept("good")
		if l.kept("backed up"); l.Firmware.Digest != current || l.RestoresFirmware() {
			t.Errorf("copy %q, want %q; restore %+v", l.Firmware.Digest, current, l.FirmwareHistory.Restore)
		}
	}
}

// firmwareRestoreHistory continues scriptedHistory with a second VM on host a.
func firmwareRestoreHistory() []Command {
	p := protect(vm2, "a", "a2")
	p.Facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: true}
	first, second := save("a", "", "d1"), save("a", "d1", "d2")
	first.VM, second.VM, second.NewTPM = vm2, vm2, true
	return []Command{
		RegisterHost{Host: "a", Role: haven.RoleHypervisor, Boot: "a2", State: "new", Incarnation: 9, Level: Newest},
		RegisterHost{Host: "b", Role: haven.RoleHypervisor, Boot: "b1", State: "sb", Incarnation: 9, Level: Newest},
		RaiseLevel{Level: firmwareHistoryLevel, At: stamp},
		p, first, second,
		ObserveVM{VM: vm2, Epoch: 1, Host: "a", Boot: "a2", Desired: DesiredStopped},
		ResealFirmware{VM: vm2, Checksum: first.Copy.Checksum(), Copy: save("a", "", "d3").Copy},
		RestoreFirmware{VM: vm2, N: 1, Digest: "d3"},
		ReportFirmwareRestore{VM: vm2, Host: "a", N: 1},
		DiscardFirmware{VM: vm2, N: 2},
		SaveHistory{VM: vm2, Host: "a", Copy: HistoryCopy{Revision: 1, Data: []byte("sealed"), Holder: "a", Boot: "a2", NeedsFullBackup: true}, At: stamp},
	}
}
