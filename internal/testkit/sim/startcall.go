package sim

import (
	"context"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/vmstart"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// checkedStarts checks P3 when the agent hands a start to libvirt. The StartCall event comes only
// after the disks are open, which can take long and which the agent cannot interrupt.
type checkedStarts struct {
	vmstart.Hypervisor
	l *processRun
}

func (s checkedStarts) StartAdapted(ctx context.Context, id haven.VMID, xml []byte, a libvirt.Adaptation) (vmrestart.Outcome, []string, error) {
	if err := s.l.gate(ctx); err != nil {
		return vmrestart.Unclear, nil, err
	}
	return s.Hypervisor.StartAdapted(s.l.askForStart(ctx, id), id, xml, a)
}

func (l *processRun) checkStarts(starts vms.Starts) vms.Starts {
	if host, ok := starts.(vmstart.Host); ok {
		host.Hypervisor = checkedStarts{host.Hypervisor, l}
		return host
	}
	return starts
}

// askedKey marks the context of a start that has had its StartAsked event.
type askedKey struct{}

// askForStart emits StartAsked once for each start.
func (l *processRun) askForStart(ctx context.Context, id haven.VMID) context.Context {
	if ctx.Value(askedKey{}) == nil {
		l.h.c.emit(Event{What: StartAsked, Host: l.h.ID, Boot: l.boot, VM: id, Text: "libvirt is given " + shortVM(id)})
	}
	return context.WithValue(ctx, askedKey{}, true)
}
