package cephtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Host is a monitor and an OSD with a CRUSH host of their own.
type Host struct {
	Monitor, OSD *Daemon
	// Sockets is the directory of their admin sockets, which have the names that they have in /run/ceph.
	Sockets string
}

// HostCluster is a running cluster of several hosts. Its fields Monitor and OSD are nil.
type HostCluster struct {
	Cluster

	daemons []*Daemon
}

// Close ends the daemons and removes the directory.
func (c *HostCluster) Close() error {
	var errs []error
	for _, d := range c.daemons {
		errs = append(errs, d.Kill())
	}
	return errors.Join(append(errs, c.Cluster.Close())...)
}

// StartHosts creates a cluster of n hosts and a manager on loopback. Its pools have a copy on each host. It returns
// once the daemons are started, and the caller must then call Close.
func StartHosts(ctx context.Context, n int) (_ *HostCluster, hosts []Host, err error) {
	dir, err := os.MkdirTemp("", "ceph-")
	if err != nil {
		return nil, nil, err
	}
	c := &HostCluster{Dir: dir, cfg: Config{Address: "127.0.0.1"}}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if err := c.prepareHosts(ctx, n); err != nil {
		return nil, nil, err
	}
	hosts = make([]Host, n)
	for i := range hosts {
		h, id := &hosts[i], "h"+strconv.Itoa(i)
		h.Sockets = filepath.Join(dir, id)
		if _, err := c.run(ctx, "ceph-mon", "--mkfs", "-i", id, "--monmap", filepath.Join(dir, "monmap"), "--keyring", c.keyring("all"), "-c", c.Conf()); err != nil {
			return nil, nil, err
		}
		if h.Monitor, err = c.startOn(h, "mon", id); err != nil {
			return nil, nil, err
		}
	}
	if _, err := c.startOn(&Host{Sockets: filepath.Join(dir, "run")}, "mgr", "x"); err != nil {
		return nil, nil, err
	}
	for i := range hosts {
		id, uuid := strconv.Itoa(i), newUUID()
		if _, err := c.Ceph(ctx, "osd", "create", uuid, id); err != nil {
			return nil, nil, err
		}
		if _, err := c.run(ctx, "ceph-osd", "-i", id, "-c", c.Conf(), "--mkfs", "--osd-uuid", uuid); err != nil {
			return nil, nil, err
		}
		if hosts[i].OSD, err = c.startOn(&hosts[i], "osd", id, "--crush-location", "root=default host=h"+id); err != nil {
			return nil, nil, err
		}
	}
	return c, hosts, nil
}

// prepareHosts writes the directories, the configuration, the keys and the monitor map.
func (c *HostCluster) prepareHosts(ctx context.Context, n int) error {
	fsid, keys := newUUID(), c.keyring("all")
	dirs := []string{"run", "log", "mgr.x"}
	monmap := []string{"monmaptool", "--create", "--fsid", fsid, filepath.Join(c.Dir, "monmap")}
	commands := [][]string{
		{"ceph-authtool", c.keyring("admin"), "--create-keyring", "--gen-key", "-n", "client.admin", "--cap", "mon", "allow *", "--cap", "osd", "allow *", "--cap", "mgr", "allow *"},
		{"ceph-authtool", keys, "--create-keyring", "--gen-key", "-n", "mon.", "--cap", "mon", "allow *", "--import-keyring", c.keyring("admin")},
		{"ceph-authtool", keys, "--gen-key", "-n", "mgr.x", "--cap", "mon", "allow profile mgr", "--cap", "osd", "allow *"},
	}
	var addresses []string
	for i := range n {
		free, err := freeAddress()
		if err != nil {
			return err
		}
		id := strconv.Itoa(i)
		addresses, dirs = append(addresses, "v2:"+free), append(dirs, "h"+id, "osd."+id)
		monmap = append(monmap, "--addv", "h"+id, "[v2:"+free+"]")
		commands = append(commands, []string{"ceph-authtool", keys, "--gen-key", "-n", "osd." + id, "--cap", "mon", "allow profile osd", "--cap", "mgr", "allow profile osd", "--cap", "osd", "allow *"})
	}
	for _, d := range dirs {
		if err := os.Mkdir(filepath.Join(c.Dir, d), 0o700); err != nil {
			return err
		}
	}
	conf := strings.NewReplacer(
		"default_size = 1", "default_size = "+strconv.Itoa(n),
		"default_min_size = 1", "default_min_size = 0\nosd_pool_default_pg_autoscale_mode = off\nmgr_initial_modules = iostat",
		"lease_ratio = 180", "lease_ratio = 0.3", // Writes wait for the lease of an OSD that hangs.
		"chooseleaf_type = 0", "chooseleaf_type = 1",
		"mon_initial_members = a\n", "",
		c.Dir+"/mon\n", c.Dir+"/$name\n",
		c.Dir+"/osd\n", c.Dir+"/$name\nkeyring = "+keys+"\n",
	).Replace(c.config(fsid, strings.Join(addresses, "],[")))
	conf += fmt.Sprintf("[mgr]\nmgr_data = %s/$name\nkeyring = %s\n", c.Dir, keys)
	if err := os.WriteFile(c.Conf(), []byte(conf), 0o600); err != nil {
		return err
	}
	for _, command := range append(commands, monmap) {
		if _, err := c.run(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}

func (c *HostCluster) startOn(h *Host, kind, id string, args ...string) (*Daemon, error) {
	command := []string{"ceph-" + kind, "-i", id, "-c", c.Conf(), "-f", "--admin-socket", filepath.Join(h.Sockets, "$cluster-$name.asok")}
	d := c.daemon(kind+"."+id, append(command, args...)...)
	c.daemons = append(c.daemons, d)
	return d, d.Start()
}
