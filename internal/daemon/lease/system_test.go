package lease

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/nfsgate"
	"github.com/haven-ha/haven/internal/testkit/bpfsandbox"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// withoutCapabilities calls follow on a thread that has no capability, like the helper.
func withoutCapabilities(t *testing.T, follow func() *State) *State {
	t.Helper()
	found := make(chan *State)
	go func() {
		runtime.LockOSThread() // The thread ends with the goroutine.
		var none [2]unix.CapUserData
		if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
			t.Error(err)
		}
		found <- follow()
	}()
	return <-found
}

func TestFollowerTracksThePinWithoutCapabilities(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		gate, helper := nfsgate.New(s.Cgroup, s.Pin), &follower{path: s.Pin}
		follow := func() *State { return withoutCapabilities(t, helper.current) }
		begin := func(serial uint64) *State {
			page, err := gate.FilterNFS(nil)
			must.NoError(t, err)
			StateIn(page).Begin(time.Second, haven.Lease{Serial: serial, Term: time.Second})
			return StateIn(page)
		}
		if follow() != nil {
			t.Fatal("there is a state without a pin")
		}

		first := begin(1)
		followed := follow()
		if followed == nil || followed.Serial() != 1 || follow() != followed {
			t.Fatal("the pinned state is not mapped exactly once")
		}
		if followed.RecordHelper(5); first.HelperAt() != 5 {
			t.Error("the agent does not see what the helper writes")
		}

		first.RecordEnd(1)
		must.NoError(t, gate.Remove())
		second := begin(2)
		if followed = follow(); followed == nil || followed.Serial() != 2 {
			t.Fatal("the new pin was not noticed")
		}

		must.NoError(t, os.Remove(s.Pin))
		if follow() != followed {
			t.Error("a lease that is in force was abandoned with its pin")
		}
		if second.RecordEnd(2); follow() != nil {
			t.Error("the removed pin was not noticed")
		}
	})
}
