package libvirt

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

const definitionWithFiles = `<domain type='kvm'><name>db</name><uuid>11111111-2222-4333-8444-555555555555</uuid>
<os><nvram>/nfs/vars.fd</nvram></os>
<devices>
<disk type='file'><source file='/nfs/db.img'/></disk>
<disk type='volume'><source pool='nfs' volume='data.img'/></disk>
<disk type='volume'><source pool='inactive' volume='other.img'/></disk>
<disk type='file'><source file='/nfs/quorum.img'/><shareable/></disk>
<memory model='nvdimm'><source><path>/nfs/pmem</path></source></memory>
<tpm><backend type='emulator' version='2.0'/></tpm>
</devices>
<seclabel type='dynamic' model='dac' relabel='yes'><label>+107:+108</label></seclabel>
</domain>`

// libvirtDirs writes files below a new root, and returns options for libvirt's directories there.
func libvirtDirs(t *testing.T, files map[string]string) (o Options, root string) {
	t.Helper()
	root = t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return Options{ConfigDir: root + "/etc/qemu", StateDir: root + "/run/qemu", LogDir: root + "/log"}, root
}

func TestActiveVMsAndTheirFilesAreReadFromStateFiles(t *testing.T) {
	o, root := libvirtDirs(t, map[string]string{
		"run/storage/nfs.xml": "<poolstate><pool type='netfs'><target><path>/pool</path></target></pool></poolstate>",
		"run/qemu/db.xml":     "<domstatus pid='7'>" + definitionWithFiles + "</domstatus>",
		"run/qemu/early.xml":  "<domstatus pid='0'>" + definitionWithFiles + "</domstatus>",
	})
	active := NewActiveVMs(o)
	vms := active.List()
	if len(vms) != 1 || vms[0].PID != 7 || vms[0].UID != 107 || vms[0].GID != 108 || !vms[0].Relabelled {
		t.Fatalf("List() = %+v", vms)
	}
	if want := []string{"/nfs/db.img", "/pool/data.img", "/nfs/vars.fd", "/nfs/pmem"}; !slices.Equal(vms[0].Owned, want) {
		t.Errorf("the owned files are %q, want %q", vms[0].Owned, want)
	}
	if want := "/var/lib/libvirt/swtpm/11111111-2222-4333-8444-555555555555"; vms[0].TPM != want {
		t.Errorf("the TPM state is %q, want %q", vms[0].TPM, want)
	}
	must.NoError(t, os.Rename(root+"/run/qemu/early.xml", root+"/run/qemu/db.xml"))
	if vms := active.List(); len(vms) != 0 {
		t.Errorf("after the file was replaced, List() = %+v", vms)
	}
}

func TestEndingOf(t *testing.T) {
	const migrated, destroyed = "1: shutting down, reason=migrated\n", "2: shutting down, reason=destroyed\n"
	for name, tt := range map[string]struct {
		job, log  string
		migration bool
	}{
		"destroyed":                      {"none", destroyed, false},
		"migrated away":                  {"migration out", destroyed + migrated + "qemu: terminating on signal 15\n", true},
		"destroyed during its migration": {"migration out", migrated + destroyed, false},
		"an earlier migration":           {"none", migrated, false},
		"target of a failed migration":   {"migration in", destroyed, true},
	} {
		o, _ := libvirtDirs(t, map[string]string{
			"etc/qemu/db.xml": "",
			"run/qemu/db.pid": "7",
			"run/qemu/db.xml": "<domstatus><job async='" + tt.job + "'/></domstatus>",
			"log/db.log":      tt.log,
		})
		if got := o.EndingOf("db"); got != (Ending{Launched: true, Migration: tt.migration}) {
			t.Errorf("%s: %+v", name, got)
		}
		if got := o.EndingOf("refused"); got != (Ending{Transient: true}) {
			t.Errorf("a refused start: %+v", got)
		}
	}
}

func TestDynamicOwnershipIsOffOnlyAfterARestart(t *testing.T) {
	for _, tt := range []struct {
		conf               string
		restarted, changes bool
	}{
		{"#dynamic_ownership = 0\n", true, true},
		{"dynamic_ownership = 1\n", true, true},
		{"user = \"qemu\"\ndynamic_ownership=0 # for NFS\n", true, false},
		{"dynamic_ownership = 0\n", false, true},
	} {
		o, root := libvirtDirs(t, map[string]string{"etc/qemu.conf": tt.conf, "run/qemu/driver.pid": "1"})
		older := root + "/run/qemu/driver.pid"
		if tt.restarted {
			older = root + "/etc/qemu.conf"
		}
		must.NoError(t, os.Chtimes(older, time.Time{}, time.Unix(1, 0)))
		if got := o.ChangesOwners(); got != tt.changes {
			t.Errorf("%+v: ChangesOwners() = %t", tt, got)
		}
	}
}
