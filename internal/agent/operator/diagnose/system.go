package diagnose

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/sys/mountpoint"
	"github.com/haven-ha/haven/storagebeat"
)

// system reads the operating system's settings. None of them matters on a witness.
func (m *Machine) system(cfg *config.Config, host haven.HostID, mountinfo string) doctor.System {
	if self, _ := cfg.Host(host); self.Role == haven.RoleWitness {
		return doctor.System{}
	}
	s := doctor.System{
		SELinuxBlocks: m.selinuxBlocks(mountinfo), Kdump: m.kdump(cfg, host), NoCephConf: m.noCephConf(cfg),
		FragileMounts: mountpoint.FindFragile(os.DirFS(m.root)), UnmountedStores: m.unmountedStores(cfg),
	}
	if m.Tunnelled != nil {
		s.Tunnelled = m.Tunnelled()
	}
	return s
}

func (m *Machine) unmountedStores(cfg *config.Config) (points map[string]string) {
	for _, s := range cfg.Heartbeat.Stores {
		if s.Type != storagebeat.TypeDir {
			continue
		}
		if point := m.finder.Unmounted(context.Background(), s.Path); point != "" { // The finder has its own timeout.
			if points == nil {
				points = map[string]string{}
			}
			points[s.Name] = point
		}
	}
	return points
}

// selinuxBlocks returns the NFS mount points that a confined QEMU may not use.
func (m *Machine) selinuxBlocks(mountinfo string) []string {
	enforcing := strings.TrimSpace(m.readText("sys/fs/selinux/enforce")) == "1"
	// A boolean's file has its current value and then its pending one.
	denied := strings.HasPrefix(m.readText("sys/fs/selinux/booleans/virt_use_nfs"), "0")
	qemu := m.readText("etc/libvirt/qemu.conf")
	driver := setting(qemu, "security_driver")
	confined := (driver == "" || strings.Contains(driver, "selinux")) && setting(qemu, "security_default_confined") != "0"
	if !enforcing || !denied || !confined {
		return nil
	}
	return doctor.UnlabelledNFS(mountinfo)
}

func (m *Machine) kdump(cfg *config.Config, host haven.HostID) *doctor.Kdump {
	if _, err := os.Stat(m.path("etc/kdump.conf")); err != nil || !cfg.Fencing.Kdump.Enabled {
		return nil
	}
	sender, err := os.Stat(m.path("usr/libexec/fence_kdump_send"))
	k := &doctor.Kdump{SenderInstalled: err == nil && sender.Mode()&0o111 != 0}
	for line := range strings.Lines(m.readText("etc/kdump.conf")) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(strings.ReplaceAll(line, `"`, ""))
		if len(words) == 0 {
			continue
		}
		switch words[0] {
		case "fence_kdump_nodes":
			k.Nodes = words[1:]
		case "nfs", "ssh":
			k.HasOtherNetwork = true
		case "dracut_args":
			k.HasOtherNetwork = k.HasOtherNetwork || slices.Contains(words, "nfs") || slices.Contains(words, "nfs4")
		}
	}
	k.HasOtherNetwork = k.HasOtherNetwork || strings.Contains(setting(m.readText("etc/sysconfig/kdump"), "KDUMP_COMMANDLINE_APPEND"), "rd.neednet")
	for _, id := range cfg.HostIDs() {
		if id != host {
			k.Peers = append(k.Peers, cfg.Hosts[id].Address.String())
		}
	}
	return k
}

// noCephConf returns the Ceph fence devices that need /etc/ceph/ceph.conf, if that file is missing. It
// skips devices that name their own file, which the configuration check covers, and devices with a custom
// program, which may not need the file.
func (m *Machine) noCephConf(cfg *config.Config) (devices []string) {
	if m.readText("etc/ceph/ceph.conf") != "" {
		return nil
	}
	for _, id := range cfg.Hypervisors() {
		f := cfg.Hosts[id].Fencing
		for _, name := range f.Storage {
			if d := f.Devices[name]; d.Driver == "ceph" && d.Ceph.Conf == "" && d.Ceph.ProgramPath() == (config.Ceph{}).ProgramPath() {
				devices = append(devices, name)
			}
		}
	}
	slices.Sort(devices)
	return slices.Compact(devices)
}
