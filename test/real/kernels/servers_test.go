//go:build kernels

package kernels

import (
	"context"
	"fmt"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// nfsServer is a program that can export /srv/v4 on the server machine. Its fields are scripts.
type nfsServer struct {
	name        string
	start, stop string
	// voidsTickets is true if a client's mount removes a release that was prepared for it.
	voidsTickets bool
	// dropsOtherPrincipal is true if Prepare alone drops a client that has other credentials.
	dropsOtherPrincipal bool
}

// Both servers keep their default lease, 90 and 60 s, so that only a release ends a lock early.
// The grace period is shortened to save time.
const ganeshaConfig = `NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Grace_Period = 20; Only_Numeric_Owners = true; }
EXPORT {
  Export_Id = 1; Path = /srv/v4; Pseudo = /srv/v4; Protocols = 4; SecType = sys;
  Access_Type = RW; Squash = root_squash; PrivilegedPort = true; Anonymous_Uid = 65534; Anonymous_Gid = 65534;
  FSAL { Name = VFS; }
}`

func nfsServers() []nfsServer {
	return []nfsServer{
		{
			name:  "Linux",
			start: `mkdir -p /etc/nfs.conf.d; printf '[nfsd]\ngrace-time=20\n' >/etc/nfs.conf.d/grace.conf; systemctl start nfs-server`,
			stop:  "systemctl stop nfs-server",
		},
		{
			name: "Ganesha",
			start: fmt.Sprintf(`echo '%s' >/etc/ganesha/lab.conf; mkdir -p /run/ganesha
				systemd-run -q --collect -u ganesha -p KillSignal=SIGKILL ganesha.nfsd -F -L STDERR -f /etc/ganesha/lab.conf`, ganeshaConfig),
			stop:         "! systemctl -q is-active ganesha || systemctl stop ganesha",
			voidsTickets: true, dropsOtherPrincipal: true,
		},
	}
}

// serveWith replaces the server of /srv/v4. The hosts are left without NFS mounts, also after a reboot.
func (c *cluster) serveWith(t *testing.T, s nfsServer) {
	t.Helper()
	for _, h := range c.hosts {
		h.ensureOn(t)
		h.run(t, ": >/etc/fstab; sync /etc/fstab")
		h.unmount(t)
	}
	for _, other := range nfsServers() {
		c.server.run(t, "%s", other.stop)
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, _, _ := c.server.exec(context.Background(), "journalctl -o cat -n 15; cat /proc/locks /var/lib/nfs/etab /proc/net/rpc/*/content")
			t.Logf("log of the server:\n%s", out)
		}
	})
	c.startServer(t, s)
}

func (c *cluster) startServer(t *testing.T, s nfsServer) {
	t.Helper()
	c.server.run(t, "%s", s.start)
	c.server.await(t, "ss -Hltn sport = 2049 | grep .")
}

func (m *machine) ensureOn(t *testing.T) {
	t.Helper()
	if !m.isOn() {
		must.NoError(t, m.switchPower(true))
		m.awaitBoot(t)
	}
}

// unmount ends the machine's lock holders, and waits until it has no NFSv4 client.
func (m *machine) unmount(t *testing.T) {
	t.Helper()
	m.run(t, "touch /run/lock-holders; kill -KILL -- $(</run/lock-holders) || true; rm /run/lock-holders")
	m.await(t, "umount -a -t nfs,nfs4; ! grep -s '^v4' /proc/fs/nfsfs/servers")
}

func (m *machine) mount(t *testing.T, version string) {
	t.Helper()
	m.run(t, "mount -o vers=%s nfs:/srv/v4 /mnt/v4", version)
}
