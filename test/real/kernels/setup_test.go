//go:build kernels

package kernels

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/gobmc"
	"github.com/haven-ha/haven/test/lab/guestos"
)

const baseConfig = `cluster: lab
api: {ca_file: /etc/haven/ca.pem, cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key}
helper: {cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key, username: haven, password_file: /etc/haven/helper.password}
fencing:
  action: "off"
  pulled_plug: operator
  levels: [[bmc]]
  devices: {bmc: {driver: ipmi, username: haven, password_file: /etc/haven/bmc.password}}
hosts:
`

// slowTimers are longer than those of any profile. Even with the profile calm, the emulated
// machines can fill two cores. Calls then time out, and the probes and TLS handshakes that follow
// add to the load. It ends inside the section heartbeat.
const slowTimers = `gossip: {key_file: /etc/haven/gossip.key, probe_interval: 5s, probe_timeout: 2500ms, gossip_interval: 1s, suspicion_multiplier: 4}
raft: {heartbeat_timeout: 10s, election_timeout: 10s, lease_timeout: 10s, commit_timeout: 2s}
detection: {profile: calm, start_up_grace: 10s, report_interval: 3s, suspect_after: 10s, silence: 40s, round_interval: 5s, probe_timeout: 5s}
heartbeat:
  interval: 5s
  io_timeout: 12s
  stale_after: 25s
`

const leaseConfig = slowTimers + `  stores: [{name: v4, type: dir, path: /mnt/v4/.haven}, {name: v3, type: dir, path: /mnt/v3/.haven}]
restart: {release_nfs_locks: false, start_guard: warn}
`

// guardConfig has the built-in release, and the default start guard, which needs libvirt's hook.
const guardConfig = slowTimers + `  stores: [{name: v4, type: dir, path: /mnt/v4/.haven}]
`

// builtInConfig is the same for hosts without the hook.
const builtInConfig = guardConfig + `restart: {start_guard: warn}
`

// The release step is set up as docs/reference/nfs-ssh.md describes.
const (
	releaseConfig = `lock_release:
  - name: nfs1
    paths: [/mnt/v3, /mnt/v4]
    command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1, "{addresses}"]
    test_command: [/usr/bin/ssh, -F, /etc/haven/ssh_config, --, nfs1, --dry-run, "{addresses}"]
`
	sshConfig = `Host nfs1
  HostName 10.79.0.5
  User root
  IdentityFile /etc/haven/nfs1.key
  UserKnownHostsFile /etc/haven/known_hosts
  BatchMode yes
  ConnectTimeout 5
  # Only in the lab: the default key exchange takes seconds under emulation.
  KexAlgorithms curve25519-sha256
`
	// The log entry lets a test tell releases from dry runs.
	keyOptions = `restrict,command="echo $SSH_ORIGINAL_COMMAND >>/run/release.log; exec /usr/bin/haven nfs release-locks --ssh --allow 10.79.0.0/24" `
)

const bmcPassword = "lab-bmc"

// newClusterOf boots the NFS server and some hosts. Haven does not run yet.
func newClusterOf(t *testing.T, hosts int) *cluster {
	c := planCluster(t, hosts)
	c.boot(t)
	return c
}

// newConfinedPair boots the NFS server and two hosts with AppArmor. Haven does not run yet.
func newConfinedPair(t *testing.T) *cluster {
	c := planCluster(t, 2)
	for _, h := range c.hosts {
		h.confined = true
	}
	c.boot(t)
	return c
}

// planCluster prepares the files of the NFS server and some hosts, and starts nothing.
func planCluster(t *testing.T, hosts int) *cluster {
	dir := t.TempDir()
	c := &cluster{etc: dir + "/share/etc", mounts: versions(), server: &machine{name: "nfs", number: 5, dir: dir}}
	for i := 1; i <= hosts; i++ {
		c.hosts = append(c.hosts, &machine{name: fmt.Sprint("h", i), number: 10 + i, dir: dir})
	}
	c.writeShare(t, dir+"/share")
	return c
}

func (c *cluster) boot(t *testing.T) {
	all := append([]*machine{c.server}, c.hosts...)
	makeNetworks(t, all)
	for _, h := range c.hosts {
		serveBMC(t, h)
	}
	for _, m := range all {
		m.create(t)
	}
	for _, m := range all {
		m.awaitBoot(t)
	}
	for _, h := range c.hosts {
		h.run(t, "mount -a") // A host that asked before the server had its exports was refused.
	}
	t.Log("kernel", c.server.run(t, "uname -v"))
}

// create gives the machine a new disk, and switches it on until the test ends.
func (m *machine) create(t *testing.T) {
	local(t, m.dir, "qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", os.Getenv(imageVariable)+"/root.img", m.file(".qcow2"))
	must.NoError(t, m.switchPower(true))
	t.Cleanup(func() {
		must.NoError(t, m.switchPower(false))
		if console, _ := os.ReadFile(m.file(".console")); t.Failed() {
			t.Logf("console of %s:\n%s", m.name, console[max(0, len(console)-2000):])
		}
	})
}

// writeShare fills the directory that the machines see as /lab.
func (c *cluster) writeShare(t *testing.T, share string) {
	must.NoError(t, os.MkdirAll(c.etc, 0o755))
	must.NoError(t, os.Mkdir(share+"/units", 0o755))
	local(t, ".", "cp", "boot.sh", "../../../packaging/libvirt-hook", share)
	local(t, ".", "cp", "-r", os.Getenv(programsVariable), share+"/bin")
	local(t, "../../../packaging", "cp", "havend.service", "haven-helper.service", "haven-gate.service", share+"/units")
	write := func(name, text string) {
		must.NoError(t, os.WriteFile(filepath.Join(share, name), []byte(text), 0o644))
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(share, name))
		must.NoError(t, err)
		return string(text)
	}

	var config, names strings.Builder
	config.WriteString(baseConfig)
	names.WriteString("127.0.0.1 localhost\n10.79.0.5 nfs\n")
	for _, h := range c.hosts {
		fmt.Fprintf(&config, "  %s: {address: %s, storage_addresses: [%s], fencing: {devices: {bmc: {address: %s}}}}\n",
			h.name, h.address(), h.storageAddress(), h.bmcAddress())
		fmt.Fprintln(&names, h.storageAddress(), h.name)
	}
	write("hosts", names.String())
	write("guest.bin", string(guestos.Slow))
	write("etc/"+withBuiltIn, config.String()+builtInConfig)
	write("etc/"+withGuard, config.String()+guardConfig)
	write("etc/"+withoutRelease, config.String()+leaseConfig)
	write("etc/"+withRelease, config.String()+leaseConfig+releaseConfig)
	write("etc/helper.password", "lab-helper\n")
	write("etc/bmc.password", bmcPassword+"\n")
	for _, args := range []string{"pki init --cluster lab", "pki host --all --config haven.yaml", "pki client tester --role admin", "keys generate gossip.key"} {
		local(t, c.etc, share+"/bin/haven", strings.Fields(args)...)
	}

	for _, key := range []string{"server.key", "nfs1.key"} {
		local(t, c.etc, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "haven", "-f", key)
	}
	write("etc/ssh_config", sshConfig)
	write("etc/known_hosts", c.server.storageAddress()+" "+read("etc/server.key.pub"))
	write("etc/authorized_keys", keyOptions+read("etc/nfs1.key.pub"))
}

// makeNetworks builds the bridges in the test's own network namespace. All tests share that namespace,
// so each removes its devices.
func makeNetworks(t *testing.T, machines []*machine) {
	ip(t, "link set lo up")
	for i, network := range networks() {
		ip(t, "link add name %s address 52:54:00:00:%02x:01 up type bridge", network, i)
		deleteLinkAtEnd(t, network)
		for _, m := range machines {
			ip(t, "tuntap add %s-%s mode tap", m.name, network)
			deleteLinkAtEnd(t, m.name+"-"+network)
			ip(t, "link set %s-%s master %[2]s up", m.name, network)
		}
	}
	ip(t, "address add 10.77.0.1/24 dev mgmt")
	ip(t, "address add 10.78.0.1/24 dev bmc")
	ip(t, "address add 10.79.0.1/24 dev storage")
}

func deleteLinkAtEnd(t *testing.T, name string) {
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // t.Context has ended by now.
		defer cancel()
		if out, err := exec.CommandContext(ctx, "ip", "link", "delete", "dev", name).CombinedOutput(); err != nil {
			t.Errorf("delete %s: %v: %s", name, err, out)
		}
	})
}

func serveBMC(t *testing.T, m *machine) {
	ip(t, "address add %s/24 dev bmc", m.bmcAddress())
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(m.bmcAddress()), Port: 623})
	must.NoError(t, err)
	config := gobmc.Config{
		GUID:     [16]byte{6: 0x40, 8: 0x80, 15: byte(m.number)},
		Accounts: []gobmc.Account{{Name: "haven", Password: bmcPassword, Privilege: gobmc.Operator}},
	}
	ended := make(chan error, 1)
	go func() { ended <- gobmc.Serve(t.Context(), conn, config, m) }()
	t.Cleanup(func() { must.NoError(t, <-ended) })
}

func ip(t *testing.T, format string, args ...any) {
	t.Helper()
	local(t, ".", "ip", strings.Fields(fmt.Sprintf(format, args...))...)
}

// local runs a program outside the machines.
func local(t *testing.T, dir, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
