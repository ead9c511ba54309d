//go:build lab

package packages

import (
	"fmt"
	"os"
	"strings"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat/rados/cephtest"
)

// cephConf leaves every timer at its default. A pool has three copies and needs two.
const cephConf = `[global]
fsid = 0f3a9c1e-7b52-4d86-9e41-5c2d8a6b7f10
mon_host = 10.2.0.11,10.2.0.12,10.2.0.13
public_network = 10.2.0.0/24
auth_allow_insecure_global_id_reclaim = false
osd_pool_default_pg_autoscale_mode = off
# The disk of each OSD is a sparse file.
bluestore_block_size = 4G
`

const createCephKeys = `cd /etc/ceph
ceph-authtool -C ceph.client.admin.keyring -g -n client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
ceph-authtool -C mon.keyring -g -n mon. --cap mon 'allow *' --import-keyring ceph.client.admin.keyring`

const createMonitor = `dir=/var/lib/ceph/mon/ceph-$(hostname)
monmaptool --create --fsid $(ceph-conf fsid) /tmp/monmap \
	$(for n in 1 2 3; do echo --addv kvm-0$n "[v2:10.2.0.1$n:3300,v1:10.2.0.1$n:6789]"; done)
ceph-mon --mkfs -i $(hostname) --monmap /tmp/monmap --keyring /etc/ceph/mon.keyring
chown -R ceph: $dir /var/log/ceph
systemctl enable --now ceph-mon@$(hostname)`

const createManagerAndOSD = `dir=/var/lib/ceph/mgr/ceph-$(hostname)
mkdir -p $dir
ceph auth get-or-create mgr.$(hostname) mon 'allow profile mgr' osd 'allow *' mds 'allow *' -o $dir/keyring
uuid=$(cat /proc/sys/kernel/random/uuid)
id=$(ceph osd new $uuid)
dir=/var/lib/ceph/osd/ceph-$id
mkdir -p $dir
ceph auth get-or-create osd.$id mon 'allow profile osd' mgr 'allow profile osd' osd 'allow *' -o $dir/keyring
ceph-osd -i $id --mkfs --osd-uuid $uuid
chown -R ceph: /var/lib/ceph /var/log/ceph
systemctl enable --now ceph-mgr@$(hostname) ceph-osd@$id`

// cephSecret is libvirt's secret with the key of QEMU's Ceph user.
const cephSecret = "7d1e4b90-3c6a-4f25-8b17-9a0e5d2c6f48"

const defineCephSecret = `echo "<secret><uuid>` + cephSecret + `</uuid><usage type='ceph'><name>libvirt</name></usage></secret>" >/tmp/secret.xml
virsh secret-define /tmp/secret.xml
ceph auth get-key client.libvirt >/tmp/key
virsh secret-set-value ` + cephSecret + ` --file /tmp/key`

// cephIsWhole succeeds if all monitors and OSDs are up, and every object has its three copies.
const cephIsWhole = `timeout 10 ceph status >/tmp/ceph; cat /tmp/ceph; grep -q '3 osds: 3 up' /tmp/ceph
grep -E 'mon: 3 daemons, quorum (kvm-0.,){2}kvm-0.' /tmp/ceph; timeout 10 ceph pg stat | grep -E '^([0-9]+) pgs: \1 active\+clean;'`

// installCeph runs a monitor, a manager and an OSD on each host with Debian's units, and creates the pool vms.
// It returns the test's own client, whose address is 10.2.0.1.
func (s *site) installCeph() *cephtest.Cluster {
	s.t.Helper()
	first := s.hosts["kvm-01"]
	mapper := must.Value(os.ReadFile("rbd-map.sh"))(s.t)
	for _, m := range s.hosts {
		m.write("/etc/ceph/ceph.conf", cephConf)
		m.write("/usr/local/bin/rbd", string(mapper))
		m.run("chmod 644 /etc/ceph/ceph.conf; chmod 755 /usr/local/bin/rbd")
		// Ceph tells two runs of a daemon apart by their process IDs, which a container repeats at each boot.
		m.run("echo CEPH_USE_RANDOM_NONCE=true >>/etc/default/ceph")
	}
	first.run(createCephKeys)
	s.copyKeyrings()
	s.onEach(createMonitor)
	s.onEach(createManagerAndOSD)
	first.run("ceph osd pool create vms 32; rbd pool init vms; ceph auth get-or-create client.libvirt mon 'profile rbd' osd 'profile rbd pool=vms'")
	first.run("test $(ceph osd pool get vms size | tr -dc 0-9)$(ceph osd pool get vms min_size | tr -dc 0-9) = 32")
	s.onEach(defineCephSecret)
	first.comes(cephIsWhole)

	client := &cephtest.Cluster{Dir: s.t.TempDir()}
	must.NoError(s.t, os.WriteFile(client.Conf(), []byte(cephConf+"keyring = "+first.path("/etc/ceph/ceph.client.admin.keyring")+"\n"), 0o600))
	return client
}

// copyKeyrings copies the keyrings of kvm-01 to the other hosts.
func (s *site) copyKeyrings() {
	s.t.Helper()
	for _, name := range s.names()[1:] {
		mustRun(s.t, "sh", "-ec", fmt.Sprintf("cp -p %s/*.keyring %s", s.hosts["kvm-01"].path("/etc/ceph"), s.hosts[name].path("/etc/ceph")))
	}
}

// onEach runs a line of shell on one host after the other.
func (s *site) onEach(line string) {
	s.t.Helper()
	for _, name := range s.names() {
		s.hosts[name].run(line)
	}
}

// storageAddress returns a host's address on Ceph's network.
func storageAddress(name string) string { return "10.2.0.1" + strings.TrimPrefix(name, "kvm-0") }

// connectStorage plugs a machine that has begun to boot into Ceph's network.
func (m *machine) connectStorage(n string) {
	m.t.Helper()
	mustRun(m.t, "ip", "link", "add", m.storagePort(), "up", "master", "san", "type", "veth", "peer", "name", "eth1", "address", "02:00:00:00:02:1"+n, "netns", fmt.Sprint(m.pid))
	mustRun(m.t, "nsenter", "-t", fmt.Sprint(m.pid), "-n", "sh", "-ec", "ip addr add 10.2.0.1"+n+"/24 dev eth1; ip link set eth1 up")
}
