package sim_test

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// TestSwitchInTheLastSecond guards P10. A host with two VMs dies before any heartbeat shows what one of them did last.
// That VM waits only if it may have switched images, and runs from the right one once the host is back.
func TestSwitchInTheLastSecond(t *testing.T) {
	noLocks := sim.Scenario{}
	released := sim.Scenario{NFS: true, Leases: 90 * time.Second}
	expiring := sim.Scenario{Leases: 30 * time.Second}
	leased := sim.Scenario{StorageLeases: true, Config: replaced("levels: [[bmc]]", "levels: []")}
	beginCopy := func(s diskSite) {
		s.change(world.BeginCopy)
		s.Sleep(5 * time.Second)
	}
	unreportedCopy := func(s diskSite) {
		s.home.KillAgent()
		s.change(world.BeginCopy)
		s.Sleep(15 * time.Second)
	}
	killQEMU := func(s diskSite) {
		s.home.KillAgent()
		s.Crash(s.home.N())
		s.Sleep(5 * time.Second)
	}
	nothing := func(diskSite) {}
	for name, tt := range map[string]struct {
		site   sim.Scenario
		before func(diskSite)
		pivots bool
		hold   string
	}{
		"a recorded copy pivots":                 {noLocks, beginCopy, true, "a block copy of drive vda to /shared/"},
		"a copy in a heartbeat pivots":           {noLocks, unreportedCopy, true, "a block copy was running"},
		"a copy may have pivoted":                {noLocks, beginCopy, false, "a block copy of drive vda"},
		"the locks show that it has not":         {released, beginCopy, false, ""},
		"an unknown copy, and released locks":    {released, nothing, true, "given up its write lock"},
		"an unknown copy, and expiring locks":    {expiring, nothing, true, "given up its write lock"},
		"an unknown copy, and a proof by lease":  {leased, nothing, true, "given up its write lock"},
		"no switch, and no locks":                {noLocks, nothing, false, ""},
		"no switch":                              {released, nothing, false, ""},
		"a heartbeat shows that QEMU was killed": {released, killQEMU, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			scenario := tt.site
			scenario.Seed, scenario.Hosts, scenario.VMs = 1, 3, 6
			scenario.Script = func(c *sim.Cluster) {
				s := onOverlay(c)
				s.Sleep(time.Minute) // The hosts test the release of locks, and declare their leases.
				tt.before(s)
				if tt.pivots {
					s.change(world.Copy)
				}
				s.home.PowerOff(false)
				s.expect(tt.hold)
				if neighbour := sim.VMID(s.home.N() + 3); len(s.World.RunsOn(neighbour)) == 0 {
					s.Broken("the other VM of the host does not run")
				}
				s.HealAll()
				s.expect("")
			}
			if transcript := run(t, scenario).Transcript(true); strings.Contains(transcript, outdatedStart) {
				t.Errorf("the VM started from an old image:\n%s", transcript)
			}
		})
	}
}

// The host of a killed QEMU knows that the copy has not pivoted.
func TestCrashDuringACopyIsNotHeld(t *testing.T) {
	runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
		s.change(world.BeginCopy)
		s.Sleep(5 * time.Second)
		s.Crash(s.home.N())
		s.expect("")
	})
}

// withTPM gives every VM an emulated TPM, whose state is in a real file.
type withTPM struct {
	vms.Hypervisor
	*firmware.Store
	dir string
}

func (withTPM) ReserveFirmwarePath(haven.VMID, string) string { return "" }

func (w withTPM) Facts(ctx context.Context, xml []byte) (haven.VMFacts, error) {
	facts, err := w.Hypervisor.Facts(ctx, xml)
	facts.Needs.FirmwareState = true
	return facts, err
}

func (w withTPM) Locate(_ context.Context, xml []byte) (firmware.Location, error) {
	p, err := libvirt.Parse(xml)
	return firmware.Location{TPMDir: filepath.Join(w.dir, string(p.ID))}, err
}

// TestUnreportedFirmwareChange: a VM waits if its guest changed its TPM while its host could not send a copy.
func TestUnreportedFirmwareChange(t *testing.T) {
	const outdated = "is older than the state on"
	for name, tt := range map[string]struct {
		isolated bool
		writes   int // one in each 300 ms, until the host dies
		lives    time.Duration
		hold     string
	}{
		"an isolated host":                  {true, 1, 6 * time.Second, outdated},
		"an isolated host without a change": {true, 0, 6 * time.Second, ""},
		"a change that was copied":          {false, 1, 1500 * time.Millisecond, ""},
		"a guest that writes all the time":  {false, 50, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write := func(vm haven.VMID, size int) {
				blob := binary.BigEndian.AppendUint32([]byte{2, 1, 0, 10, 0, 0}, uint32(10+size))
				must.NoError(t, os.MkdirAll(filepath.Join(dir, string(vm)), 0o700))
				must.NoError(t, os.WriteFile(filepath.Join(dir, string(vm), "tpm2-00.permall"), append(blob, make([]byte, size)...), 0o600))
			}
			for n := range 4 {
				write(sim.VMID(n), 1)
			}
			wrap := func(_ *sim.Host, d *agent.Deps) {
				tpm := withTPM{d.Hypervisor.Libvirt, &firmware.Store{}, dir}
				d.Hypervisor.Libvirt, d.Hypervisor.Firmware = tpm, tpm
			}
			runOnOverlay(t, sim.Scenario{Wrap: wrap}, func(s diskSite) {
				s.Ledger(func(l *ledger.State) {
					if copied := l.VMs[s.vm].Firmware; copied.Read.Sum == 0 {
						s.Broken("the copy has no checksum: %+v", copied)
					}
				})
				s.Isolate(s.home, tt.isolated)
				for i := range tt.writes {
					s.Sleep(300 * time.Millisecond)
					write(s.vm, 2+i)
				}
				s.Sleep(tt.lives)
				s.home.PowerOff(false)
				s.expect(tt.hold)
				if tt.hold == "" {
					return
				}
				if err := s.retry(client.Act{AcceptFirmwareLoss: true}); err != nil {
					s.Broken("retry: %v", err)
				}
				s.expect("")
			})
		})
	}
}

func TestStatusIsUnsureDuringABlockCopy(t *testing.T) {
	atDesk(t, nil, func(d *desk) {
		d.ChangeDisk(d.h.N(), world.BeginCopy)
		d.Sleep(noticedWithin)
		d.expect("haven status --verbose", 0, `vm\d has a block copy running`)
		d.ChangeDisk(d.h.N(), world.Copy)
		d.Sleep(noticedWithin)
		d.expect("haven status --check", 0)
	})
}

// A VM that was being restarted in place had no QEMU, so its missing lock shows nothing.
func TestHostDiesWhileItRestartsAKilledQEMU(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 3, VMs: 6, NFS: true, Leases: 90 * time.Second, Script: func(c *sim.Cluster) {
		s := onOverlay(c)
		s.Sleep(time.Minute)
		s.home.Machine.SlowHook(time.Minute)
		s.Crash(s.home.N())
		s.Sleep(10 * time.Second)
		s.home.PowerOff(false)
		s.expect("")
	}})
}
