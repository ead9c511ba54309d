//go:build ceph

package cephhost_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat/rados/cephtest"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "launch" {
		os.Exit(command.Launch(os.Args[2:], os.Environ(), os.Stderr))
	}
	os.Exit(m.Run())
}

// withConf runs the real program against the test's cluster, and logs what it prints.
type withConf struct {
	t    *testing.T
	tool *command.Tool
	conf string
}

func (p withConf) Run(ctx context.Context, args []string, input string) (stdout, stderr []byte, err error) {
	stdout, stderr, err = p.tool.Run(ctx, append([]string{"--conf", p.conf}, args...), input)
	p.t.Logf("%s: %v, %q", args[3:], err, stderr)
	return stdout, stderr, err
}

func TestAnswersOfRealCeph(t *testing.T) {
	ctx := t.Context()
	c, hosts, err := cephtest.StartHosts(ctx, 3)
	must.NoError(t, err)
	defer func() { must.NoError(t, c.Close()) }()
	self, err := os.Executable()
	must.NoError(t, err)
	tool, err := command.NewTool([]string{self, "launch"}, "/usr/bin/ceph", 2*cephhost.CallTimeout, 1)
	must.NoError(t, err)
	first := cephhost.Host{Sockets: os.DirFS(hosts[0].Sockets), Program: withConf{t, tool, c.Conf()}}
	admin := func(line string) {
		t.Helper()
		_, err := c.Ceph(ctx, strings.Fields(line)...)
		must.NoError(t, err)
	}
	await := func(state cephhost.State, why string) {
		t.Helper()
		if err := c.WaitFor(ctx, 90*time.Second, string(state)+" "+why, func(ctx context.Context) error {
			if a := first.Ask(ctx); a.State != state || !strings.HasSuffix(a.Why, why) {
				return fmt.Errorf("the answer is %+v", a)
			}
			return nil
		}); err != nil {
			t.Fatal(err, c.State(ctx))
		}
		t.Log(time.Now().Format(time.TimeOnly), "reached:", state, why)
	}

	missing, err := command.NewTool([]string{self, "launch"}, c.Dir+"/ceph", cephhost.CallTimeout, 1)
	must.NoError(t, err)
	for _, p := range []withConf{{t, missing, c.Conf()}, {t, tool, c.Dir + "/missing.conf"}} {
		if a := (&cephhost.Host{Sockets: first.Sockets, Program: p}).Ask(ctx); a.State != cephhost.NoAccess {
			t.Errorf("without the program or its configuration, got %+v", a)
		}
	}
	await(cephhost.NoAccess, "lacks read rights")
	must.NoError(t, c.MakePool(ctx, "vms"))
	must.NoError(t, c.MakeUser(ctx, cephhost.User, "mon", "allow r"))
	await(cephhost.NoAccess, "lacks read rights") // The manager has rights of its own.
	_, err = c.Ceph(ctx, "auth", "caps", "client."+cephhost.User, "mon", "allow r", "mgr", "allow r")
	must.NoError(t, err)
	await(cephhost.MayStop, "")

	// Another host's OSD misses writes, and is slow to recover.
	admin("config set osd osd_recovery_sleep 3")
	must.NoError(t, hosts[1].OSD.Signal(syscall.SIGSTOP))
	admin("osd down 1")
	await(cephhost.Needed, "because an OSD is down")
	_, err = c.RBD(ctx, "create", "--size", "64M", "--object-size", "1M", "--thick-provision", "vms/disk")
	must.NoError(t, err)
	must.NoError(t, hosts[1].OSD.Signal(syscall.SIGCONT))
	await(cephhost.Recovering, "")
	admin("osd set norecover")
	await(cephhost.Needed, "norecover or nobackfill is set")
	admin("config set osd osd_recovery_sleep 0")
	admin("osd unset norecover")
	await(cephhost.MayStop, "")

	admin("osd pool set vms min_size 3")
	await(cephhost.Needed, "a Ceph pool would stop without the host")
	must.NoError(t, hosts[2].Monitor.Kill())
	await(cephhost.Needed, "no quorum without the host")
	must.NoError(t, hosts[1].Monitor.Kill())
	await(cephhost.Unknown, "the monitors did not answer in 15 s")
}
