package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// ShapeMgmt limits what the switch sends to the host on the management network. Frames wait in the
// port's queue for at most queue, and are dropped when it is full.
func (h *Host) ShapeMgmt(ctx context.Context, mbit int, queue time.Duration) error {
	command := fmt.Sprintf("qdisc replace dev %s root tbf rate %dmbit burst %d latency %dms\n",
		port(h.Name, mgmt), mbit, max(16<<10, mbit*500), queue.Milliseconds())
	return feed(ctx, command, "tc", "-n", h.lab.spec.netns(switchNS), "-batch", "-")
}

// CPUTime returns the CPU time that all processes of the host have used.
func (h *Host) CPUTime() (time.Duration, error) {
	stat, err := os.ReadFile(filepath.Join(string(h.lab.spec.hostCgroup(h.Name)), "cpu.stat"))
	if err != nil {
		return 0, err
	}
	var used int64
	_, err = fmt.Sscanf(string(stat), "usage_usec %d", &used)
	return time.Duration(used) * time.Microsecond, err
}
