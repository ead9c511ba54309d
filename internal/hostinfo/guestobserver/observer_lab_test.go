//go:build lab

package guestobserver

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestMain(m *testing.M) {
	lab.RunChild()
	os.Exit(m.Run())
}

// vmVariable has the ID of the VM if this process runs on the lab's host.
const vmVariable = "HAVEN_TEST_VM"

// TestLabGuestIsObserved pings a Linux guest from beyond its host, and runs itself again on that host. There it lacks
// the capabilities that the agent's unit lacks or that a site may remove.
func TestLabGuestIsObserved(t *testing.T) {
	if id := os.Getenv(vmVariable); id != "" {
		observeGuest(t, haven.VMID(id))
		return
	}
	const address = "10.80.0.10"
	l := must.Value(lab.New(t.Context(), lab.Config{Hosts: 1}))(t)
	t.Cleanup(func() { must.NoError(t, l.Close()) })
	h := l.Host(1)
	g := must.Value(l.NewGuest(lab.GuestConfig{Name: "web", Linux: &lab.Linux{Address: address, AgentAfter: lab.Never}}))(t)
	must.NoError(t, l.ConnectGuests(t.Context()), g.Define(t.Context(), h), g.Start(t.Context(), h))
	t.Cleanup(l.KeepPinging(address))

	out, err := h.Exec(t.Context(), "setpriv", "--bounding-set=-sys_admin,-perfmon", "env", vmVariable+"="+g.UUID,
		must.Value(os.Executable())(t), "-test.v", "-test.run=^"+t.Name()+"$")
	t.Log(out)
	must.NoError(t, err)
}

// labGuest is the VM web, seen from its host.
type labGuest struct {
	t        *testing.T
	id       haven.VMID
	virt     *libvirt.Client
	observer *Observer
	resets   int
}

func newLabClient(t *testing.T, procRoot string) *libvirt.Client {
	virt := libvirt.New(libvirt.Options{Socket: lab.HostLibvirtSocket, ProcRoot: procRoot})
	t.Cleanup(virt.Close)
	return virt
}

func (g *labGuest) run(script string) {
	g.t.Helper()
	if out, err := exec.CommandContext(g.t.Context(), "sh", "-ec", script).CombinedOutput(); err != nil {
		g.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (g *labGuest) sample() gueststatus.Sample {
	inv := must.Value(g.virt.Poll(g.t.Context()))(g.t)
	if !inv.Complete {
		g.t.Fatalf("the inventory is incomplete: %s", inv.Why)
	}
	s := g.observer.Sample(g.t.Context(), []haven.VMID{g.id}, nil)[g.id]
	g.resets += s.Resets
	return s
}

func (g *labGuest) await(what string, wanted func(gueststatus.Sample) bool) (s gueststatus.Sample) {
	g.t.Helper()
	began := time.Now()
	must.Retry(g.t, 2*time.Minute, 250*time.Millisecond, what, func() error {
		s = g.sample()
		if !wanted(s) {
			return fmt.Errorf("the sample is %+v", s)
		}
		return nil
	})
	g.t.Logf("%s after %s", what, time.Since(began).Round(time.Millisecond))
	return s
}

func answersPings(s gueststatus.Sample) bool {
	if len(s.Interfaces) == 0 {
		return false
	}
	nic := s.Interfaces[0]
	return s.QEMUAnswers == haven.Yes && nic.Attached == haven.Yes && len(nic.Traffic.SentTo) == 1 && len(nic.Traffic.ReceivedFrom) == 1
}

func observeGuest(t *testing.T, id haven.VMID) {
	g := &labGuest{t: t, id: id, virt: newLabClient(t, "")}
	var events sync.WaitGroup
	t.Cleanup(events.Wait)
	events.Go(func() { g.virt.Run(t.Context()) })
	g.observer = New(g.virt, nil, slog.New(slog.NewTextHandler(t.Output(), nil)))
	t.Cleanup(func() { must.NoError(t, g.observer.Close()) })

	nic := g.await("traffic", answersPings).Interfaces[0]
	if nic.Network != (haven.GuestNetwork{Kind: haven.NetworkBridge, Name: lab.GuestBridge}) || nic.Traffic.ReceivedFrom[0].MAC == nic.MAC {
		t.Errorf("its interface is %+v", nic)
	}
	g.run("ip link set vnet0 nomaster")
	nic = g.await("a detached tap", func(s gueststatus.Sample) bool { return s.Interfaces[0].Attached == haven.No }).Interfaces[0]
	g.run(nic.Fix)
	g.await("traffic after "+nic.Fix, answersPings)

	g.checkFurtherInterfaces()
	g.checkHang()

	g.run("virsh reset web")
	g.await("a reset", func(gueststatus.Sample) bool { return g.resets > 0 })
	g.await("traffic after the reset", answersPings)
	if g.resets != 1 {
		t.Errorf("one reset was counted %d times", g.resets)
	}

	blind := newLabClient(t, libvirttest.FakeProc(t))
	must.Value(blind.Inventory(t.Context()))(t)
	g.run(`kill -STOP "$(cat /run/libvirt/qemu/web.pid)"`)
	blind.WatchQEMU(gueststatus.SampleInterval).Check(t.Context(), time.Now(), []haven.VMID{id})
	g.run("virsh destroy web") // An unanswered ping must not prevent that.
}

func (g *labGuest) checkFurtherInterfaces() {
	g.run(`echo "<network><name>lan</name><forward mode='bridge'/><bridge name='` + lab.GuestBridge + `'/></network>" >/run/lan.xml
		virsh net-create /run/lan.xml
		virsh attach-interface web network lan --model virtio
		virsh attach-interface web direct oob --model virtio`)
	all := g.await("two more interfaces", func(s gueststatus.Sample) bool {
		unready := func(nic gueststatus.Interface) bool { return !nic.Watched || nic.Attached != haven.Yes }
		return len(s.Interfaces) == 3 && !slices.ContainsFunc(s.Interfaces, unready)
	}).Interfaces
	if got := fmt.Sprint(all[1].Network, ", ", all[2].Network); got != "network lan, device oob" {
		g.t.Errorf("their networks are %s", got)
	}

	g.run("virsh suspend web")
	if nic := g.sample().Interfaces[2]; nic.Attached == haven.No {
		g.t.Errorf("the macvtap of a paused VM is detached: %s", nic.Problem)
	}
	g.run("virsh resume web; ip link set vnet1 nomaster; virsh domif-setlink web vnet1 down")
	g.await("a link that is set to down to be left out", func(s gueststatus.Sample) bool { return len(s.Interfaces) == 2 })
}

// checkHang stops QEMU. A client that does not see the process stands for one that faces a deadlock.
func (g *labGuest) checkHang() {
	t := g.t
	blind := newLabClient(t, libvirttest.FakeProc(t))
	must.Value(blind.Inventory(t.Context()))(t)
	watch := blind.WatchQEMU(gueststatus.SampleInterval)
	now := time.Now()
	ping := func() haven.Tri {
		now = now.Add(time.Hour)
		return watch.Check(t.Context(), now, []haven.VMID{g.id})[g.id]
	}
	var times []time.Duration
	for range 51 {
		began := time.Now()
		if answers := ping(); answers == haven.No {
			t.Fatal("a QEMU that runs does not answer")
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	t.Logf("a ping takes %s", times[len(times)/2])

	pid := strings.TrimSpace(string(must.Value(os.ReadFile("/run/libvirt/qemu/web.pid"))(t)))
	g.run("kill -STOP " + pid)
	must.Eventually(t, time.Minute, "a ping to stay unanswered", func() bool {
		sleep.For(t.Context(), 250*time.Millisecond)
		g.sample()
		return ping() == haven.No
	})
	g.await("a stopped QEMU", func(s gueststatus.Sample) bool { return s.QEMUAnswers == haven.No })

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // A wait for the job lock takes 30 s.
	defer cancel()
	inv := must.Value(newLabClient(t, "").Inventory(ctx))(t)
	if !inv.Complete || inv.VMs[0].State != haven.VMRunning {
		t.Errorf("behind an unanswered ping, the inventory is %+v", inv)
	}

	g.run("kill -CONT " + pid)
	must.Eventually(t, time.Minute, "an answer to a ping", func() bool { return ping() == haven.Yes })
	g.await("traffic after QEMU has continued", answersPings)
}
