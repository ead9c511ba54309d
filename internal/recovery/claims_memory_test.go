package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func (w *writerWorld) saveWeb() {
	w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "saved")
	w.run(time.Second)
}

// startWebByHand makes a claim on a host, whose next inventory shows web in the given state.
func (w *writerWorld) startWebByHand(host haven.HostID, state haven.VMState, reason string) {
	claim := w.claimOf("web", host, diskOnNFS)
	claim.At = w.now
	w.mustApply(w.t, ledger.ClaimStart{Claim: claim})
	w.hosts[host].vms[w.web.ID] = w.hosts["a"].vms[w.web.ID]
	w.set(w.hosts[host], w.web.ID, state, reason)
	w.run(5 * time.Second)
}

// P10: web was saved on a, and that file is restored there after something else has happened.
func TestOnlyTheLatestSavedMemoryIsResumed(t *testing.T) {
	const allowed, older, notSaved = "<nil>", "was started again at", "did not end with a save"
	const copied = "may be a copy of older memory"
	boot := func(w *writerWorld) { w.startWebByHand("a", haven.VMRunning, "booted") }
	for name, tt := range map[string]struct {
		then func(*writerWorld)
		// The results for the file itself, and for a copy that was made of it an hour later.
		file, laterCopy string
	}{
		"nothing":                  {func(*writerWorld) {}, allowed, copied},
		"a failed start":           {func(w *writerWorld) { w.startWebByHand("a", haven.VMShutOff, "failed") }, allowed, copied},
		"a run":                    {func(w *writerWorld) { boot(w); w.stopWeb() }, older, notSaved},
		"a second save":            {func(w *writerWorld) { boot(w); w.saveWeb() }, older, copied},
		"an unreported run":        {func(w *writerWorld) { w.startWebByHand("a", haven.VMShutOff, "destroyed") }, older, notSaved},
		"an unreported run on c":   {func(w *writerWorld) { w.startWebByHand("c", haven.VMShutOff, "destroyed") }, older, notSaved},
		"a start on c, still open": {func(w *writerWorld) { w.beginStart("c") }, "starting on c", "starting on c"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			w.mustApply(t, ledger.RaiseLevel{Level: ledger.Newest, At: w.now})
			w.startWebByHand("a", haven.VMRunning, "booted")
			savedAt := w.now
			w.saveWeb()
			tt.then(w)
			for at, want := range map[time.Time]string{savedAt: tt.file, savedAt.Add(time.Hour): tt.laterCopy} {
				err := CheckSavedMemory(w.state, w.input(), w.cfg, SavedMemory{VM: w.web.ID, Host: "a", SavedAt: at})
				if !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("saved at %s: got %v, want %s", at, err, want)
				}
			}
		})
	}
}

// P10: only the time of the last save shows that a file has the current memory.
func TestMemoryWithoutTheTimeOfItsSaveIsRefused(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.mustApply(t, ledger.RaiseLevel{Level: ledger.Newest, At: w.now})
	w.startWebByHand("a", haven.VMRunning, "booted")
	duringRun := w.now
	w.run(saveTolerance + time.Minute)
	w.saveWeb()
	for name, tt := range map[string]struct {
		memory SavedMemory
		want   string
	}{
		"the last save":           {SavedMemory{SavedAt: w.now}, "<nil>"},
		"a clock that is ahead":   {SavedMemory{SavedAt: w.now.Add(time.Minute)}, "<nil>"},
		"copied during the run":   {SavedMemory{SavedAt: duringRun}, "may be a copy"},
		"unreadable":              {SavedMemory{}, "could not read"},
		"unreadable managed save": {SavedMemory{Managed: true}, "could not read"},
	} {
		tt.memory.VM, tt.memory.Host = w.web.ID, "a"
		if err := CheckSavedMemory(w.state, w.input(), w.cfg, tt.memory); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: got %v, want %s", name, err, tt.want)
		}
	}
}
