//go:build lab

package scenarios

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// definitionCase is an ordinary VM that is hard to restart on another host.
type definitionCase struct {
	name string
	// start makes the VM run on its home. It returns a further check for after the failover, or nil.
	start func(d *definitions, g *lab.Guest) (after func(owner *lab.Host))
	// lacks is what the other hosts lack, so that it must stay down; empty if it must run again.
	lacks string
}

const luksSecret = "5b1d0c1e-0000-4000-8000-000000000001"

var definitionCases = []definitionCase{
	{name: "uefi", start: (*definitions).uefi}, // first, because it boots longest
	{name: "tpm-local", start: (*definitions).tpmLocal},
	{name: "luks", start: (*definitions).luks, lacks: luksSecret},
	{name: "thin", start: (*definitions).thin, lacks: "/var/lib/libvirt/images/base.img"},
	{name: "old-copy", start: (*definitions).oldCopy, lacks: "/var/lib/libvirt/images/old-copy.img"},
	{name: "lv", start: (*definitions).lv},
	{name: "seed", start: (*definitions).seed},
	{name: "vnc-port", start: (*definitions).vncPort},
	{name: "volume", start: (*definitions).volume},
	{name: "transient", start: (*definitions).transient},
	{name: "pivoted", start: (*definitions).pivoted},
}

// definitions is a cluster with all these VMs on one host.
type definitions struct {
	*site
	home   *lab.Host
	guests map[string]*lab.Guest
	// disks stand for the same guests where the lab reads what they write.
	disks map[string]*lab.Guest
}

// TestDefinitions: the plan is true. A host with awkward VMs loses its power. Those for
// which the plan named a host run again with their own data. For each of the others, plan,
// vms and doctor said beforehand what is missing, and it does not start.
func TestDefinitions(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{more: "restart: {shared_paths: [/run/vg0]}", env: installLVMHook})
	d := &definitions{site: s, home: s.slave(), guests: map[string]*lab.Guest{}, disks: map[string]*lab.Guest{}}
	after := map[string]func(*lab.Host){}
	for _, c := range definitionCases {
		g, err := s.lab.NewGuest(lab.GuestConfig{Name: c.name, Slow: true})
		s.ok(err)
		d.guests[c.name], d.disks[c.name] = g, g
		after[c.name] = c.start(d, g)
	}
	s.uefiBooted(d.guests["uefi"], 1)
	s.replicated(d.home, d.guests["uefi"], true, false)
	s.replicated(d.home, d.guests["tpm-local"], false, true)
	d.checkWarnings()

	before := map[string]uint32{}
	for _, c := range definitionCases {
		if c.lacks == "" && c.name != "uefi" {
			d.writes(d.disks[c.name])
			before[c.name] = s.nonce(d.disks[c.name])
		}
	}
	s.ok(d.home.CutPower(t.Context()))
	for _, c := range definitionCases {
		if c.lacks != "" {
			continue
		}
		g := d.guests[c.name]
		if nonce, ok := before[c.name]; ok {
			s.elsewhere(bootLimit, d.disks[c.name], nonce)
			if j, err := d.disks[c.name].Journal(); err != nil || j.Boots != 2 || j.Conflicts != 0 {
				t.Errorf("P1: the disk of %s shows %+v, %v; want two boots, one after the other", c.name, j.Header, err)
			}
		}
		owner := s.vm(bootLimit, g, "on another host", func(v client.VM) bool { return v.Phase == "owned" && string(v.Owner) != d.home.Name }, d.home).Owner
		h, err := s.lab.HostNamed(string(owner))
		s.ok(err)
		if check := after[c.name]; check != nil {
			check(h)
		}
	}
	for _, c := range definitionCases {
		if c.lacks != "" {
			d.checkStaysDown(c)
		}
	}
}

// checkWarnings waits until the master has checked all VMs, and reads what an operator sees.
func (d *definitions) checkWarnings() {
	master := d.master()
	for _, c := range definitionCases {
		want := client.FailoverReady
		if c.lacks != "" {
			want = client.FailoverBlocked
		}
		d.vm(2*time.Minute, d.guests[c.name], "to have failover "+string(want), func(v client.VM) bool { return v.Failover == want }, d.but(master)...)
	}
	// The plan is made anew every few seconds.
	d.eventually(time.Minute, "a plan with a host for just the VMs that can fail over", func() bool {
		out, err := master.Exec(d.t.Context(), binaries+"/haven", "plan", "--fail", d.home.Name, "-o", "json")
		var plan client.FailurePlan
		if bad := json.Unmarshal([]byte(out), &plan); bad != nil { // The exit code tells of VMs without a host.
			d.t.Fatal(bad, err)
		}
		return !slices.ContainsFunc(definitionCases, func(c definitionCase) bool {
			return !slices.ContainsFunc(plan.VMs, func(v client.PlannedVM) bool { return v.Name == c.name && (v.To != "") == (c.lacks == "") })
		})
	})
	for _, command := range [][]string{{"plan", "--fail", d.home.Name}, {"vms"}, {"doctor"}} {
		out, _ := d.haven(d.home, command...)
		for _, c := range definitionCases {
			if !strings.Contains(out, c.lacks) {
				d.t.Errorf("haven %s does not say that %s lacks %s on the other hosts", command[0], c.name, c.lacks)
			}
		}
		if !strings.Contains(out, "seed.iso") {
			d.t.Errorf("haven %s does not mention the ISO that seed would lose", command[0])
		}
	}
}

func (d *definitions) checkStaysDown(c definitionCase) {
	g := d.guests[c.name]
	d.vm(time.Minute, g, "to wait for "+c.lacks, func(v client.VM) bool {
		text, err := json.Marshal(v)
		d.ok(err)
		return v.Phase != "owned" && strings.Contains(string(text), c.lacks)
	}, d.home)
	if c.lacks == luksSecret {
		return // No data is at stake, so the start is left to libvirt, which fails.
	}
	for _, h := range d.but(d.home) {
		// libvirt opens this log at the first attempt.
		if _, err := os.Stat(h.Path("/var/log/libvirt/qemu/" + c.name + ".log")); !errors.Is(err, os.ErrNotExist) {
			d.t.Errorf("%s tried to start %s: %v", h.Name, c.name, err)
		}
	}
}

// run defines and starts a VM on its home, from its file in testdata.
func (d *definitions) run(g *lab.Guest) {
	d.t.Helper()
	xml, err := os.ReadFile(filepath.Join("testdata", "definitions", g.Name+".xml"))
	d.ok(err)
	d.virsh(d.home, "define", d.file(d.home, "/run/definition.xml", xml))
	g.UUID = d.virsh(d.home, "domuuid", g.Name)
	d.virsh(d.home, "start", g.Name)
}

// file writes a file on a host and returns its path there.
func (d *definitions) file(h *lab.Host, path string, data []byte) string {
	d.t.Helper()
	d.ok(os.MkdirAll(filepath.Dir(h.Path(path)), 0o755))
	d.ok(os.WriteFile(h.Path(path), data, 0o644))
	return path
}

func (d *definitions) exec(args ...string) {
	d.t.Helper()
	_, err := d.home.Exec(d.t.Context(), args...)
	d.ok(err)
}

func (d *definitions) image(g *lab.Guest) []byte {
	d.t.Helper()
	data, err := os.ReadFile(g.Image())
	d.ok(err)
	return data
}

// writes waits until a guest has written to its disk.
func (d *definitions) writes(g *lab.Guest) {
	d.t.Helper()
	d.eventually(bootLimit, g.Name+" to write", func() bool { _, err := g.Header(); return err == nil })
}

// moveImage renames a guest's image on the shared storage, and leaves a link by which the
// lab still reads it.
func (d *definitions) moveImage(g *lab.Guest, to string) {
	d.t.Helper()
	d.ok(os.Rename(g.Image(), filepath.Join(d.lab.ExportDir(), to)))
	d.ok(os.Symlink(filepath.Join(d.lab.ExportDir(), to), g.Image()))
}

// uefi boots only by the boot entry in its variables, which are in libvirt's default place.
func (d *definitions) uefi(g *lab.Guest) func(*lab.Host) {
	d.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
	d.installBootEntry("/usr/share/OVMF/OVMF_VARS_4M.fd", firmwareOn(d.home, g).NVRAM)
	d.run(g)
	return func(*lab.Host) {
		if r := d.uefiBooted(g, 2); r.UEFIBoots != 2 {
			d.t.Errorf("uefi lost its variables: %+v", r)
		}
	}
}

// tpmLocal has an emulated TPM. The certificate that libvirt had made for it identifies it.
func (d *definitions) tpmLocal(g *lab.Guest) func(*lab.Host) {
	d.run(g)
	certificate := func(h *lab.Host) []byte {
		state, err := os.ReadFile(firmwareOn(h, g).TPMDir + "/tpm2-00.permall")
		d.ok(err)
		_, afterIssuer, found := bytes.Cut(state, []byte("swtpm-localca"))
		if !found {
			d.t.Fatalf("the TPM on %s has no certificate", h.Name)
		}
		return afterIssuer[:300] // reaches into the public key
	}
	first := certificate(d.home)
	return func(owner *lab.Host) {
		if !bytes.Equal(certificate(owner), first) {
			d.t.Error("tpm-local has another TPM")
		}
	}
}

// luks has an encrypted disk whose libvirt secret only its home has.
func (d *definitions) luks(g *lab.Guest) func(*lab.Host) {
	secret := "<secret ephemeral='no' private='yes'><uuid>" + luksSecret + "</uuid></secret>"
	passphrase := d.file(d.home, "/run/passphrase", []byte("lab"))
	d.virsh(d.home, "secret-define", d.file(d.home, "/run/secret.xml", []byte(secret)))
	d.virsh(d.home, "secret-set-value", luksSecret, "--file", passphrase, "--plain")
	// qemu-img times its key derivation, and fails if the first round is too fast to measure.
	image := d.file(d.home, "/srv/luks-data.img", make([]byte, 3<<20))
	d.exec("cryptsetup", "luksFormat", "-q", "--type", "luks1", "--pbkdf-force-iterations", "1000", image, passphrase)
	d.run(g)
	return nil
}

// thin has a shared overlay on a local base image, which its definition does not name.
func (d *definitions) thin(g *lab.Guest) func(*lab.Host) {
	base := d.file(d.home, "/var/lib/libvirt/images/base.img", d.image(g))
	d.exec("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", base, "/srv/thin.qcow2")
	d.run(g)
	return nil
}

// oldCopy has a local disk, and each other host an older file at the same path.
func (d *definitions) oldCopy(g *lab.Guest) func(*lab.Host) {
	for _, h := range d.lab.Hosts() {
		d.file(h, "/var/lib/libvirt/images/old-copy.img", d.image(g))
	}
	d.run(g)
	return nil
}

// installLVMHook gives a host, before its first boot, a libvirt hook that stands for the
// activation of a shared logical volume.
func installLVMHook(h lab.HostInfo) ([]string, error) {
	const hook = `#!/bin/sh
if [ "$1 $2" = "lv prepare" ]; then
	mkdir -p /run/vg0 && ln -sf /srv/lv.img /run/vg0/lv
fi
`
	dir := filepath.Join(filepath.Dir(h.ConfigDir), "etc-libvirt", "hooks")
	return nil, errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "qemu"), []byte(hook), 0o755))
}

// lv has a disk that exists only where that hook has run.
func (d *definitions) lv(g *lab.Guest) func(*lab.Host) {
	d.run(g)
	return nil
}

// seed has an ISO in its drive that only its home has.
func (d *definitions) seed(g *lab.Guest) func(*lab.Host) {
	d.file(d.home, "/var/lib/libvirt/images/seed.iso", make([]byte, 64<<10))
	d.run(g)
	return func(*lab.Host) {
		d.vm(time.Minute, g, "to be shown without its ISO", func(v client.VM) bool { return strings.Contains(v.Adapted, "seed.iso") }, d.home)
	}
}

// vncPort has a fixed console port, which a VM on each other host has too.
func (d *definitions) vncPort(g *lab.Guest) func(*lab.Host) {
	for _, h := range d.but(d.home) {
		other, err := d.lab.NewGuest(lab.GuestConfig{
			Name: "console-" + h.Name, Slow: true, Devices: "<graphics type='vnc' port='5901' autoport='no' listen='127.0.0.1'/>",
		})
		d.ok(err)
		d.ok(errors.Join(other.Define(d.t.Context(), h), other.Start(d.t.Context(), h)))
	}
	d.run(g)
	return nil
}

// volume has a disk in a shared pool that the other hosts have not refreshed since.
func (d *definitions) volume(g *lab.Guest) func(*lab.Host) {
	d.ok(os.Mkdir(filepath.Join(d.lab.ExportDir(), "pool"), 0o755))
	for _, h := range d.lab.Hosts() {
		d.virsh(h, "pool-define-as", "shared", "dir", "--target", "/srv/pool")
		d.virsh(h, "pool-start", "shared")
	}
	d.moveImage(g, "pool/volume.img")
	d.virsh(d.home, "pool-refresh", "shared")
	d.run(g)
	return nil
}

// transient has no stored definition, and is protected on request.
func (d *definitions) transient(g *lab.Guest) func(*lab.Host) {
	d.virsh(d.home, "create", d.file(d.home, "/run/definition.xml", []byte(g.XML)))
	d.vm(time.Minute, g, "to be listed as unprotected", func(v client.VM) bool { return !v.Protected }, d.but(d.master())...)
	d.havenOK(d.home, "vm", "protect", g.Name)
	return nil
}

// pivoted is undefined and moved to a new disk while it is protected, and not defined again.
func (d *definitions) pivoted(g *lab.Guest) func(*lab.Host) {
	const newDisk = "/srv/pivoted-new.img"
	d.run(g)
	d.writes(g)
	d.vm(time.Minute, g, "to be protected", func(v client.VM) bool { return v.Protected })
	d.virsh(d.home, "undefine", g.Name)
	d.virsh(d.home, "blockcopy", g.Name, "vda", newDisk, "--wait", "--pivot")
	d.eventually(time.Minute, "the ledger to follow the block copy", func() bool {
		vm := d.ledgerBackup(d.home).VMs[haven.VMID(g.UUID)]
		return vm != nil && slices.Contains(vm.Facts.Needs.Disks, newDisk)
	})
	// The old disk stays at its path, where a wrong start would find it. The lab finds a
	// guest's image by its name.
	onNewDisk := *g
	onNewDisk.Name = "pivoted-new"
	d.disks[g.Name] = &onNewDisk
	return func(*lab.Host) {
		if old, err := g.Header(); err != nil || old.Boots != 1 {
			d.t.Errorf("pivoted booted from the disk that it had left: %+v, %v", old, err)
		}
	}
}
