//go:build lab

package scenarios

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// bootLimit bounds the boot of an emulated guest on a busy machine.
const bootLimit = 5 * time.Minute

// TestUEFIGuestFailsOver: the guest that virt-install makes for UEFI keeps its boot entry,
// its other variables and its TPM through two power failures, on storage whose locks
// outlive their host. The second failover leads back to the first host, which still has
// the guest's old files.
func TestUEFIGuestFailsOver(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{lockLease: 6 * time.Second})
	first := s.slave()
	g := s.virtInstall(first, "installed")
	secret := s.uefiBooted(g, 1).TPMSecret
	failOver := func(from *lab.Host, boots uint64) {
		t.Helper()
		s.replicated(from, g, true, true)
		s.ok(from.CutPower(t.Context()))
		want := uefiguest.Report{Boots: boots, UEFIBoots: boots, TPMBoots: boots, TPMSecret: secret}
		if got := s.uefiBooted(g, boots); got != want {
			t.Fatalf("after the failure of %s the guest reports %+v, want %+v", from.Name, got, want)
		}
		s.settled(2*time.Minute, from)
	}
	failOver(first, 2)
	second := s.owner(g, first)

	s.ok(first.PowerOn(t.Context()))
	s.back(first, g)
	if _, err := os.Stat(firmwareOn(first, g).NVRAM); err != nil {
		t.Fatalf("%s has no outdated variables, so the second failover would show nothing new: %v", first.Name, err)
	}
	s.havenOK(first, "vm", "set", g.Name, "allowed_hosts="+first.Name+","+second.Name)
	failOver(second, 3)
	if owner := s.owner(g, second); owner != first {
		t.Errorf("it runs on %s, want %s", owner.Name, first.Name)
	}

	s.replicated(first, g, true, true)
	variable := []byte(strings.Join(strings.Split(uefiguest.Variable, ""), "\x00"))
	s.nowhereInClear(first, g, secret[:], variable)
}

// virtInstall defines and starts a UEFI guest with virt-install's defaults, except that the
// lab has neither KVM nor virtual networks.
func (s *site) virtInstall(h *lab.Host, name string) *lab.Guest {
	s.t.Helper()
	g, err := s.lab.NewGuest(lab.GuestConfig{Name: name})
	s.ok(err)
	s.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
	_, err = h.Exec(s.t.Context(), "env", "XDG_CACHE_HOME=/var/cache/libvirt", "virt-install", "--connect", "qemu:///system",
		"--name", name, "--uuid", g.UUID, "--osinfo", "debian11", "--boot", "uefi", "--import", "--disk", g.DiskPath(),
		"--virt-type", "qemu", "--network", "none", "--noautoconsole", "--noreboot")
	s.ok(err)
	xml := s.virsh(h, "dumpxml", name)
	if !strings.Contains(xml, "firmware='efi'") || !strings.Contains(xml, "<backend type='emulator'") {
		s.t.Fatalf("virt-install chose no firmware or no TPM:\n%s", xml)
	}
	// At the first start libvirt chooses a firmware and makes the variables from its
	// template. An installer would then add the boot entry.
	s.virsh(h, "start", name, "--paused")
	s.virsh(h, "destroy", name)
	s.installBootEntry(firmwareOn(h, g).NVRAM, firmwareOn(h, g).NVRAM)
	s.virsh(h, "start", name)
	return g
}

func (s *site) installBootEntry(template, nvram string) {
	s.t.Helper()
	variables, err := os.ReadFile(template)
	s.ok(err)
	variables, err = uefiguest.Install(variables)
	s.ok(err)
	s.ok(os.WriteFile(nvram, variables, 0o600))
}

// uefiBooted waits for the report of a guest's boot with this number.
func (s *site) uefiBooted(g *lab.Guest, number uint64) (r uefiguest.Report) {
	s.t.Helper()
	s.eventually(bootLimit, g.Name+" to boot by its boot entry", func() bool {
		var err error
		r, err = uefiguest.ReadReport(g.Image())
		s.ok(err)
		return r.Boots >= number
	})
	s.t.Logf("%s reports %+v", g.Name, r)
	return r
}

func (s *site) virsh(h *lab.Host, args ...string) string {
	s.t.Helper()
	out, err := h.Virsh(s.t.Context(), args...)
	s.ok(err)
	return strings.TrimSpace(out)
}

func (s *site) havenOK(h *lab.Host, args ...string) string {
	s.t.Helper()
	out, code := s.haven(h, args...)
	if code != 0 {
		s.t.Fatalf("haven %s: exit code %d", strings.Join(args, " "), code)
	}
	return out
}

// varLibLibvirt is a path below a host's /var/lib/libvirt, seen from outside, also while
// the host is off.
func varLibLibvirt(h *lab.Host, path string) string {
	return filepath.Join(filepath.Dir(h.DataDir), "var-lib-libvirt", path)
}

// firmwareOn is where libvirt keeps a guest's firmware state by default, seen from outside.
func firmwareOn(h *lab.Host, g *lab.Guest) firmware.Location {
	return firmware.Location{NVRAM: varLibLibvirt(h, "qemu/nvram/"+g.Name+"_VARS.fd"), TPMDir: varLibLibvirt(h, "swtpm/"+g.UUID+"/tpm2")}
}

// ledgerBackup saves a backup in a host's data directory and returns the ledger in it.
func (s *site) ledgerBackup(h *lab.Host) *ledger.State {
	s.t.Helper()
	const name = "/ledger.backup"
	_, err := h.Exec(s.t.Context(), binaries+"/haven", "raft", "snapshot", "save", lab.HostDataDir+name, "--replace")
	s.ok(err)
	file, err := os.ReadFile(h.DataDir + name)
	s.ok(err)
	_, snapshot, err := backup.Read(file)
	s.ok(err)
	state, _, err := ledger.ReadSnapshot(snapshot)
	s.ok(err)
	return state
}

// replicated waits until the ledger holds the firmware state that a guest has on its host.
func (s *site) replicated(h *lab.Host, g *lab.Guest, nvram, tpm bool) {
	s.t.Helper()
	location := firmwareOn(h, g)
	if !nvram {
		location.NVRAM = ""
	}
	if !tpm {
		location.TPMDir = ""
	}
	s.replicatedFrom(h, g, location)
}

// replicatedFrom is replicated for the state at a given location.
func (s *site) replicatedFrom(h *lab.Host, g *lab.Guest, location firmware.Location) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(h.ConfigDir, "gossip.key"))
	s.ok(err)
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(text)))
	s.ok(err)
	id, began := haven.VMID(g.UUID), time.Now()
	s.eventually(2*time.Minute, "the firmware state of "+g.Name+" to be replicated", func() bool {
		vm := s.ledgerBackup(h).VMs[id]
		if vm == nil || !vm.Firmware.Current() {
			return false
		}
		copied, err := firmware.Keys{key}.Open(id, vm.Firmware.Data)
		s.ok(err)
		local, err := new(firmware.Store).Capture(s.t.Context(), location)
		s.ok(err)
		return copied.SameContent(local)
	})
	s.t.Logf("the firmware state of %s was replicated after a wait of %s", g.Name, time.Since(began).Round(time.Millisecond))
}

// nowhereInClear checks that pieces of a guest's firmware state are in its own files, and
// in no data directory, log, backup or heartbeat store: raw, as hex or as base64.
func (s *site) nowhereInClear(h *lab.Host, g *lab.Guest, inTPM, inVariables []byte) {
	s.t.Helper()
	var forms [][]byte
	for path, piece := range map[string][]byte{firmwareOn(h, g).TPMDir + "/tpm2-00.permall": inTPM, firmwareOn(h, g).NVRAM: inVariables} {
		if own, err := os.ReadFile(path); !bytes.Contains(own, piece) {
			s.t.Fatalf("%s does not hold %x: %v", path, piece, err)
		}
		forms = append(forms, piece, hex.AppendEncode(nil, piece))
		for shift := range 3 {
			forms = append(forms, base64.StdEncoding.AppendEncode(nil, piece[shift:][:(len(piece)-shift)/3*3]))
		}
	}
	dirs := []string{filepath.Join(s.lab.ExportDir(), ".haven")}
	for _, h := range s.lab.Hosts() {
		dirs = append(dirs, h.DataDir, h.LogDir)
	}
	for _, dir := range dirs {
		s.ok(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			var data []byte
			if err == nil && e.Type().IsRegular() {
				data, err = os.ReadFile(path)
			}
			for _, form := range forms {
				if bytes.Contains(data, form) {
					s.t.Errorf("%s holds firmware state in clear: %q", path, form)
				}
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil // a temporary file of a running agent
			}
			return err
		}))
	}
}
