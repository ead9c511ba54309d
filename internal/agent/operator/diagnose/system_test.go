package diagnose

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// Each case changes the files of a RHEL host.
func TestDoctorReportsWrongSystemSettings(t *testing.T) {
	type files = map[string]string // An empty file is left out.
	const (
		enforce, useNFS = "sys/fs/selinux/enforce", "sys/fs/selinux/booleans/virt_use_nfs"
		mounts, qemu    = "proc/self/mountinfo", "etc/libvirt/qemu.conf"
		kdump, sender   = "etc/kdump.conf", "usr/libexec/fence_kdump_send"
		ceph            = "etc/ceph/ceph.conf"
		nfs             = "22 1 8:1 / / rw - xfs /dev/sda1 rw\n40 22 0:50 / /vms rw - nfs4 nas:/vms rw,vers=4.2"
		localDump       = "path /var/crash\n#nfs nas:/dumps\n#fence_kdump_nodes node1 node2\n"
	)
	for name, tt := range map[string]struct {
		files  files
		change func(*config.Config)
		want   string
	}{
		"all set":        {},
		"NFS denied":     {files: files{useNFS: "0 0"}, want: "fail disks: SELinux .* /vms .*setsebool -P virt_use_nfs on"},
		"only pending":   {files: files{useNFS: "0 1"}, want: "fail disks: SELinux"},
		"no disks there": {files: files{useNFS: "0 0", mounts: "40 22 0:50 / /iso rw - nfs nas:/iso rw"}, want: "warn disks: SELinux .* /iso"},
		"permissive":     {files: files{useNFS: "0 0", enforce: "0"}},
		"no SELinux":     {files: files{useNFS: "", enforce: ""}},
		"no sVirt":       {files: files{useNFS: "0 0", qemu: `security_driver="none"`}},
		"unconfined":     {files: files{useNFS: "0 0", qemu: "security_default_confined = 0"}},
		"context mount":  {files: files{useNFS: "0 0", mounts: nfs + ",context=system_u:object_r:svirt_image_t:s0"}},
		"labelled NFS":   {files: files{useNFS: "0 0", mounts: nfs + ",seclabel"}},

		"mount gives up":  {files: files{"etc/fstab": "nas:/vms /vms nfs hard,_netdev"}, want: "warn disks: /vms .*does not keep trying.*option bg"},
		"mounted by hand": {files: files{"etc/fstab": ""}, want: "warn disks: /vms is not mounted at boot"},
		"store not mounted": {files: files{mounts: "22 1 8:1 / / rw - xfs /dev/sda1 rw"}, want: "fail stores: store vms: /vms is not mounted .*'mount /vms'", change: func(c *config.Config) {
			c.Heartbeat.Stores = []config.Store{{Name: "vms", Type: "dir", Path: "/vms/.haven"}}
		}},

		"local dump":     {files: files{kdump: localDump}, want: "fail fencing: .*no network.*'fence_kdump_nodes 10.0.0.2'"},
		"empty nodes":    {files: files{kdump: `fence_kdump_nodes "" # later`}, want: "fail fencing: .*no fence_kdump_nodes"},
		"no sender":      {files: files{sender: ""}, want: "fail fencing: .*not installed.*dnf install fence-agents-kdump"},
		"dump over SSH":  {files: files{kdump: "ssh dump@nas"}, want: "warn fencing: .*may not reach"},
		"dump by dracut": {files: files{kdump: `dracut_args --mount "nas:/d /d nfs defaults"`}, want: "warn fencing: .*may not reach"},
		"own network":    {files: files{kdump: localDump, "etc/sysconfig/kdump": `KDUMP_COMMANDLINE_APPEND="rd.neednet=1"`}, want: "warn fencing"},
		"Debian":         {files: files{kdump: "", sender: ""}},
		"kdump is off":   {files: files{kdump: localDump}, change: func(c *config.Config) { c.Fencing.Kdump.Enabled = false }},

		"no ceph.conf": {files: files{ceph: ""}, want: "fail fencing: fence device rbd needs /etc/ceph/ceph.conf"},
		"another file": {files: files{ceph: ""}, change: func(c *config.Config) {
			c.Hosts["b"].Fencing.Devices["rbd"] = config.Device{Driver: "ceph", Ceph: config.Ceph{Conf: "/etc/haven/ceph.conf"}}
		}},
		"witness": {files: files{useNFS: "0 0", kdump: localDump, ceph: ""}, change: func(c *config.Config) {
			c.Hosts["a"] = config.Host{Role: haven.RoleWitness}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			all := files{enforce: "1", useNFS: "1 1", mounts: nfs, kdump: localDump + "fence_kdump_nodes b", sender: "ELF", ceph: "[global]"}
			all["etc/fstab"] = "nas:/vms /vms nfs bg"
			maps.Copy(all, tt.files)
			maps.DeleteFunc(all, func(_, text string) bool { return text == "" })
			for file, text := range all {
				path := filepath.Join(root, file)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			other := config.Host{Role: haven.RoleHypervisor, Address: netip.MustParseAddr("10.0.0.2")}
			other.Fencing.Storage, other.Fencing.Devices = []string{"rbd"}, map[string]config.Device{"rbd": {Driver: "ceph"}}
			cfg := &config.Config{Hosts: map[haven.HostID]config.Host{"a": {Role: haven.RoleHypervisor}, "b": other}}
			cfg.Fencing.Kdump.Enabled = true
			if tt.change != nil {
				tt.change(cfg)
			}
			read, err := NewMachine(root).Examine(t.Context(), "", cfg, "a")
			if err != nil {
				t.Fatal(err)
			}
			var stores []doctor.Store
			for _, s := range cfg.Heartbeat.Stores {
				stores = append(stores, doctor.Store{Name: s.Name, Error: "no store identity"})
			}
			report := doctor.Examine(doctor.Collected{Facts: []doctor.Facts{
				{Host: "a", System: read.System, Stores: stores},
				{Host: "b", Disks: []doctor.DiskDir{{Mount: doctor.Mount{Point: "/vms", Type: "nfs4"}}}},
			}})
			var got []string
			for _, f := range report.Findings {
				if f.Weight != doctor.OK && (f.Check == "disks" || f.Check == "stores" || f.Check == "fencing") {
					got = append(got, fmt.Sprintf("%s %s: %s %s", f.Weight, f.Check, f.Found, f.Advice))
				}
			}
			if len(got) != min(len(tt.want), 1) || !regexp.MustCompile("^"+tt.want).MatchString(strings.Join(got, "")) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
