// Package openstack runs a real Keystone, Placement, Nova, Neutron and Cinder for tests, from
// the directory that install.sh has filled. The cloud has its own network namespace
// with loopback only, and ends with the test process. It needs root.
package openstack

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// root is the Debian 13 system that install.sh makes.
const root = "/var/cache/haven-lab/debian13/openstack"

// Cloud is a running control plane.
type Cloud struct {
	*Admin
	pid      string // of the first process in its namespaces
	services map[string]*process
	computes map[string]bool // whether each host's nova-compute runs
}

// Start starts an empty cloud with the flavor "tiny" and no compute service. Only one can run at a time.
func Start(t testing.TB) *Cloud {
	t.Helper()
	installed, err := os.Open(filepath.Join(root, "seed"))
	if err != nil {
		t.Fatalf("OpenStack is not installed; run make openstack: %v", err)
	}
	t.Cleanup(func() { _ = installed.Close() })
	if err := syscall.Flock(int(installed.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		t.Fatalf("another test uses %s: %v", root, err)
	}
	c := &Cloud{services: map[string]*process{}, computes: map[string]bool{}}
	must.NoError(t, os.RemoveAll(c.state("")))
	t.Cleanup(func() {
		if t.Failed() {
			kept := filepath.Join(root, "log-"+filepath.Base(t.Name())) // The next cloud removes the state.
			must.NoError(t, os.RemoveAll(kept))
			must.NoError(t, os.Rename(c.state("log"), kept))
			t.Logf("OpenStack's logs are in %s", kept)
		}
	})
	p := start(t, "unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc="+root+"/proc",
		"chroot", root, "/usr/bin/env", "-i", "/bin/bash", "/inside/cloud.sh", "run")
	p.awaitLine(t)
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.cmd.Process.Pid))
	must.NoError(t, err)
	c.pid = strings.TrimSpace(string(children))
	c.launch(t, "rabbitmq", "keystone", "placement", "other-cell")
	c.Admin = NewAdmin(t, c.Dial)
	c.serveGlance()
	c.fillCatalog()
	c.AddUser("services", "admin", "service")
	c.launch(t, "nova-conductor", "nova-scheduler", "nova-api", "neutron", "cinder-scheduler", "cinder-volume", "cinder-api")
	c.Admin = NewAdmin(t, c.Dial) // a token carries the catalog
	c.Call("POST", Nova+"/flavors", `{"flavor": {"id": "tiny", "name": "tiny", "vcpus": 1, "ram": 64, "disk": 1}}`, nil)
	return c
}

func (c *Cloud) state(name string) string { return filepath.Join(root, "state", name) }

func (c *Cloud) netns() lab.Netns { return lab.Netns("/proc/" + c.pid + "/ns/net") }

// Dial connects inside the cloud's network.
func (c *Cloud) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return c.netns().Dial(ctx, network, address)
}

func (c *Cloud) fillCatalog() {
	for kind, url := range map[string]string{
		"compute": Nova, "placement": Placement, "image": glance, "network": strings.TrimSuffix(Neutron, "/v2.0"), "volumev3": Cinder,
	} {
		var reply struct{ Service struct{ ID string } }
		c.Call("POST", Keystone+"/services", fmt.Sprintf(`{"service": {"type": %q, "name": %[1]q}}`, kind), &reply)
		for _, side := range []string{"public", "internal"} {
			const endpoint = `{"endpoint": {"service_id": %q, "interface": %q, "region_id": "RegionOne", "url": %q}}`
			c.Call("POST", Keystone+"/endpoints", fmt.Sprintf(endpoint, reply.Service.ID, side, url), nil)
		}
	}
}

// launch starts services of inside/cloud.sh, and waits until those with a port listen.
func (c *Cloud) launch(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		c.services[name] = start(t, "nsenter", "-t", c.pid, "--net", "--mount", "--uts", "--ipc", "--pid", "--root", "--wd",
			"/usr/bin/env", "-i", "/bin/bash", "/inside/cloud.sh", "service", name)
	}
	for _, name := range names {
		c.services[name].awaitLine(t)
	}
}

// StartCompute starts a host's nova-compute. It has Nova's fake driver, unless the host is
// a lab's: see [Cloud.Attach].
func (c *Cloud) StartCompute(host string) {
	c.t.Helper()
	c.launch(c.t, host)
	c.computes[host] = true
}

// Kill kills a service or a host's nova-compute, as a power cut does.
func (c *Cloud) Kill(name string) {
	if c.services[name].stop(); c.computes[name] {
		c.computes[name] = false
	}
}

// Restart starts what was killed, and waits until it works.
func (c *Cloud) Restart(name string) {
	c.t.Helper()
	c.launch(c.t, name)
	if _, compute := c.computes[name]; compute {
		// While it initialises, it takes a new server for an interrupted build and sets it to ERROR.
		c.computes[name] = true
		c.awaitReport("host=" + name)
	} else if name == "nova-scheduler" {
		c.awaitReport("binary=" + name)
	}
	for host, runs := range c.computes {
		if runs && name == "nova-conductor" { // Their reports pass through it and the broker.
			c.awaitReport("host=" + host)
		}
	}
}

// awaitReport waits for the next report of the Nova service that a query selects.
func (c *Cloud) awaitReport(query string) {
	c.t.Helper()
	before := c.service(query).UpdatedAt
	Until(c.t, "a report with "+query, func() bool { return c.service(query).UpdatedAt != before })
}

// Freeze suspends a service until thaw is called.
func (c *Cloud) Freeze(name string) (thaw func()) {
	signal := func(signal string) {
		_, err := fmt.Fprintln(c.services[name].stdin, signal)
		must.NoError(c.t, err)
		c.services[name].awaitLine(c.t)
	}
	signal("STOP")
	return func() { signal("CONT") }
}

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

// process is a mode of inside/cloud.sh, which ends when its standard input does. So nothing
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
	must.NoError(t, err)
	p.stdout = bufio.NewScanner(stdout)
	p.stdin, err = p.cmd.StdinPipe()
	must.NoError(t, err)
	must.NoError(t, p.cmd.Start())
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
