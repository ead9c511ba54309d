//go:build ceph

// Package blocklist tests the fence driver ceph and the removal of RBD locks on a real Ceph, with qemu-io as the writer.
package blocklist

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat/rados/cephtest"
)

// TestMain lets the test program be the launcher, and run Drain in another network namespace.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 2 && os.Args[1] == "launch":
		os.Exit(command.Launch(os.Args[2:], os.Environ(), os.Stderr))
	case len(os.Args) == 3 && os.Args[1] == "drain":
		d, err := ceph.New(ceph.Config{Program: &command.Tool{}, Addresses: []netip.Addr{netip.MustParseAddr(os.Args[2])}})
		if err == nil {
			err = d.Drain(context.Background())
		}
		if err != nil {
			fmt.Print(err)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// machine is a network namespace with one address.
type machine struct {
	netns   string
	address netip.Addr
}

// site is a real Ceph and two hosts on one network. The driver runs on next.
type site struct {
	*testing.T
	*cephtest.Cluster
	self              string // this program
	server, old, next machine
}

func newSite(t *testing.T, network string) *site {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("network namespaces need root")
	}
	s := &site{T: t}
	var err error
	s.self, err = os.Executable()
	must.NoError(s, err)
	prefix := netip.MustParsePrefix(network)
	address := prefix.Addr()
	for i, m := range []*machine{&s.server, &s.old, &s.next} {
		address = address.Next()
		*m = machine{fmt.Sprintf("haven-ceph-%d-%d", os.Getpid(), i), address}
		must.NoError(s, exec.Command("ip", "netns", "add", m.netns).Run())
		t.Cleanup(func() { must.NoError(s, exec.Command("ip", "netns", "delete", m.netns).Run()) })
		if i == 0 {
			s.ip(*m, "link add eth0 address 02:00:00:00:00:01 type bridge")
		} else {
			s.ip(s.server, fmt.Sprintf("link add port%d up master eth0 type veth peer name eth0 netns %s", i, m.netns))
		}
		s.ip(*m, fmt.Sprintf("address add %s/%d dev eth0 nodad", address, prefix.Bits()), "link set eth0 up", "link set lo up")
	}
	s.Cluster, err = cephtest.Start(t.Context(), cephtest.Config{Netns: "/run/netns/" + s.server.netns, Address: s.server.address.String()})
	must.NoError(s, err)
	t.Cleanup(func() { must.NoError(s, s.Close()) })
	must.NoError(s, s.MakePool(t.Context(), "vms"))
	must.NoError(s, s.MakeUser(t.Context(), "fence", "mon", `allow r, allow command "osd blocklist"`))
	must.NoError(s, s.MakeUser(t.Context(), "qemu", "mon", "profile rbd", "osd", "profile rbd pool=vms"))
	return s
}

// run runs a subtest on the same site.
func (s *site) run(name string, test func(*site)) {
	s.Run(name, func(t *testing.T) {
		sub := *s
		sub.T = t
		test(&sub)
	})
}

func (s *site) ip(m machine, commands ...string) {
	s.Helper()
	for _, c := range commands {
		if out, err := exec.Command("ip", append([]string{"-n", m.netns}, strings.Fields(c)...)...).CombinedOutput(); err != nil {
			s.Fatalf("ip %s: %v: %s", c, err, out)
		}
	}
}

func (m machine) enter() []string { return []string{"nsenter", "--net=/run/netns/" + m.netns, "--"} }

func (s *site) command(m machine, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
	s.Cleanup(cancel)
	args = append(m.enter(), args...)
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

// driver returns a driver for a machine. Its first address is a management address.
func (s *site) driver(m machine, timeout time.Duration, change func(*ceph.Config)) *ceph.Driver {
	s.Helper()
	tool, err := command.NewTool(append(s.next.enter(), s.self, "launch"), "/usr/bin/ceph", timeout, 2)
	must.NoError(s, err)
	cfg := ceph.Config{
		Program: tool, Conf: s.Conf(), User: "fence",
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.7"), m.address}, Own: []netip.Addr{s.next.address},
	}
	if change != nil {
		change(&cfg)
	}
	d, err := ceph.New(cfg)
	must.NoError(s, err)
	return d
}

// writer is a qemu-io that has an RBD image open.
type writer struct {
	s   *site
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Scanner
}

func (s *site) open(m machine, image string) *writer {
	s.Helper()
	cmd := s.command(m, "qemu-io", "-f", "raw", "-t", "none", "rbd:vms/"+image+":id=qemu:conf="+s.Conf())
	in, err := cmd.StdinPipe()
	must.NoError(s, err)
	out, err := cmd.StdoutPipe()
	must.NoError(s, err)
	must.NoError(s, cmd.Start())
	w := &writer{s, cmd, in, bufio.NewScanner(out)}
	s.Cleanup(w.kill)
	return w
}

func (w *writer) kill() { _, _ = w.cmd.Process.Kill(), w.cmd.Wait() }

func (w *writer) send(command string, pattern int) {
	w.s.Helper()
	_, err := fmt.Fprintf(w.in, "%s -P %d 0 4096\n", command, pattern)
	must.NoError(w.s, err)
}

// succeeded waits for the result of the command that was sent.
func (w *writer) succeeded() bool {
	w.s.Helper()
	for w.out.Scan() {
		if line := w.out.Text(); strings.Contains(line, "failed") || strings.Contains(line, "4096/4096") {
			return !strings.Contains(line, "failed")
		}
	}
	w.s.Fatal("qemu-io ended")
	return false
}

// expect runs a read or a write, and checks whether it succeeds.
func (w *writer) expect(command string, pattern int, want bool) {
	w.s.Helper()
	w.send(command, pattern)
	if got := w.succeeded(); got != want {
		w.s.Fatalf("%s of pattern %d: succeeded is %t, want %t", command, pattern, got, want)
	}
}
