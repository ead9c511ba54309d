//go:build lab

package scenarios

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// limitFileSize sets the file size limit of a guest's QEMU. Writes past it fail while the storage
// still works for the host, as they do after lost NFS locks.
func (s *site) limitFileSize(g *lab.Guest, limit string) {
	s.t.Helper()
	pids := processes(g)
	if len(pids) != 1 {
		s.t.Fatalf("%s has the processes %v", g.Name, pids)
	}
	var owner syscall.Stat_t
	s.ok(syscall.Stat(fmt.Sprint("/proc/", pids[0]), &owner))
	cmd := exec.CommandContext(s.t.Context(), "prlimit", fmt.Sprint("--pid=", pids[0]), "--fsize="+limit+":")
	// The process's own user needs no capability for this.
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("prlimit: %v: %s", err, out)
	}
}

func (s *site) wantVMsWithDiskErrors(count int) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "https://"+s.master().Name+"/metrics", nil)
	s.ok(err)
	resp, err := newGauge(s).web.Do(req)
	s.ok(err)
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	s.ok(err)
	if want := fmt.Sprintf("\nhaven_vms_with_disk_errors %d\n", count); !strings.Contains(string(metrics), want) {
		s.t.Errorf("the metrics lack %q", want)
	}
}

// The guests have libvirt's default error policy, so they keep running. One is reset after the
// repair, and the other just writes again.
func TestVMWithFailingDiskRequestsIsNotHealthy(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	home := s.slave()
	db := s.guest(home, lab.GuestConfig{Name: "db", Slow: true, Metadata: policy(`io-error="restart"`)})
	web := s.guest(home, lab.GuestConfig{Name: "web", Slow: true})
	s.protected(home, db, web)
	healthy := func(st client.Status) bool { return st.Healthy }
	failing := func(v client.VM) bool { return v.StorageProblem != "" }
	ask(s, time.Minute, "/v1/status", "a healthy cluster", healthy)

	begun := time.Now()
	s.limitFileSize(db, "512")
	s.limitFileSize(web, "512")
	s.vm(time.Minute, db, "failing", failing)
	s.vm(time.Minute, web, "failing", failing)
	t.Logf("reported after %s", time.Since(begun))
	if out, code := s.haven(home, "status", "--check"); code != 5 || !strings.Contains(out, "db cannot use its disks") {
		t.Errorf("the check exits with %d, and must name db", code)
	}
	s.says(home, "requests to disk vda ("+db.DiskPath()+") keep failing", "vms")
	s.alarmed(10*time.Second, "vm-disk-errors", home, "start it again")
	s.wantVMsWithDiskErrors(2)
	if out := s.virsh(home, "domblkerror", db.Name); !strings.Contains(out, "No errors") {
		t.Errorf("libvirt itself remembers the errors: %s", out)
	}

	s.limitFileSize(db, "unlimited")
	s.limitFileSize(web, "unlimited")
	s.virsh(home, "reset", web.Name)
	s.vm(20*time.Second, web, "healthy after its reset", func(v client.VM) bool { return !failing(v) })
	s.wantVMsWithDiskErrors(1)
	ask(s, time.Minute, "/v1/status", "a healthy cluster", healthy)
	s.wantVMsWithDiskErrors(0)
	if out := s.virsh(home, "dominfo", db.Name); strings.Contains(out, "monitor") {
		t.Errorf("the VM is tainted: %s", out)
	}
	s.once(1, db)
	s.noPowerCommands()
}
