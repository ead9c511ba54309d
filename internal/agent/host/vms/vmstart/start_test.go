package vmstart

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const vm = "11111111-2222-4333-8444-555555555555"

// machine stands for libvirt, and has real files.
type machine struct {
	tpmDir  string
	nvram   string
	users   map[string]string // the other VMs, by the paths of their firmware state
	started []byte
	disks   []string
	checks  map[string]haven.Tri // by name
	probed  []string
	empty   []string
	pooled  []string
	xml     []byte
}

func (m *machine) Disks([]byte) ([]string, error) { return m.disks, nil }

func (m *machine) PreparePools(_ context.Context, _ []byte, files ...string) error {
	m.pooled = files
	return nil
}

func (m *machine) FirmwarePaths(context.Context, []byte) (string, string, error) {
	return m.nvram, m.tpmDir, nil
}

func (m *machine) ReserveFirmwarePath(_ haven.VMID, path string) string { return m.users[path] }

func (m *machine) StartAdapted(_ context.Context, _ haven.VMID, xml []byte, a libvirt.Adaptation) (vmrestart.Outcome, []string, error) {
	m.started = xml
	m.empty = a.EmptyDrives
	return vmrestart.Started, nil, nil
}

func (m *machine) Check(_ context.Context, needs []haven.Need, _ bool) (all []haven.NeedCheck) {
	for _, n := range needs {
		all = append(all, haven.NeedCheck{Met: m.checks[n.Name], Problem: n.Name + " is wrong"})
	}
	return all
}

func (m *machine) Identify(_ context.Context, path string) (string, error) { return fileid.Of(path) }

func (m *machine) ReadProbe(_ context.Context, path string) error {
	m.probed = append(m.probed, path)
	return nil
}

func (m *machine) starter(d peer.StartDetails, keys firmware.Keys, shared ...string) vmrestart.Starter {
	h := Host{Hypervisor: m, Needs: m, Firmware: &firmware.Store{Files: m}, Files: m, Prober: m, SharedPaths: shared, Log: slog.New(slog.DiscardHandler)}
	return h.Starter(haven.Order{VM: vm, Name: "web"}, m.xml, d, keys)
}

// run returns the refusal, or the notes of the start.
func run(t *testing.T, s vmrestart.Starter) (refusal, notes string) {
	if err := s.Prepare(t.Context()); err != nil {
		return err.Error(), ""
	}
	outcome, all, err := s.Start(t.Context())
	if outcome != vmrestart.Started {
		t.Fatal(err)
	}
	return "", strings.Join(all, "; ")
}

func (m *machine) setTPM(t *testing.T, text string) {
	err := os.RemoveAll(m.tpmDir)
	if text != "" {
		blob := append(binary.BigEndian.AppendUint32([]byte{2, 1, 0, 10, 0, 0}, uint32(10+len(text))), text...)
		err = errors.Join(err, os.MkdirAll(m.tpmDir, 0o700), os.WriteFile(filepath.Join(m.tpmDir, "tpm2-00.permall"), blob, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (m *machine) tpm() string {
	data, _ := os.ReadFile(filepath.Join(m.tpmDir, "tpm2-00.permall"))
	return string(data[min(10, len(data)):])
}

func TestStartUsesCurrentFirmwareStateOrIsRefused(t *testing.T) {
	const none, current, outdated, foreign = "none", "current", "outdated", "sealed with another key"
	tests := []struct {
		copy, local  string
		home, accept bool
		want, note   string // want is "refused", or what the TPM holds at the start
	}{
		{current, "", false, false, "copy", ""},
		{current, "local", false, false, "copy", ""},
		{current, "local", true, false, "local", ""},
		{current, "", true, false, "copy", ""},
		{current, "local", false, true, "copy", ""},
		{outdated, "local", false, false, "refused", ""},
		{outdated, "local", true, false, "local", ""},
		{outdated, "", true, false, "refused", ""},
		{outdated, "local", false, true, "copy", "outdated copy"},
		{none, "local", false, false, "refused", ""},
		{none, "local", true, false, "local", ""},
		{none, "", true, false, "refused", ""},
		{none, "local", false, true, "", "blank"},
		{foreign, "local", false, false, "refused", ""},
		{foreign, "local", true, false, "local", ""},
		{foreign, "local", false, true, "", "blank"},
	}
	for _, tt := range tests {
		m := &machine{tpmDir: filepath.Join(t.TempDir(), "swtpm", vm, "tpm2")}
		keys := firmware.Keys{bytes.Repeat([]byte("a"), 32)}
		d := peer.StartDetails{NeedsListed: true, HasFirmware: true, RanHereLast: tt.home, AcceptLoss: tt.accept, Outdated: tt.copy == none || tt.copy == outdated}
		if m.setTPM(t, "copy"); tt.copy != none {
			state, err := new(firmware.Store).Capture(t.Context(), firmware.Location{TPMDir: m.tpmDir})
			if err != nil {
				t.Fatal(err)
			}
			sealed, err := keys.Seal(vm, state)
			if d.Firmware = sealed.Data; err != nil {
				t.Fatal(err)
			}
		}
		if m.setTPM(t, tt.local); tt.copy == foreign {
			keys = firmware.Keys{bytes.Repeat([]byte("b"), 32)}
		}
		refusal, notes := run(t, m.starter(d, keys))
		got := m.tpm()
		if strings.Contains(refusal, "haven vm retry web --accept-firmware-loss") && got == tt.local {
			got = "refused"
		}
		if got != tt.want || !strings.Contains(notes, tt.note) || (notes == "") != (tt.note == "") {
			t.Errorf("%+v: got %q, refusal %q, notes %q", tt, got, refusal, notes)
		}
	}
}

func TestDataNeedsAreCheckedBeforeTheStart(t *testing.T) {
	needs := []haven.Need{{Kind: haven.NeedDisk, Name: "/srv/disk"}, {Kind: haven.NeedMedium, Name: "/iso"}, {Kind: "secret", Name: "left to libvirt"}}
	for _, tt := range []struct {
		disk, iso      haven.Tri
		refusal, empty string
	}{
		{haven.Yes, haven.Yes, "", ""},
		{haven.Yes, haven.No, "", "/iso"},
		{haven.Yes, haven.Unknown, "", "/iso"},
		{haven.No, haven.Yes, "/srv/disk is wrong", ""},
		{haven.Unknown, haven.Yes, "/srv/disk is wrong", ""},
	} {
		m := &machine{disks: []string{"/srv/disk", "/iso"}, checks: map[string]haven.Tri{"/srv/disk": tt.disk, "/iso": tt.iso}}
		refusal, _ := run(t, m.starter(peer.StartDetails{NeedsListed: true, Needs: needs}, nil))
		if refusal != tt.refusal || strings.Join(m.empty, ",") != tt.empty || refusal == "" && strings.Join(m.probed, ",") != "/srv/disk" {
			t.Errorf("%+v: refusal %q, empty drives %v, probed %v", tt, refusal, m.empty, m.probed)
		}
	}
}

func TestUnlistedLocalDiskIsUsedOnlyAtHome(t *testing.T) {
	dir := t.TempDir()
	m := &machine{disks: []string{filepath.Join(dir, "disk")}}
	if err := os.WriteFile(m.disks[0], nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if refusal, _ := run(t, m.starter(peer.StartDetails{}, nil)); !strings.Contains(refusal, "not on shared storage") {
		t.Errorf("on another host: %q", refusal)
	}
	if refusal, _ := run(t, m.starter(peer.StartDetails{}, nil, dir)); refusal != "" || len(m.probed) > 0 {
		t.Errorf("declared shared: %q, probed %v", refusal, m.probed)
	}
	if refusal, _ := run(t, m.starter(peer.StartDetails{RanHereLast: true}, nil)); refusal != "" {
		t.Errorf("at home: %q", refusal)
	}
}

func TestChangedDisksNeedAnOperatorAndSharedStorage(t *testing.T) {
	local := filepath.Join(t.TempDir(), "local")
	if err := os.WriteFile(local, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for disk, starts := range map[string]bool{local: false, local + "-merged-and-deleted": true} {
		m := &machine{checks: map[string]haven.Tri{disk: haven.No}}
		refusal, notes := run(t, m.starter(peer.StartDetails{NeedsListed: true, AcceptDisks: true, Needs: []haven.Need{{Kind: haven.NeedDisk, Name: disk}}}, nil))
		if (refusal == "") != starts || strings.Contains(notes, disk) != starts || strings.Join(m.pooled, ",") != disk {
			t.Errorf("%s: refusal %q, notes %q, pools for %v", disk, refusal, notes, m.pooled)
		}
	}
}

func TestMovedFirmwarePathIsRefused(t *testing.T) {
	m := &machine{tpmDir: filepath.Join(t.TempDir(), "swtpm", vm, "tpm2")}
	m.setTPM(t, "copy")
	keys := firmware.Keys{bytes.Repeat([]byte("a"), 32)}
	state, err := new(firmware.Store).Capture(t.Context(), firmware.Location{TPMDir: m.tpmDir})
	sealed, sealErr := keys.Seal(vm, state)
	if err := errors.Join(err, sealErr); err != nil {
		t.Fatal(err)
	}
	m.tpmDir += "-moved"
	m.xml = []byte("<source path='" + m.tpmDir + "'/>")
	if refusal, _ := run(t, m.starter(peer.StartDetails{NeedsListed: true, HasFirmware: true, Firmware: sealed.Data}, keys)); !strings.Contains(refusal, "now names "+m.tpmDir) {
		t.Errorf("refusal %q", refusal)
	}
}

func TestRestoredFirmwareReplacesTheLastHostsFiles(t *testing.T) {
	m := &machine{tpmDir: filepath.Join(t.TempDir(), "swtpm", vm, "tpm2")}
	m.setTPM(t, "restored")
	keys := firmware.Keys{bytes.Repeat([]byte("a"), 32)}
	state, err := new(firmware.Store).Capture(t.Context(), firmware.Location{TPMDir: m.tpmDir})
	sealed, sealErr := keys.Seal(vm, state)
	if err := errors.Join(err, sealErr); err != nil {
		t.Fatal(err)
	}
	m.setTPM(t, "blank")
	d := peer.StartDetails{NeedsListed: true, HasFirmware: true, RanHereLast: true, Restored: true, Firmware: sealed.Data}
	if refusal, _ := run(t, m.starter(d, nil)); refusal == "" {
		t.Error("without the key, it started with the host's own files")
	}
	if refusal, _ := run(t, m.starter(d, keys)); refusal != "" || m.tpm() != "restored" {
		t.Errorf("refusal %q, TPM %q", refusal, m.tpm())
	}
}
