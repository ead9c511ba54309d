package cli_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const quorumConfig = `cluster: test
data_dir: DIR/SELF/data
gossip: {key_file: DIR/gossip.key}
api: {ca_file: DIR/ca.pem, cert_file: DIR/SELF.pem, key_file: DIR/SELF.key, socket: /run/SELF/havend.sock}
libvirt: {socket: DIR/no-libvirt}
helper: {cert_file: DIR/SELF.pem, key_file: DIR/SELF.key, username: haven, password_file: DIR/password}
fencing:
  levels: [[pdu]]
  pulled_plug: operator
  devices:
    pdu: {driver: command, command: {program: DIR/outlet, arguments: ["{action}", "{host}"], exit_on: 10, exit_off: 11}}
hosts:
`

// outletProgram is a power switch that keeps its state in files.
const outletProgram = `#!/bin/sh
state=$(dirname "$0")/$2.off
case $1 in
on) rm -f "$state" ;;
off) touch "$state" ;;
*) if [ -e "$state" ]; then exit 11; else exit 10; fi ;;
esac
`

// testQuorum runs the scripts in testdata/quorum with the shipped programs. Each has its own
// user, network, mount and PID namespaces, in which the hosts h1, h2, ... use loopback addresses.
func testQuorum(t *testing.T, bin string) {
	t.Parallel()
	namespaces := []string{"-Urnmpf", "--kill-child", "--mount-proc"}
	if out, err := exec.CommandContext(t.Context(), "unshare", append(namespaces, "true")...).CombinedOutput(); err != nil {
		t.Skipf("needs user namespaces: %v: %s", err, out)
	}
	scripts, err := filepath.Abs("testdata/quorum")
	if err != nil {
		t.Fatal(err)
	}
	for name, hosts := range map[string]int{"rejoin": 5, "recovered-twice": 3, "disk": 3, "revoke": 3} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name == "rejoin" {
				t.Skip("it takes a minute; the simulator's TestRejoinAfterRecovery is its short form")
			}
			t.Parallel()
			dir := quorumFiles(t, hosts)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			shell := []string{"sh", "-ec", `. "$0/functions.sh"; . "$0/$1.sh"`, scripts, name}
			cmd := exec.CommandContext(ctx, "unshare", append(namespaces[:3:3], shell...)...)
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + bin + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin"}
			out, err := cmd.CombinedOutput()
			if t.Logf("%s", out); err != nil {
				t.Error(err)
			}
		})
	}
}

// quorumFiles writes the configuration and the certificate of each host.
func quorumFiles(t *testing.T, hosts int) string {
	h := newStartupHost(t, "")
	h.write("outlet", outletProgram)
	must.NoError(h.t, os.Chmod(filepath.Join(h.dir, "outlet"), 0o700))
	h.write("ca.key", string(h.ca.Pair().Key))
	config := quorumConfig
	for n := 1; n <= hosts; n++ {
		config += fmt.Sprintf("  h%d: {address: 127.0.0.%[1]d}\n", n)
	}
	for n := 1; n <= hosts; n++ {
		name := fmt.Sprintf("h%d", n)
		pair, err := h.ca.IssueHost(haven.HostID(name), []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, byte(n)})}, pki.DefaultHostLifetime)
		must.NoError(h.t, err)
		h.write(name+".pem", string(pair.Cert))
		h.write(name+".key", string(pair.Key))
		h.write(name+".yaml", strings.NewReplacer("DIR", h.dir, "SELF", name).Replace(config))
	}
	return h.dir
}
