package agent

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/diagnose"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/doctor"
	"github.com/haven-ha/haven/internal/peer"
)

// TestLockChildProcess is the child of testProber, and no test of its own.
func TestLockChildProcess(t *testing.T) {
	if flag.Arg(0) != "lock-child" {
		t.Skip("runs only as a child process")
	}
	if err := diagnose.LockChildMain(os.Stdin, os.Stdout); err != nil {
		t.Fatal(err)
	}
}

func testProber() *diagnose.LockProber {
	return diagnose.NewLockProber("/proc/self/exe", "-test.run=^TestLockChildProcess$", "lock-child")
}

func TestLockProbe(t *testing.T) {
	p, dir := testProber(), t.TempDir()
	left, others := filepath.Join(dir, diagnose.LockProbePrefix+"h1@OLD"), filepath.Join(dir, diagnose.LockProbePrefix+"h10@OLD")
	if err := errors.Join(os.WriteFile(left, nil, 0o600), os.WriteFile(others, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	try := func(file string, slot int, want doctor.LockOutcome) {
		t.Helper()
		var got peer.LockAnswer
		if err := p.Run(t.Context(), "try", diagnose.LockJob{Try: file, Slot: slot}, func(a peer.LockAnswer) { got = a }); err != nil || got.Outcome != want {
			t.Errorf("%s: %+v, %v; want %s", file, got, err, want)
		}
	}
	var file string
	err := p.Run(t.Context(), "hold", diagnose.LockJob{Hold: []string{dir + "/missing", dir}, Owner: "h1"}, func(a peer.LockAnswer) {
		file = a.File
		try(file, 0, doctor.LockSeen)
		try(file, diagnose.LockTestPeers-1, doctor.LockSeen)
	})
	if err != nil {
		t.Fatal(err)
	}
	try(file, 0, doctor.LockNotShared)
	try(others, 0, doctor.LockIgnored)
	if files, _ := filepath.Glob(dir + "/*"); !slices.Equal(files, []string{others}) {
		t.Errorf("files afterwards: %v, want only the other host's", files)
	}
	var refused peer.LockAnswer
	err = p.Run(t.Context(), "hold", diagnose.LockJob{Hold: []string{dir + "/missing"}, Owner: "h1"}, func(a peer.LockAnswer) { refused = a })
	if err != nil || refused.Outcome != doctor.LockUntested || !strings.Contains(refused.Detail, "/missing") {
		t.Errorf("without a writable directory: %+v, %v", refused, err)
	}
}

func TestLockOutcome(t *testing.T) {
	if got := diagnose.LockOutcome(false, unix.EAGAIN); got.Outcome != doctor.LockHidden {
		t.Errorf("refused but not reported: %+v", got)
	}
	if got := diagnose.LockOutcome(false, unix.ENOLCK); got.Outcome != doctor.LockBroken {
		t.Errorf("no lock service: %+v", got)
	}
}

// A child that hangs costs one process, however often it is asked.
func TestLockProberWithHungChild(t *testing.T) {
	dir := t.TempDir()
	fifo, starts := filepath.Join(dir, "fifo"), filepath.Join(dir, "starts")
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	p := diagnose.NewLockProber("/bin/sh", "-c", `echo >>"$1"; read -r line <"$0"`, fifo, starts)
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := p.Run(ctx, "hold", diagnose.LockJob{}, func(peer.LockAnswer) { t.Error("a hung child answered") })
		cancel()
		if !errors.Is(err, diagnose.ErrStorageHangs) {
			t.Errorf("got %v", err)
		}
	}
	if err := os.WriteFile(fifo, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.Turn("hold") <- struct{}{} // The child has exited.
	if lines, err := os.ReadFile(starts); err != nil || len(lines) != 1 {
		t.Errorf("%d children were started: %v", len(lines), err)
	}
}

func TestLockPlaces(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("proc/self/mountinfo", "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:40 / "+root+"/v4 rw - nfs4 f:/a rw,vers=4.2\n31 22 0:41 / /v3 rw - nfs f:/b rw,vers=3\n")
	write("proc/self/mountstats", "device f:/a mounted on "+root+"/v4 with fstype nfs4\n\tnfsv4:\tbm0=0x1,lease_time=30,lease_expired=0\n")
	write("etc/libvirt/qemu-lockd.conf", `lvm_lockspace_dir = "/v3/lockd"`)
	write("v4/a.img", "")
	write("local.img", "")
	if err := os.Symlink("v4", filepath.Join(root, "images")); err != nil {
		t.Fatal(err)
	}
	m := diagnose.NewMachine(root)
	m.Locks = testProber()
	cfg := &config.Config{LockRelease: []config.LockRelease{{Name: "filer", Paths: []string{"/v3/fast"}}}}
	for _, tt := range []struct{ manager, disk, want string }{
		{"", root + "/v4/a.img", "lease 30000;"},
		{"", root + "/images/a.img", "lease 30000;"},
		{"", root + "/local.img", ""},
		{"", root + "/missing.img", "unknown 0;"},
		{"", "/v3/a.img", "never 0;"},
		{"", "/v3/fast/a.img", "release 3000;"},
		{"", "/dev/vg/a", ""},
		{"lockd", "/dev/vg/a", "never 0;"},
		{"sanlock", "/v3/fast/a.img", "lease 140000;release 3000;"},
	} {
		write("etc/libvirt/qemu.conf", fmt.Sprintf("lock_manager = %q\n", tt.manager))
		got := ""
		for _, p := range m.LockPlaces(t.Context(), cfg, []diagnose.LockingVM{{Id: "a", Paths: []string{tt.disk}}}) {
			w := p.Wait("h1")
			got += fmt.Sprintf("%s %d;", w.End, w.Wait)
		}
		if got != tt.want {
			t.Errorf("%s with lock manager %q: %q, want %q", tt.disk, tt.manager, got, tt.want)
		}
	}
}

func TestPlanIncludesLockWaits(t *testing.T) {
	var p client.FailurePlan
	for _, id := range []haven.VMID{"free", "v4", "v3", "ceph"} {
		runs := client.Millis(5000)
		p.VMs = append(p.VMs, client.PlannedVM{VM: id, From: "h1", To: "h2", Runs: &runs})
	}
	master.AddLockWaits(&p, []client.LockWait{
		{Place: "/v3", End: client.LockEndNever, VMs: []haven.VMID{"v3"}},
		{Place: "/v4", End: client.LockEndLease, Wait: 90000, VMs: []haven.VMID{"v4", "v3"}},
		{Place: "/fast", End: client.LockEndRelease, Wait: 3000, VMs: []haven.VMID{"v4"}},
		{Place: "/ceph", End: client.LockEndLease, Wait: 300000, VMs: []haven.VMID{"ceph"}},
	})
	// The first retry after 300 s comes at 180 + 15 + 60 + 120 s.
	if *p.VMs[0].Runs != 5000 || *p.VMs[1].Runs != 95000 || *p.VMs[3].Runs != 380000 || p.All != 380000 {
		t.Errorf("times %d, %d and %d ms, all after %d ms", *p.VMs[0].Runs, *p.VMs[1].Runs, *p.VMs[3].Runs, p.All)
	}
	if vm := p.VMs[2]; vm.To != "" || vm.Runs != nil || vm.Hold != haven.HoldLocked || p.Left != 1 || p.Locked != 1 {
		t.Errorf("on NFSv3: %+v; %d left, %d locked", vm, p.Left, p.Locked)
	}
}

// A peer cannot have anything tried but its own probe files.
func TestTryLockRefusesOtherFiles(t *testing.T) {
	for _, file := range []string{"/srv/vm1.img", "/srv/" + diagnose.LockProbePrefix + "h3@A", "/srv/../etc/" + diagnose.LockProbePrefix + "h2@A", ""} {
		if _, err := unopened(Deps{}, nil, nil).diagnose.ServeTryLock(t.Context(), "h2", peer.LockRequest{Mount: "/srv", File: file}); err == nil {
			t.Errorf("%q was accepted", file)
		}
	}
}
