package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// ShapeMgmt limits what the switch sends to the host on the management network. Frames wait in the
// port's queue for at most queue, and are dropped when it is full.
func (h *Host) ShapeMgmt(ctx context.Context, mbit int, queue time.Duration) error {
	command := fmt.Sprintf("qdisc replace dev %s root tbf rate %dmbit burst %d latency %dms\n",
		port(h.Name, mgmt), mbit, max(16<<10, mbit*500), queue.Milliseconds())
	return feed(ctx, command, "tc", "-n", h.lab.spec.netns(switchNS), "-batch", "-")
}

// SetMgmtMTU sets the MTU of the host's management interface, and of its port at the switch. A port with a smaller
// one drops larger frames without a message, as a real switch does.
func (h *Host) SetMgmtMTU(ctx context.Context, own, switchPort int) error {
	// A veth passes segmented TCP data of any size, so the host must send single frames.
	return errors.Join(
		ipBatch(ctx, h.lab.spec.netns(h.Name), fmt.Sprintf("link set %s mtu %d gso_max_segs 1\n", mgmt, own)),
		ipBatch(ctx, h.lab.spec.netns(switchNS), fmt.Sprintf("link set %s mtu %d\n", port(h.Name, mgmt), switchPort)))
}

// FillQueues makes TCP between the hosts fill the queues of [Host.ShapeMgmt]. On the lab's bridge a queued
// frame still counts against its socket, which holds the sender back as no real switch does. So the
// traffic is routed through the operator's seat. It uses Reno, which slows down only after a loss.
func (l *Lab) FillQueues(ctx context.Context) error {
	err := inNetns(l.SeatNetns(), func() error {
		set := func(key, value string) error { return os.WriteFile("/proc/sys/net/ipv4/conf/"+key, []byte(value), 0) }
		return errors.Join(set(mgmt+"/forwarding", "1"), set(mgmt+"/send_redirects", "0"), set("all/send_redirects", "0"))
	})
	return errors.Join(err, l.Each(func(h *Host) error {
		var routes strings.Builder
		for _, peer := range l.hosts {
			fmt.Fprintf(&routes, "route replace %s via %s congctl reno\n", peer.Address, seatAddress)
		}
		return ipBatch(ctx, l.spec.netns(h.Name), routes.String())
	}))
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
