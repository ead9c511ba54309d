package diskhealth

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// fakeVM is a Source with one VM, whose disk vda is the only one that is used.
type fakeVM struct {
	run       int
	alias     string // that errors name
	errors    int
	reset     []haven.VMID
	requests  haven.DiskRequests
	listErr   error
	countErr  error
	callCount int
}

func newFakeVM() *fakeVM {
	return &fakeVM{run: 1, alias: "virtio-disk0", requests: haven.DiskRequests{Reads: 9, Writes: 9}}
}

func (f *fakeVM) TakeDiskErrors() (errs []haven.DiskErrors, reset []haven.VMID) {
	if f.errors > 0 {
		errs = []haven.DiskErrors{{VM: "db", Run: f.run, Alias: f.alias, Count: f.errors}}
	}
	reset, f.reset, f.errors = f.reset, nil, 0
	return errs, reset
}

func (f *fakeVM) AttachedDisks(context.Context, haven.VMID) (haven.AttachedDisks, error) {
	f.callCount++
	return haven.AttachedDisks{Run: f.run, ByAlias: map[string]haven.AttachedDisk{"virtio-disk0": {Target: "vda"}}}, f.listErr
}

func (f *fakeVM) DiskRequests(context.Context, haven.VMID, string) (haven.DiskRequests, error) {
	f.callCount++
	return f.requests, f.countErr
}

// play runs one check for each letter of the script. It returns a letter for each result: F if the disk
// is failing, I if it is failing and idle, and a dash otherwise.
func play(t *testing.T, vm *fakeVM, file File, script string) string {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	m := Open(vm, file, "boot-1", log)
	events := map[rune]func(){
		'.': func() {},
		'e': func() { vm.errors = 1 },
		'E': func() { vm.errors = 1_000_000 },
		'w': func() { vm.requests.Writes++ },
		'r': func() { vm.requests.Reads++ },
		'S': func() { vm.run++ },
		's': func() { vm.run, vm.errors = vm.run+1, 1 },
		'R': func() { vm.reset = []haven.VMID{"db"} },
		'?': func() { vm.listErr = haven.ErrUnavailable },
		'q': func() { vm.countErr, vm.errors = haven.ErrUnavailable, 1 },
		'A': func() { m = Open(vm, file, "boot-1", log) },
		'B': func() { m = Open(vm, file, "boot-2", log) },
	}
	var got strings.Builder
	for _, letter := range script {
		vm.listErr, vm.countErr = nil, nil
		events[letter]()
		m.check(t.Context())
		switch faults := m.Faults(); {
		case len(faults) == 0:
			got.WriteByte('-')
		case faults[0].Idle:
			got.WriteByte('I')
		default:
			got.WriteByte('F')
		}
	}
	return got.String()
}

func TestDiskFailsAfterRepeatedErrorsUntilItWorksAgain(t *testing.T) {
	for _, tt := range []struct {
		name, script, want string
		change             func(*fakeVM)
	}{
		{name: "one error", script: "e..............", want: "---------------"},
		{name: "single errors with writes between them", script: "ewwwwwwewwwwwwew", want: "----------------"},
		{name: "a burst that the guest survives", script: "EEw............", want: "---------------"},
		{name: "errors, then a repair", script: "eeeewwwwwww", want: "--FFFFFFF--"},
		{name: "errors between cached writes", script: "ewewewew", want: "----FFFF"},
		{name: "rare errors and no success", script: "e.......e.......e", want: "----------------F"},
		{name: "the guest goes read-only", script: "Errrrrrrrrrrrrw", want: "------------II-"},
		{name: "an idle guest tries again", script: "E............e", want: "------------IF"},
		{name: "the VM is restarted", script: "eeeS.", want: "--F--"},
		{name: "the restarted VM has one error", script: "eees.", want: "--F--"},
		{name: "the guest reboots", script: "eeeR.", want: "--F--"},
		{name: "libvirt is down during a fault", script: "eeew???????w", want: "--FFFFFFFFFF"},
		{name: "libvirt is down after a burst", script: "E?????????????w", want: "---------------"},
		{name: "QEMU does not answer", script: "qqq", want: "--F"},
		{name: "the agent restarts during a fault", script: "E............A.wwww", want: "------------IIIIII-"},
		{name: "the agent restarts after a burst", script: "EA...........", want: "------------I"},
		{name: "the host reboots", script: "eeeB", want: "--F-"},
		{name: "a disk that is only read", script: "eeerrrrrr", want: "--FFFFFF-", change: func(f *fakeVM) { f.requests.Writes = 0 }},
		{name: "a CD-ROM or a detached disk", script: "EEEE", want: "----", change: func(f *fakeVM) { f.alias = "sata0-0-0" }},
		{name: "libvirt names no disk", script: "eeewwwwww", want: "--FFFFFF-", change: func(f *fakeVM) { f.alias = "" }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			vm := newFakeVM()
			if tt.change != nil {
				tt.change(vm)
			}
			if got := play(t, vm, In(t.TempDir()), tt.script); got != tt.want {
				t.Errorf("\nevents %s\ngot    %s\nwant   %s", tt.script, got, tt.want)
			}
		})
	}
}

func TestLibvirtIsCalledOnlyWhileADiskIsWatched(t *testing.T) {
	for script, checks := range map[string]int{
		"wwww":         0,
		"EEEE":         4,
		"ewwwwwwwwwww": 1 + recoveryChecks,
		"e" + strings.Repeat(".", 2*forgetChecks): 1 + forgetChecks,
	} {
		vm := newFakeVM()
		play(t, vm, In(t.TempDir()), script)
		if vm.callCount != 2*checks {
			t.Errorf("%.12s: %d calls, want %d", script, vm.callCount, 2*checks)
		}
	}
}

func TestUnusableFileDoesNotHideNewErrors(t *testing.T) {
	damaged := In(t.TempDir())
	if err := os.WriteFile(string(damaged), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []File{damaged, In(string(damaged))} {
		if got := play(t, newFakeVM(), file, "eee"); got != "--F" {
			t.Errorf("%s: got %s", file, got)
		}
	}
}
