package sim_test

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// An agent that fails to start never serves or closes the socket that it was given. That can happen while
// an earlier start still waits for a hung disk, and later succeeds.
func TestLocalDialReachesOnlyAnAgentThatServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, h := &desk{t: t}, &sim.Host{}
		var slow, failed agent.Deps
		d.connect(h, &slow)
		d.connect(h, &failed)
		socket, _ := d.sockets.Load(h)
		dial := func() (net.Conn, error) { return socket.(*localSocket).dial(t.Context(), "unix", "") }
		if _, err := dial(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("before any agent serves: %v, want a refusal", err)
		}

		go func() {
			if _, err := slow.Local.Accept(); err != nil {
				t.Errorf("the running agent got no connection: %v", err)
			}
		}()
		synctest.Wait()
		if _, err := dial(); err != nil {
			t.Errorf("while the earlier agent serves: %v", err)
		}

		if err := slow.Local.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := dial(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("after it has ended: %v, want a refusal", err)
		}
	})
}
