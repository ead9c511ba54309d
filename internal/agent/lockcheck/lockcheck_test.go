package lockcheck

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

const mountinfo = `22 1 8:1 / / rw - ext4 /dev/sda1 rw
30 22 0:40 / /vms rw - nfs4 a:/vms rw,vers=4.2,sec=sys,clientaddr=10.0.1.11,addr=10.0.1.5
31 22 0:41 / /secret rw - nfs4 b:/vms rw,vers=4.1,sec=krb5,addr=10.0.1.6
32 22 0:42 / /home rw - nfs4 c:/home rw,vers=4.2,sec=sys,addr=10.0.1.7
`

func TestIdentityThroughOneBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second = "Linux NFSv4.2 first", "Linux NFSv4.2 second"
		server, name, down := nfs4fake.New(), &fstest.MapFile{Data: []byte("first\n")}, false
		server.OnDrop = func(owner string, _ uint64) { t.Errorf("a test dropped %s", owner) }
		n := &NFS{
			Root: fstest.MapFS{"proc/self/mountinfo": {Data: []byte(mountinfo)}, "proc/sys/kernel/hostname": name},
		}
		n.Dial = func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
			if to.String() != "10.0.1.5:2049" {
				t.Errorf("a call to %s", to)
			}
			near, far := net.Pipe()
			if !down {
				go server.Serve(far)
			}
			return near, nil
		}
		var last ledger.LockTests
		expect := func(owner, problem string) {
			t.Helper()
			var retry bool
			last.Owners, last.Mounts, retry = n.test(t.Context(), n.mounts(), []string{"/vms", "/secret"}, last)
			if m := last.Mounts[0]; m.Owner != owner || !strings.Contains(m.Problem, problem) || retry != (problem != "") {
				t.Fatalf("%+v, retry %t; want %q and %q", m, retry, owner, problem)
			}
		}
		expect("", "does not know")
		server.Mount(first, 1)
		expect(first, "")
		if len(last.Mounts) != 2 || !strings.Contains(last.Mounts[1].Problem, "Kerberos") || !slices.Equal(last.Owners, []string{"Linux NFSv4.1 first", first}) {
			t.Errorf("results: %+v", last)
		}
		down = true
		expect(first, "server")
		down, name.Data = false, []byte("second\n")
		expect(first, "")
		server.Mount(second, 2) // another machine
		expect("", "knows both")
		expect("", "knows both")
	})
}

func TestStepsRunOnlyTheirTests(t *testing.T) {
	c := New(Deps{Step: func(_ *config.Config, step config.LockRelease, _ haven.HostID) (func(context.Context) (string, error), error) {
		if step.Command[0] == "missing" {
			return nil, errors.New("no program")
		}
		return func(context.Context) (string, error) {
			switch step.Command[0] {
			case "release":
				t.Error("a test released locks")
			case "fail":
				return "", errors.New("no key\xff")
			}
			return "", nil
		}, nil
	}})
	step := func(name string, commands ...string) config.LockRelease {
		return config.LockRelease{Name: name, Command: commands[:1], TestCommand: commands[1:]}
	}
	got, failed := c.testSteps(t.Context(), &config.Config{LockRelease: []config.LockRelease{
		step("a", "release"), step("b", "release", "pass"), step("c", "release", "fail"), step("d", "missing", "pass"),
	}})
	want := []ledger.StepTest{{Name: "a"}, {Name: "b", Passed: true}, {Name: "c", Problem: "no key"}, {Name: "d", Problem: "no program"}}
	if !failed || !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s schedule
		for i, tt := range []struct {
			after       time.Duration
			input       string
			runs, fails bool
		}{
			{0, "a", true, false},
			{retryInterval, "a", false, false},
			{testInterval, "a", true, true},
			{time.Second, "a", false, false},
			{retryInterval, "a", true, false},
			{0, "b", true, false},
		} {
			time.Sleep(tt.after)
			ran := false
			if s.run(func() bool { ran = true; return tt.fails }, tt.input); ran != tt.runs {
				t.Errorf("step %d: ran %t", i, ran)
			}
		}
	})
}
