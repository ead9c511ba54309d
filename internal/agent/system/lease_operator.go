package system

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/nfsgate"
)

// recentAnswer is how long after a master's answer the operator must leave the gate to the master.
const recentAnswer = 10 * time.Second

// OperateGate acts on this host's NFS gate, and prints the status that it found. It needs neither the agent nor the
// configuration. Only root can see a gate.
func OperateGate(action handover.GateAction, out io.Writer) error {
	status, err := operateGate(hostFilters(os.DirFS("/")), action)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, status)
	return err
}

func operateGate(filters *nfsgate.Gate, action handover.GateAction) (handover.GateStatus, error) {
	defer filters.Close()
	page, err := filters.Find()
	if err != nil {
		return "", fmt.Errorf("cannot read the state of the NFS gate: %w", err)
	}
	state := lease.StateIn(page)
	status := gateStatus(state, service.Boottime())
	switch action {
	case handover.GateInspect:
	case handover.GateOpen:
		if status == handover.GateClosed && !state.ForceOpen() {
			status = handover.GateRevoked
		}
	case handover.GateRemove:
		if err := status.CheckRemovable(); err != nil {
			return status, err
		}
		if err := filters.Remove(); err != nil {
			return status, fmt.Errorf("cannot remove the NFS gate: %w", err)
		}
	default:
		return status, fmt.Errorf("%q is not an action on the NFS gate", action)
	}
	return status, nil
}

// gateStatus classifies a state, which is nil if there is no gate.
func gateStatus(state *lease.State, now time.Duration) handover.GateStatus {
	switch {
	case state == nil, !state.InForce():
		return handover.GateUnused
	case state.Revoked():
		return handover.GateRevoked
	case !state.Closed(now):
		return handover.GateLeased
	case now-state.AnsweredAt() < recentAnswer:
		return handover.GateAnswered
	default:
		return handover.GateClosed
	}
}

// checkGateRemovable returns an error for the operator while a lease is in force.
func checkGateRemovable() error {
	status, err := operateGate(hostFilters(os.DirFS("/")), handover.GateInspect)
	if err != nil {
		return err
	}
	return status.CheckRemovable()
}
