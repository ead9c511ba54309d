// Package openstack runs a real Keystone, Placement and Nova for tests, from the directory
// that install.sh has filled. The cloud has its own network namespace with loopback only,
// and ends with the test process. It needs root.
package openstack

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/test/lab"
)

//go:embed inside.sh
var insideScript []byte

// Cloud is a running control plane.
type Cloud struct {
	*Admin
	root     string
	pid      string // of the first process in its namespaces
	computes map[string]*process
}

// Start starts an empty cloud with the flavor "tiny" and no compute service. It uses the
// directory in $OPENSTACK, which only one cloud can use at a time.
func Start(t testing.TB) *Cloud {
	t.Helper()
	dir := cmp.Or(os.Getenv("OPENSTACK"), "/var/cache/haven-lab/openstack")
	installed, err := os.Open(filepath.Join(dir, "installed"))
	if err != nil {
		t.Fatalf("OpenStack is not installed; run make openstack: %v", err)
	}
	t.Cleanup(func() { _ = installed.Close() })
	if err := syscall.Flock(int(installed.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		t.Fatalf("another test uses %s: %v", dir, err)
	}
	c := &Cloud{root: filepath.Join(dir, "root"), computes: map[string]*process{}}
	must(t, os.RemoveAll(c.state("")))
	must(t, os.WriteFile(filepath.Join(c.root, "inside.sh"), insideScript, 0o755))
	t.Cleanup(func() {
		if t.Failed() {
			kept := filepath.Join(dir, "log-"+filepath.Base(t.Name())) // The next cloud removes the state.
			must(t, os.RemoveAll(kept))
			must(t, os.Rename(c.state("log"), kept))
			t.Logf("OpenStack's logs are in %s", kept)
		}
	})
	p := start(t, "unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc="+c.root+"/proc",
		"chroot", c.root, "/usr/bin/env", "-i", "/inside.sh", "run")
	p.awaitLine(t)
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.cmd.Process.Pid))
	must(t, err)
	c.pid = strings.TrimSpace(string(children))
	c.Admin = NewAdmin(t, c.Dial)
	c.serveNeighbours()
	c.fillCatalog()
	_, err = io.WriteString(p.stdin, "\n")
	must(t, err)
	p.awaitLine(t)
	c.Admin = NewAdmin(t, c.Dial) // a token carries the catalog
	c.Call("POST", Nova+"/flavors", `{"flavor": {"id": "tiny", "name": "tiny", "vcpus": 1, "ram": 64, "disk": 1}}`, nil)
	return c
}

func (c *Cloud) state(name string) string { return filepath.Join(c.root, "state", name) }

func (c *Cloud) netns() lab.Netns { return lab.Netns("/proc/" + c.pid + "/ns/net") }

// Dial connects inside the cloud's network.
func (c *Cloud) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return c.netns().Dial(ctx, network, address)
}

func (c *Cloud) fillCatalog() {
	for kind, url := range map[string]string{
		"compute": Nova, "placement": "http://127.0.0.1:8778", "image": neighbours + "/image", "network": neighbours + "/network",
	} {
		var reply struct{ Service struct{ ID string } }
		c.Call("POST", Keystone+"/services", fmt.Sprintf(`{"service": {"type": %q, "name": %[1]q}}`, kind), &reply)
		for _, side := range []string{"public", "internal"} {
			const endpoint = `{"endpoint": {"service_id": %q, "interface": %q, "region_id": "RegionOne", "url": %q}}`
			c.Call("POST", Keystone+"/endpoints", fmt.Sprintf(endpoint, reply.Service.ID, side, url), nil)
		}
	}
}

// StartCompute starts a host's nova-compute. It has Nova's fake driver, unless the host is
// a lab's: see [Cloud.Attach].
func (c *Cloud) StartCompute(host string) {
	c.t.Helper()
	conf, err := os.OpenFile(c.state(host+".conf"), os.O_CREATE, 0o600)
	must(c.t, err)
	must(c.t, conf.Close())
	c.computes[host] = start(c.t, "nsenter", "-t", c.pid, "--net", "--mount", "--uts", "--ipc", "--pid", "--root", "--wd",
		"/usr/bin/env", "-i", "/inside.sh", "compute", host)
}

// RestartCompute starts a killed nova-compute and waits for its first report. While it initialises,
// it takes a new server for an interrupted build and sets it to ERROR.
func (c *Cloud) RestartCompute(host string) {
	c.t.Helper()
	before := c.Service(host).UpdatedAt
	c.StartCompute(host)
	Until(c.t, "a report of nova-compute on "+host, func() bool { return c.Service(host).UpdatedAt != before })
}

// KillCompute kills a host's nova-compute, as a power cut does.
func (c *Cloud) KillCompute(host string) { c.computes[host].stop() }

// AwaitComputes waits until the scheduler can use every compute service that was started.
func (c *Cloud) AwaitComputes() {
	c.t.Helper()
	for host := range c.computes {
		Until(c.t, "Nova to discover "+host, func() bool {
			// This lists only hosts that are mapped to a cell and have a compute node.
			var reply struct{ Hypervisors []struct{ ID string } }
			err := c.try("GET", Nova+"/os-hypervisors?hypervisor_hostname_pattern="+host, "", &reply)
			return err == nil && len(reply.Hypervisors) > 0
		})
	}
}

// process is a mode of inside.sh, which ends when its standard input does. So nothing
// outlives a test that is killed.
type process struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Scanner
}

func start(t testing.TB, program string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(program, args...)}
	p.cmd.Stderr = os.Stderr
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // an interrupt must not end the script before its services
	stdout, err := p.cmd.StdoutPipe()
	must(t, err)
	p.stdout = bufio.NewScanner(stdout)
	p.stdin, err = p.cmd.StdinPipe()
	must(t, err)
	must(t, p.cmd.Start())
	t.Cleanup(p.stop)
	return p
}

// awaitLine is bounded by the script's own time limits.
func (p *process) awaitLine(t testing.TB) {
	t.Helper()
	if !p.stdout.Scan() {
		t.Fatal("OpenStack did not start")
	}
}

func (p *process) stop() {
	_ = p.stdin.Close()
	_ = p.cmd.Wait()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
