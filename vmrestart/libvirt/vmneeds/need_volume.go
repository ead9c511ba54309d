package vmneeds

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// poolVolume is what this host's libvirt knows of a volume and its pool. It is zero when
// the pool is not defined.
type poolVolume struct {
	pool   libvirtxml.StoragePool
	active bool
	path   string // empty when the volume is not in the file system, or its path is not known yet
}

// describeVolume looks up a volume's pool. Where the pool's type fixes the volume's path,
// it does not consult the pool's list of volumes, which may be stale.
func (n Needs) describeVolume(ctx context.Context, v libvirt.Volume) (poolVolume, error) {
	return libvirt.QueryStorage(ctx, n.Client, "describe volume", func(l *lv.Libvirt) (poolVolume, error) {
		var out poolVolume
		pool, err := l.StoragePoolLookupByName(v.Pool)
		if err != nil {
			return out, err
		}
		text, err := l.StoragePoolGetXMLDesc(pool, 0)
		if err != nil {
			return out, err
		}
		if err := out.pool.Unmarshal(text); err != nil {
			return out, fmt.Errorf("parse storage pool %s: %w", v.Pool, err)
		}
		active, err := l.StoragePoolIsActive(pool)
		if err != nil {
			return out, err
		}
		out.active = active != 0
		if t := out.pool.Target; t != nil && slices.Contains([]string{"dir", "fs", "netfs", "logical", "vstorage"}, out.pool.Type) {
			out.path = filepath.Join(t.Path, v.Name)
		} else if path, err := libvirt.VolumePath(l, v); err != nil && !volumeAbsent(err) {
			return out, err
		} else if filepath.IsAbs(path) {
			out.path = path
		}
		return out, nil
	})
}

// mountingPool returns the network file system pool whose directory holds a path, and a
// description of it for a need. It reads libvirt's files, so it does not know whether the
// pool is active. The description is empty when there is no such pool.
func (n Needs) mountingPool(path string) (v poolVolume, description url.Values) {
	for _, p := range slices.Backward(n.Client.PoolDirs()) { // inner directories first
		if !strings.HasPrefix(filepath.Clean(path), p.Dir+"/") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(filepath.Dir(n.Client.Options().ConfigDir), "storage", p.Name+".xml"))
		if v = (poolVolume{}); err != nil || v.pool.Unmarshal(string(text)) != nil || v.pool.Type != "netfs" {
			continue
		}
		if source, servers := v.source(); source != "" {
			return v, url.Values{"source": {source}, "server": servers, "dir": {p.Dir}}
		}
	}
	return poolVolume{}, nil
}

// awaitsPool reports whether a path is absent only because its pool is not active, and
// the pool mounts what a need describes. A local file under the mount point never passes:
// the VM would start from it if the mount failed.
func (n Needs) awaitsPool(ctx context.Context, path, description string) bool {
	want, _ := url.ParseQuery(description) // What is unreadable matches no pool.
	v, have := n.mountingPool(path)
	if !v.sameSource(want) || have.Get("dir") != want.Get("dir") {
		return false
	}
	if _, err := n.Files.Identify(ctx, path); !pathAbsent(err) {
		return false
	}
	v, err := n.describeVolume(ctx, libvirt.Volume{Pool: v.pool.Name, Name: filepath.Base(path)})
	return err == nil && !v.active
}

// source names the network storage behind the pool, and its servers. The name is empty for
// pools whose definition does not prove that two hosts reach the same storage.
func (v poolVolume) source() (name string, servers []string) {
	s := v.pool.Source
	if s == nil || !slices.Contains([]string{"netfs", "rbd", "gluster", "iscsi", "iscsi-direct"}, v.pool.Type) {
		return "", nil
	}
	parts := []string{v.pool.Type, s.Name}
	if s.Dir != nil {
		parts = append(parts, filepath.Clean(s.Dir.Path))
	}
	for _, d := range s.Device {
		parts = append(parts, d.Path)
	}
	for _, h := range s.Host {
		addr, _ := netip.ParseAddr(h.Name)
		// Through a local Gluster server a host reaches the whole cluster's volume.
		gluster := v.pool.Type == "gluster" || (s.Format != nil && s.Format.Type == "glusterfs")
		if (h.Name == "localhost" || addr.IsLoopback()) && !gluster {
			return "", nil
		}
		servers = append(servers, strings.ToLower(h.Name))
	}
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), ":"), servers
}

// sameSource reports whether the pool has the network storage that a need describes.
func (v poolVolume) sameSource(want url.Values) bool {
	name, servers := v.source()
	if name == "" || name != want.Get("source") {
		return false
	}
	return len(servers)+len(want["server"]) == 0 || // Ceph's configuration file names them.
		slices.ContainsFunc(servers, func(s string) bool { return slices.Contains(want["server"], s) })
}

func (l *needList) addVolume(ctx context.Context, kind haven.NeedKind, v libvirt.Volume) error {
	found, err := l.describeVolume(ctx, v)
	if err != nil && !volumeAbsent(err) {
		return libvirt.WrapCallError("describe volume "+v.Name, err)
	}
	source, servers := found.source()
	value := url.Values{"source": {source}, "server": servers}
	if found.path != "" {
		id, err := l.identity(ctx, found.path)
		if err != nil {
			return err
		}
		value.Set("id", id)
		if kind != haven.NeedMedium {
			l.describeDevice(value, v.Pool+"/"+v.Name, found.path, id)
		}
	}
	if protocol := map[string]string{"rbd": "rbd", "gluster": "gluster", "iscsi-direct": "iscsi"}[found.pool.Type]; protocol != "" {
		if err := l.blockDriver(ctx, protocol); err != nil {
			return err
		}
	}
	if kind == haven.NeedDisk {
		l.poolServers(&found.pool)
	}
	if kind == NeedOptionalDisk {
		value.Set("optional", "yes")
	}
	if kind != haven.NeedMedium {
		kind = NeedVolume
	}
	l.add(kind, v.Pool+"/"+v.Name, needQuery(value))
	return nil
}

// checkVolume checks that this host has the same storage pool volume as the VM's host. An
// inactive pool can pass, because a start activates and refreshes it. home is true on the
// VM's own host.
func (n Needs) checkVolume(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	pool, name, _ := strings.Cut(need.Name, "/")
	want, err := url.ParseQuery(need.Value)
	if err != nil {
		return unknownNeedFormat(need)
	}
	what, optional := "storage pool "+pool, want.Has("optional")
	define := fmt.Sprintf("define it as on the VM's host: virsh pool-dumpxml %s there, virsh pool-define here", plain.ShellQuote(pool))
	v, err := n.describeVolume(ctx, libvirt.Volume{Pool: pool, Name: name})
	switch {
	case optional && volumeAbsent(err):
		return needMet()
	case libvirt.HasErrorCode(err, lv.ErrNoStoragePool):
		return needUnmet(what+" is not defined", define)
	case err != nil:
		return needLookupFailed(what, "storage", err)
	}
	if s := v.pool.Source; s != nil && s.Auth != nil && s.Auth.Secret != nil {
		usage := strings.Replace(s.Auth.Type, "chap", "iscsi", 1)
		if result := n.checkSecret(ctx, secretNeed(usage, s.Auth.Secret.UUID, s.Auth.Secret.Usage)); result.Met != haven.Yes {
			return result
		}
	}
	device := needMet()
	if !home && v.path != "" {
		device = n.checkDevice(ctx, v.path, want.Get("id"), want)
	}
	trusted := home || v.sameSource(want)
	dormant := !v.active && v.pool.Type != "dir"  // Its volumes appear when it starts.
	if dormant && need.Kind == haven.NeedMedium { // If the start cannot activate the pool, it must empty the drive.
		return needUnmet(what+" is not active", "start it: virsh pool-start "+plain.ShellQuote(pool))
	}
	if trusted && (dormant || v.path == "") {
		return device
	}
	result := needUnmet(fmt.Sprintf("%s does not have the same source as on the VM's host, or lacks volume %s", what, name),
		define+"; then: virsh pool-refresh "+plain.ShellQuote(pool))
	if v.path != "" {
		// An optional volume that is absent from a dormant pool may appear as another file.
		result = n.checkSameFile(ctx, sameFile{noun: "volume", path: v.path, id: want.Get("id"), optional: optional && !dormant}, trusted)
	}
	if result.Met == haven.Yes {
		return device
	}
	if result.Met == haven.No && dormant {
		return needUnmet(what+" is not active, and its definition does not show the same storage as on the VM's host",
			fmt.Sprintf("start it: virsh pool-start %s; virsh pool-autostart %[1]s", plain.ShellQuote(pool)))
	}
	return result
}

// volumeAbsent reports whether libvirt answered that it has no such volume or pool, that
// the pool is not active, or that it has no storage driver.
func volumeAbsent(err error) bool {
	return libvirt.HasErrorCode(err, lv.ErrNoStoragePool, lv.ErrNoStorageVol, lv.ErrOperationInvalid) || libvirt.DriverMissing(err)
}
