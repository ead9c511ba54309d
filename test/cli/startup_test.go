package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// startupHost is one host with its files. Each of its programs runs in new user, network,
// mount and UTS namespaces, in which the host is called kvm-01.example.com.
type startupHost struct {
	t        *testing.T
	bin, dir string
	ca       *pki.CA
	prepare  string // shell commands that run in the namespaces, before the program
}

const startupConfig = `cluster: test
data_dir: DIR/data
gossip: {key_file: DIR/gossip.key}
api: {ca_file: DIR/ca.pem, cert_file: DIR/host.pem, key_file: DIR/host.key, socket: /run/haven/havend.sock}
libvirt: {socket: DIR/no-libvirt}
helper: {cert_file: DIR/host.pem, key_file: DIR/host.key, username: haven, password_file: DIR/password}
hosts: {kvm-01: {address: 127.0.0.1}}
`

func newStartupHost(t *testing.T, bin string) *startupHost {
	h := &startupHost{t: t, bin: bin, dir: t.TempDir()}
	var err error
	h.ca, err = pki.NewCA("test", time.Hour)
	must.NoError(h.t, err)
	h.write("ca.pem", string(h.ca.Pair().Cert))
	h.write("gossip.key", base64.StdEncoding.EncodeToString(make([]byte, 32)))
	h.write("password", "s3cret")
	h.configure("", "")
	h.issue("kvm-01", time.Hour)
	return h
}

func (h *startupHost) write(name, text string) {
	path := filepath.Join(h.dir, name)
	must.NoError(h.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.NoError(h.t, os.WriteFile(path, []byte(text), 0o600))
}

func (h *startupHost) configure(old, with string) {
	h.write("haven.yaml", strings.ReplaceAll(strings.Replace(startupConfig, old, with, 1), "DIR", h.dir))
}

func (h *startupHost) issue(name haven.HostID, lifetime time.Duration) {
	pair, err := h.ca.IssueHost(name, []netip.Addr{netip.MustParseAddr("127.0.0.1")}, lifetime)
	must.NoError(h.t, err)
	h.write("host.pem", string(pair.Cert))
	h.write("host.key", string(pair.Key))
}

func (h *startupHost) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	h.t.Cleanup(cancel)
	script := "ip link set lo up; mount -t tmpfs none /run; hostname kvm-01.example.com\n" + h.prepare + "\nexec \"$@\" --config haven.yaml"
	args := strings.Fields(line)
	args[0] = filepath.Join(h.bin, args[0])
	cmd := exec.CommandContext(ctx, "unshare", append([]string{"-Urnmu", "sh", "-ec", script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = h.dir, []string{"PATH=" + os.Getenv("PATH") + ":/usr/sbin:/sbin"}
	return cmd
}

// expect runs a program to its end, and compares its exit code and output.
func (h *startupHost) expect(line string, code int, want string) {
	h.t.Helper()
	cmd := h.command(line)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !bytes.Contains(out, []byte(want)) || bytes.Contains(out, []byte("goroutine ")) || bytes.Contains(out, []byte("haven-check-")) {
		h.t.Errorf("%s: %v; want exit code %d and %q in:\n%s", line, err, code, want, out)
	}
}

// start runs a service until it reports that it is ready, and until it logs the text. The
// returned function stops it.
func (h *startupHost) start(line, logs string) (stop func()) {
	h.t.Helper()
	socket := filepath.Join(h.bin, fmt.Sprintf("notify-%p", h))
	notify, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket})
	must.NoError(h.t, err)
	cmd := h.command(line)
	cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+socket)
	stderr, err := cmd.StderrPipe()
	must.NoError(h.t, err)
	must.NoError(h.t, cmd.Start())
	logged, ended := make(chan struct{}), make(chan string, 1)
	go func() {
		log, found := "", false
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			if log += lines.Text() + "\n"; !found && strings.Contains(log, logs) {
				found = true
				close(logged)
			}
		}
		_ = notify.Close()
		ended <- log
	}()
	if _, err := notify.Read(make([]byte, 100)); err != nil {
		h.t.Fatalf("%s did not start:\n%s", line, <-ended)
	}
	select {
	case <-logged:
	case log := <-ended:
		h.t.Fatalf("%s did not log %q:\n%s", line, logs, log)
	}
	return func() {
		h.t.Helper()
		must.NoError(h.t, cmd.Process.Signal(syscall.SIGTERM))
		if log, err := <-ended, cmd.Wait(); err != nil {
			h.t.Errorf("%s: %v\n%s", line, err, log)
		}
		must.NoError(h.t, os.Remove(socket))
	}
}

// withLedger runs the agent until it has a ledger.
func (h *startupHost) withLedger() { h.start("havend", "host registered")() }

// files returns the content of each file and directory of the host.
func (h *startupHost) files() map[string]string {
	all := map[string]string{}
	must.NoError(h.t, filepath.WalkDir(h.dir, func(path string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(path) // A directory has none.
		all[path] = string(data)
		return err
	}))
	return all
}

func (h *startupHost) damageLog(damage func(data []byte) []byte) {
	h.withLedger()
	data, err := os.ReadFile(filepath.Join(h.dir, "data/raft/log.db"))
	must.NoError(h.t, err)
	h.write("data/raft/log.db", string(damage(data)))
}

// testStartup checks one rule: the checks pass if and only if the
// agent starts, and a failure names its cause.
func testStartup(t *testing.T, bin string) {
	t.Parallel()
	if out, err := exec.CommandContext(t.Context(), "unshare", "-Urnmu", "mount", "-t", "tmpfs", "none", "/run").CombinedOutput(); err != nil {
		t.Skipf("needs user namespaces: %v: %s", err, out)
	}
	t.Run("failures", func(t *testing.T) { startupFailures(t, bin) })

	t.Run("the checks change nothing", func(t *testing.T) {
		h := newStartupHost(t, bin)
		for range 2 { // without and with a ledger
			before := h.files()
			h.expect("havend --check", 0, "0 errors")
			h.expect("haven-helper --check", 0, "0 errors")
			h.expect("haven config check", 0, "0 errors")
			if !maps.Equal(before, h.files()) {
				t.Error("a check changed the host's files")
			}
			h.withLedger()
		}
		defer h.start("havend", "")()
		h.expect("havend --check", 0, "0 errors")
		h.expect("havend", 1, "another agent")
		h.expect("havend --check --boot-id nowhere", 1, "read boot id")
		h.expect("havend --boot-id nowhere", 1, "read boot id")
	})

	t.Run("files of a company CA", func(t *testing.T) {
		if _, err := exec.LookPath("openssl"); err != nil {
			t.Skip(err)
		}
		h := newStartupHost(t, bin)
		for _, key := range []string{"openssl genrsa -traditional 2048", "openssl ecparam -genkey -name prime256v1"} {
			issue := exec.CommandContext(t.Context(), "sh", "-ec", key+` >host.key
openssl req -x509 -newkey rsa:2048 -nodes -keyout root.key -out root.pem -subj /CN=root
openssl req -x509 -newkey rsa:2048 -nodes -keyout sub.key -out sub.pem -subj /CN=sub -CA root.pem -CAkey root.key
openssl req -x509 -key host.key -out leaf.pem -subj /CN=kvm-01 -CA sub.pem -CAkey sub.key \
	-addext basicConstraints=CA:false -addext subjectAltName=DNS:kvm-01,URI:haven://test/host/kvm-01
openssl x509 -in root.pem -outform der -out ca.pem
cat leaf.pem sub.pem >host.pem`)
			issue.Dir = h.dir
			if out, err := issue.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, program := range []string{"havend", "haven-helper"} {
				h.expect(program+" --check", 0, "0 errors")
				h.start(program, "")()
			}
		}
	})

	t.Run("the tool without havend", func(t *testing.T) {
		h := newStartupHost(t, bin)
		h.prepare = "mount --bind /dev/null " + filepath.Join(bin, "havend")
		h.expect("haven config check", 0, "the agent's start-up was not tested")
		h.issue("kvm-01", -time.Minute)
		h.expect("haven config check", 1, "expired")
	})

	t.Run("every command prints the errors", func(t *testing.T) {
		h := newStartupHost(t, bin)
		h.configure("cluster: test", "cluster: test\nfencing: {action: false}")
		for line, code := range map[string]int{
			"havend": 1, "havend --give-back": 1, "havend --recover-quorum me": 1, "havend --examine": 0, "haven-helper": 1, "haven-helper --check": 1,
			"haven config check -o json": 1, "haven status": 3, "haven pki host --all": 1, "haven store check nfs1": 1,
		} {
			h.expect(line, code, "turns a bare off into false")
		}
	})
}

func startupFailures(t *testing.T, bin string) {
	shell := func(commands string) func(*startupHost) { return func(h *startupHost) { h.prepare = commands } }
	file := func(name, text string) func(*startupHost) { return func(h *startupHost) { h.write(name, text) } }
	key := func(old, with string) func(*startupHost) { return func(h *startupHost) { h.configure(old, with) } }
	const mountData = "mkdir -p data; mount -t tmpfs none data -o "
	for _, tt := range []struct {
		name, want string
		setUp      func(*startupHost)
	}{
		{"unknown host", "is not in the hosts section", func(h *startupHost) { // A host that is only renamed keeps its address, and with it its name.
			h.configure("127.0.0.1", "192.0.2.7")
			h.prepare = "hostname kvm-09"
		}},
		{"address of another machine", "192.0.2.7", key("127.0.0.1", "192.0.2.7")},
		{"certificate of another host", "certificate of host kvm-02, not of host kvm-01", func(h *startupHost) { h.issue("kvm-02", time.Hour) }},
		{"expired certificate", "expired", func(h *startupHost) { h.issue("kvm-01", -time.Minute) }},
		{"wrong key", "does not belong to the certificate", func(h *startupHost) { h.write("host.key", string(h.ca.Pair().Key)) }},
		{"encrypted key", "is encrypted", file("host.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAA==\n-----END ENCRYPTED PRIVATE KEY-----\n")},
		{"readable key", "0644", shell("chmod 644 host.key")},
		{"missing certificate", "no such file", shell("rm -f host.pem")},
		{"other cluster", "is for cluster", key("cluster: test", "cluster: other")},
		{"other CA", "unknown authority", func(h *startupHost) { h.write("ca.pem", string(newStartupHost(h.t, bin).ca.Pair().Cert)) }},
		{"bad gossip key", "is not 16, 24 or 32 bytes in base64", file("gossip.key", "short")},
		{"bad mail CA", "no certificate", key("hosts:", "notify: {email: {name: a, server: 127.0.0.1, from: a@b.c, to: a@b.c, ca_file: DIR/password}}\nhosts:")},
		{"full data directory", "no space left", shell(mountData + "size=64k; head -c 65536 /dev/zero >data/filler")},
		{"no inodes", "no space left", shell(mountData + "nr_inodes=2")},
		{"read-only data directory", "read-only file system", shell(mountData + "ro")},
		{"data directory is a file", "not a directory", file("data", "")},
		{"lock is a directory", "is a directory", file("data/lock/a", "")},
		{"damaged identity", "identity.json is damaged", file("data/identity.json", "{")},
		{"damaged journal", "orders.json is damaged", file("data/orders.json", "{")},
		{"Raft log is no database", "open raft log", file("data/raft/log.db", strings.Repeat("x", 1<<16))},
		{"Raft log is cut off", "damaged", func(h *startupHost) { h.damageLog(func(d []byte) []byte { return d[:2*os.Getpagesize()] }) }},
		{"Raft log has lost its pages", "damaged", func(h *startupHost) {
			h.damageLog(func(d []byte) []byte { clear(d[2*os.Getpagesize():]); return d })
		}},
		{"file in place of the socket", "is not a socket", shell("mkdir /run/haven; touch /run/haven/havend.sock")},
		{"read-only socket directory", "read-only file system", shell("mount -o remount,ro /run")},
		{"file in place of the migration directory", "not a directory", shell("mkdir /run/haven; touch /run/haven/migrate")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newStartupHost(t, bin)
			tt.setUp(h)
			for _, line := range []string{"havend --check", "haven config check", "havend"} {
				h.expect(line, 1, tt.want)
			}
		})
	}
}
