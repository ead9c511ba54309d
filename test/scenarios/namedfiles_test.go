//go:build lab

package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// TestTransientDiskFailsOver: a VM with a transient disk restarts after each of two power failures, and only the
// last overlay is kept.
func TestTransientDiskFailsOver(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{lockLease: 6 * time.Second})
	host := s.slave()
	s.shellOn(host, "truncate -s 1M /srv/scratch.img")
	g := s.guest(host, lab.GuestConfig{Name: "kiosk", Devices: secondDisk("file", "raw", "file='/srv/scratch.img'", "<transient/>")})
	for range 2 {
		s.protected(host, g)
		before := s.nonce(g)
		s.ok(host.CutPower(t.Context()))
		s.elsewhere(2*time.Minute, g, before)
		s.ok(host.PowerOn(t.Context()))
		s.back(host, g)
		host = s.owner(g)
	}
	files, err := filepath.Glob(filepath.Join(s.lab.ExportDir(), "scratch.img.TRANSIENT-*"))
	if err != nil || len(files) != 1 {
		t.Errorf("the overlays are %v, %v; want only the present one", files, err)
	}
}

// TestSamePathOfUEFIVariables: three VMs have the path of a fourth for their variables, as after "virsh domrename".
// They reach its host by a migration, a move and a failover, and all four keep their own variables.
func TestSamePathOfUEFIVariables(t *testing.T) {
	const template, path = "/usr/share/OVMF/OVMF_VARS_4M.fd", "qemu/nvram/web_VARS.fd"
	s := newSite(t, options{lockLease: 6 * time.Second})
	source := s.slave()
	target := s.slavesBut(source)
	booted := func(g *lab.Guest, boots uint64) {
		t.Helper()
		if got := s.uefiBooted(g, boots); got.UEFIBoots != boots {
			t.Fatalf("%s reports %+v in its boot %d", g.Name, got, boots)
		}
	}
	create := func(h *lab.Host, name string) *lab.Guest {
		g, err := s.lab.NewGuest(lab.GuestConfig{Name: name, MemoryMiB: 128, Devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"})
		s.ok(err)
		s.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
		s.installBootEntry(template, varLibLibvirt(h, path))
		s.virshWith(h, "define", strings.NewReplacer("machine='pc'", "machine='q35'", "<boot dev='hd'/>",
			"<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>"+
				"<nvram template='"+template+"'>/var/lib/libvirt/"+path+"</nvram>").Replace(g.XML))
		s.virsh(h, "start", name)
		booted(g, 1)
		s.protected(h, g)
		location := firmwareOn(h, g)
		location.NVRAM = varLibLibvirt(h, path)
		s.replicatedFrom(h, g, location)
		return g
	}
	arrived := func(g *lab.Guest) {
		t.Helper()
		s.vm(3*time.Minute, g, "on "+target.Name, func(v client.VM) bool { return v.Phase == "owned" && string(v.Owner) == target.Name })
		if xml := s.virsh(target, "dumpxml", "--inactive", g.Name); !strings.Contains(xml, "web_VARS-"+g.UUID+".fd") {
			t.Fatalf("%s has no path of its own:\n%s", g.Name, xml)
		}
	}
	web := create(target, "web")

	migrated := create(source, "migrated")
	s.havenOK(source, "vm", "migrate", migrated.Name, target.Name)
	arrived(migrated)
	s.virsh(target, "destroy", migrated.Name)
	s.virsh(target, "start", migrated.Name)
	booted(migrated, 2)
	s.back(source, migrated)

	moved := create(source, "moved")
	s.havenOK(source, "vm", "shutdown", moved.Name, "--force", "--wait")
	s.havenOK(source, "vm", "migrate", moved.Name, target.Name, "--wait")
	s.havenOK(source, "vm", "start", moved.Name, "--wait")
	arrived(moved)
	booted(moved, 2)
	s.back(source, moved)

	restarted := create(source, "restarted")
	s.havenOK(source, "vm", "set", restarted.Name, "allowed_hosts="+source.Name+","+target.Name)
	s.ok(source.CutPower(t.Context()))
	booted(restarted, 2)
	if xml := s.virsh(target, "dumpxml", restarted.Name); !strings.Contains(xml, "web_VARS-"+restarted.UUID+".fd") {
		t.Errorf("%s has no path of its own:\n%s", restarted.Name, xml)
	}

	s.virsh(target, "reset", web.Name)
	booted(web, 2)
}
