package qemuproc

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// BenchmarkProcessTable reads the process table of a host with 100 VMs, whose command
// lines are as long as libvirt makes them.
func BenchmarkProcessTable(b *testing.B) {
	const id = haven.VMID("deadbeef-2222-4333-8444-555555555555")
	for range 100 {
		cmd := exec.Command("sh", "-c", "read x", "guest", "-uuid", string(id), strings.Repeat("-device virtio-blk-pci,id=disk ", 150))
		in, err := cmd.StdinPipe()
		if err != nil {
			b.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
	}
	s := NewScanner("/proc")
	for b.Loop() {
		if _, err := s.Scan(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
