//go:build lab

package lab_test

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

func TestQEMURunsAsOnAStockHost(t *testing.T) {
	l := newLab(t, lab.Config{Hosts: 2})
	h, other := l.Host(1), l.Host(2)
	g := running(t, l, h, "vm1")
	expect := func(command, want string) {
		t.Helper()
		out := must.Value(h.Exec(t.Context(), "sh", "-c", "qemu=$(cat /run/libvirt/qemu/vm1.pid); "+command))(t)
		if got := strings.TrimSpace(out); got != want {
			t.Errorf("%s = %q, want %q", command, got, want)
		}
	}
	expect("ps -o user:20= $qemu", "libvirt-qemu")
	expect("ls /dev | grep -cx kvm || true", "0")
	expect("grep Seccomp: /proc/$qemu/status", "Seccomp:\t2")
	expect("readlink /proc/1/ns/mnt /proc/$qemu/ns/mnt | uniq | wc -l", "2")
	expect("stat -c '%U %a' "+g.DiskPath(), "libvirt-qemu 600")

	// As on NFS, libvirt cannot count the users of the image.
	must.NoError(t, g.Define(t.Context(), other))
	if err := g.Start(t.Context(), other); err == nil {
		t.Fatal("a second copy started")
	}
	expect("stat -c '%U %a' "+g.DiskPath(), "root 600")
}
