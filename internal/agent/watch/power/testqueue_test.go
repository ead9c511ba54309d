package power

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

type silentServer struct {
	fencing.Driver
	logins atomic.Int32
}

func (s *silentServer) Power(ctx context.Context) (fencing.Reading, error) {
	s.logins.Add(1)
	<-ctx.Done()
	return fencing.Reading{}, ctx.Err()
}

func TestOnlyTestsQueueForAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue, gate, server, ended := &testQueue{}, fencing.NewGate(), &silentServer{}, make(chan error, 4)
		read := func(ctx context.Context, d fencing.Driver, want int32) {
			t.Helper()
			go func() { _, err := d.Power(ctx); ended <- err }()
			synctest.Wait()
			if got := server.logins.Load(); got != want {
				t.Errorf("%d logins, want %d", got, want)
			}
		}
		waiting, giveUp := context.WithCancel(t.Context())
		read(t.Context(), queue.backgroundDriver(gate, Device{Key: "a", Server: "one", Driver: server}), 1)
		read(waiting, queue.backgroundDriver(gate, Device{Key: "b", Server: "one", Driver: server}), 1)
		read(t.Context(), queue.backgroundDriver(gate, Device{Key: "c", Server: "two", Driver: server}), 2)
		read(t.Context(), gate.Fence("b", server), 3)
		giveUp()
		if err := <-ended; !errors.Is(err, fencing.ErrOursIsAtIt) {
			t.Errorf("a test that only waited counts against the device: %v", err)
		}
	})
}

func TestOperatorsTestsOfManyHostsAreQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, fences := &silentServer{}, map[haven.HostID][][]Device{}
		for i := range 16 {
			name := fmt.Sprint("kvm-", i)
			fences[haven.HostID(name)] = [][]Device{{{Name: "nfs1", Key: name, Server: "one", Driver: server}}}
		}
		pw, _ := newDevices(fences)
		for id := range fences {
			go pw.ReadDevices(t.Context(), id)
		}
		synctest.Wait()
		if got := server.logins.Load(); got != 4 {
			t.Errorf("%d logins at once, want 4", got)
		}
	})
}
