package minicluster_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/haven-ha/haven/internal/agent/operator/nfssetup"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestNFSSetupWithAWitness sets up two hypervisors and a witness, and then has a host checked again.
// test/real/kernels has the test with a real server.
func TestNFSSetupWithAWitness(t *testing.T) {
	s := newNFSSite(t)
	setup, enable := "nfs setup "+s.server, "nfs enable "+s.server
	s.expect(false, setup, "haven config adopt")
	s.expect(true, "config adopt", "")
	s.expect(false, "nfs setup nas", "must be an IP address")
	s.expect(false, enable, "run 'haven nfs setup' first", "yes", "no")
	if out := s.expect(true, setup, "kvm-02 ("); strings.Contains(out, "kvm-03") || s.expect(true, setup, "") != out {
		t.Error("want no mention of the witness, and the same key twice")
	}
	s.expect(false, enable, "--fingerprint SHA256:")
	s.expect(false, enable, "not confirmed", "no")
	s.expect(false, enable, "watchdog", "yes", "yes")
	if out := s.expect(true, enable+" --dry-run", "was not made", "yes"); strings.Contains(out, "witness") {
		t.Error("want no warning while the witness can log in")
	}
	s.witnessCutOff.Store(true)
	s.expect(true, enable, "a witness could not log in", "yes", "no")
	if v := s.settled(); v.Version != 3 || v.Values["hosts.kvm-03.storage_addresses"]+v.Values["hosts.kvm-03.checked_nfs_mounts"] != "" {
		t.Errorf("want version 3, and no keys for the witness: %+v", v)
	}
	s.expect(true, "fence test kvm-02", "nfs1")

	// This is the state of a host that has joined with storage_addresses of its own.
	s.trunked.Store(true)
	s.expect(true, "config unset checked_nfs_mounts --host kvm-02", "version 4")
	s.awaitFenceTest("have not passed their check")
	s.expect(false, enable+" --dry-run", "max_connect", "yes")
	s.trunked.Store(false)
	until(t, s.Cluster, client.PathConfig, "the host's check", func(v client.Settings) bool {
		return strings.Contains(v.Values["hosts.kvm-02.checked_nfs_mounts"], "127.0.0.1:/srv/my vms")
	})
	s.awaitFenceTest("")
}

// nfsSite is a cluster whose hypervisors mount an export from a fake server.
type nfsSite struct {
	*minicluster.Cluster
	t      *testing.T
	server string            // the address and port of SSH
	env    map[string]string // of the operator's tool
	// trunked gives the mounts an option that the checks refuse.
	trunked, witnessCutOff atomic.Bool
}

func newNFSSite(t *testing.T) *nfsSite {
	s := &nfsSite{t: t, server: serveNFSFence(t)}
	s.Cluster = startWith(t, 3, func(o *minicluster.Options) {
		o.Files, o.NFS = true, s.machine
		o.Secrets = &minicluster.Secrets{BMC: "lab-bmc", Gossip: bytes.Repeat([]byte{7}, 32), Launcher: []string{"/proc/self/exe", "fence-program"}}
		o.Config = func(yaml string) string {
			return regexp.MustCompile(`(kvm-03: [^,]*),.*`).ReplaceAllString(yaml, "$1, role: witness}")
		}
	})
	pair, err := s.CA().IssueOperator("tester", pki.RoleAdmin, time.Hour)
	dir := t.TempDir()
	s.env = map[string]string{"HAVEN_SERVER": fmt.Sprint("kvm-03@", s.Hosts()[2].Addr), "HAVEN_CONFIG": dir + "/none"}
	for name, data := range map[string][]byte{"HAVEN_CA": s.CA().Pair().Cert, "HAVEN_CERT": pair.Cert, "HAVEN_KEY": pair.Key} {
		s.env[name] = dir + "/" + name
		err = errors.Join(err, os.WriteFile(s.env[name], data, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, s.Cluster, "/v1/status", "a hypervisor as master, and the newest ledger level", func(st client.Status) bool {
		return !st.Stale && st.Master != "kvm-03" && !slices.ContainsFunc(s.Hosts(), func(h *minicluster.Host) bool { return h.Ledger().Level() < ledger.Newest })
	})
	return s
}

func (s *nfsSite) machine(h *minicluster.Host) *nfssetup.Machine {
	m := &nfssetup.Machine{
		Net:        netx.Real{},
		HasAddress: func(a netip.Addr) bool { return a == h.Addr },
		Source:     func(context.Context, netip.Addr) (netip.Prefix, error) { return netip.PrefixFrom(h.Addr, 24), nil },
		MountTable: func() string {
			const mount = `3 2 0:40 / /shared rw - nfs4 nas:/srv/my\040vms rw,vers=4.2,addr=127.0.0.1`
			if s.trunked.Load() {
				return mount + ",max_connect=2"
			}
			return mount
		},
	}
	if h.ID == "kvm-03" {
		m.Net, m.MountTable = breakableNet{m.Net, &s.witnessCutOff}, func() string { return "" }
	}
	return m
}

type breakableNet struct {
	netx.Stack
	broken *atomic.Bool
}

func (n breakableNet) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if n.broken.Load() {
		return nil, errors.New("no route to host")
	}
	return n.Stack.DialContext(ctx, network, address)
}

// typedAnswers are a person's answers at a terminal.
type typedAnswers []string

func (a *typedAnswers) Line(context.Context, string) (string, error) {
	answer := (*a)[0]
	*a = (*a)[1:]
	return answer, nil
}

func (*typedAnswers) Password(context.Context, string) (string, error) { return "", os.ErrInvalid }

// expect runs the operator's tool, and checks its result. The tool has a terminal only if there are answers.
func (s *nfsSite) expect(success bool, line, want string, answers ...string) string {
	s.t.Helper()
	var out strings.Builder
	env := cli.Env{
		Args: strings.Fields(line), Stdout: &out, Stderr: &out, Now: time.Now, Hostname: os.Hostname,
		Getenv: func(name string) string { return s.env[name] },
	}
	if len(answers) > 0 {
		env.Terminal = (*typedAnswers)(&answers)
	}
	succeeded := cli.Run(s.t.Context(), env) == cli.ExitOK
	if succeeded != success || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		s.t.Fatalf("haven %s: want success %t and %q, got:\n%s", line, success, want, &out)
	}
	if succeeded {
		s.settled()
	}
	return out.String()
}

// settled returns the settings once all hosts use them.
func (s *nfsSite) settled() client.Settings {
	s.t.Helper()
	return until(s.t, s.Cluster, client.PathConfig, "current settings", func(v client.Settings) bool {
		return !v.Stale && !slices.ContainsFunc(v.Hosts, func(h client.HostSettings) bool { return !h.Current })
	})
}

// awaitFenceTest waits until the NFS device of kvm-02 fails with a problem, or passes if that is empty.
func (s *nfsSite) awaitFenceTest(problem string) {
	s.t.Helper()
	until(s.t, s.Cluster, "/v1/hosts", "the device's test", func(hosts []client.Host) bool {
		return slices.ContainsFunc(hosts[1].Devices, func(d client.DeviceStatus) bool {
			return d.Device == "nfs1" && !d.Tested.IsZero() && (d.Failed == "") == (problem == "") && strings.Contains(d.Detail, problem)
		})
	})
}

// serveNFSFence starts an SSH server that answers as "haven nfs fence" does for an admitted host, and
// returns its address.
func serveNFSFence(t *testing.T) string {
	key, keyErr := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	listener, err := netx.Real{}.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(keyErr, err); err != nil {
		t.Fatal(err)
	}
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(key)
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			answerNFSFence(t, conn, config)
			_ = conn.Close()
		}
	})
	return listener.Addr().String()
}

func answerNFSFence(t *testing.T, conn net.Conn, config *ssh.ServerConfig) {
	_, channels, _, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return // A scan of the key ends here.
	}
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		for exec := range requests {
			_ = exec.Reply(true, nil)
			switch args, mounted, _ := client.ParseNFSFenceCommand(string(exec.Payload[4:])); {
			case args[0] == "inspect":
				_ = json.NewEncoder(channel).Encode(client.NFSServerView{Seen: args[1:], Exports: []client.NFSExport{{Path: "/srv"}}})
			case args[0] == "status" && slices.Equal(mounted, []string{"/srv/my vms"}):
				fmt.Fprintln(channel, "access=admitted")
			default:
				t.Errorf("unexpected command %q for %q", args, mounted)
			}
			_, _ = channel.SendRequest("exit-status", false, make([]byte, 4))
			_ = channel.Close()
		}
	}
}
