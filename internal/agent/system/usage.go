package system

import (
	"context"
	"os"

	"github.com/haven-ha/haven/internal/hostinfo/usage"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// usageReader reads the CPU and memory counters of this host and its VMs.
func usageReader(virt *libvirt.Client) func(context.Context) (usage.Counters, error) {
	return func(ctx context.Context) (usage.Counters, error) {
		vms, err := virt.VMProcesses(ctx)
		if err != nil {
			return usage.Counters{}, err
		}
		return usage.Read(os.DirFS("/proc"), vms)
	}
}
