package vmrestart

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// P1: an order that has left the journal is not carried out again.
func TestForgottenOrderStartsNothing(t *testing.T) {
	bubble(t, func(t *testing.T, m *machine) {
		a := m.boot(t, "b1", "s1")
		started := a.remind(orderOf(vmA, 3), time.Minute)
		m.put(vmA, haven.VMShutOff)
		must.NoError(t, a.Forget([]haven.OrderReport{started}, nil))
		a.end()

		a = m.boot(t, "b1", "s1")
		defer a.end()
		for _, epoch := range []haven.Epoch{2, 3} {
			if _, err := a.Accept(orderOf(vmA, epoch), xmlA); !errors.Is(err, haven.ErrStaleTerm) {
				t.Errorf("the order of epoch %d: %v", epoch, err)
			}
		}

		// Later orders push it out of the list, so that only the master stops it.
		m.behave(func() { m.confirm = func(context.Context, int) error { return ErrVoid } })
		for i := range maxForgotten {
			refused := a.remind(orderOf(haven.VMID(fmt.Sprint("job", i)), 2), time.Minute)
			must.NoError(t, a.Forget([]haven.OrderReport{refused}, nil))
		}
		if left := m.all(); len(left.VMs) > 0 || len(left.Forgotten) != maxForgotten {
			t.Errorf("the journal has %d orders, and %d forgotten ones", len(left.VMs), len(left.Forgotten))
		}
		if r := a.remind(orderOf(vmA, 3), time.Minute); r.Status != haven.OrderRefused || m.count(vmA) != 1 {
			t.Errorf("after %d starts: %+v", m.count(vmA), r)
		}
	})
}

func TestForgetKeepsUnfinishedAndNewerOrders(t *testing.T) {
	bubble(t, func(t *testing.T, m *machine) {
		a := m.boot(t, "b1", "s1")
		first := a.remind(orderOf(vmA, 2), time.Minute)
		m.put(vmA, haven.VMShutOff)
		a.remind(orderOf(vmA, 3), time.Minute)
		must.NoError(t, a.Release(vmA))
		unfinished, err := a.Accept(orderOf(vmB, 2), nil)
		must.NoError(t, err)
		before := m.saves
		must.NoError(t, a.Forget([]haven.OrderReport{first, unfinished}, nil))
		if left := m.all(); len(left.VMs) != 2 || len(left.Released) != 1 || m.saves != before {
			t.Errorf("after %d writes, the journal is %+v", m.saves-before, left)
		}
		a.end()

		must.NoError(t, m.idle(t, "b2").Forget(nil, nil))
		if left := m.all(); len(left.VMs)+len(left.Released) > 0 {
			t.Errorf("after a reboot, the journal is %+v", left)
		}
	})
}
