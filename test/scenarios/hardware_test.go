//go:build lab

package scenarios

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// overheatsFor is how long a hot host lasts before it switches itself off.
const overheatsFor = 3 * time.Minute

// TestMigrationFromOverheatingHost: a host overheats and switches itself off, and no guest reboots. It switches off as soon as
// it is empty, which proves as much as the rest of its three minutes would.
func TestMigrationFromOverheatingHost(t *testing.T) {
	for name, firmware := range map[string]lab.BMCKind{"ipmi": lab.BMCSim, "redfish": lab.BMCRedfish} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, options{firmware: firmware})
			hot := s.slave()
			guests := s.guests(hot, "web", "db")
			s.waitForGoodSensors(hot)

			fault := time.Now()
			s.ok(hot.SetTemperature(98))
			stays := func(v client.VM) bool { return string(v.Owner) == hot.Name }
			migrates := func(v client.VM) bool { return v.Migration != nil && v.Migration.EndedAt.IsZero() }
			ask(s, overheatsFor, "/v1/vms", "the first migration", func(vms []client.VM) bool {
				return slices.ContainsFunc(vms, func(v client.VM) bool { return migrates(v) || !stays(v) })
			})
			first := time.Since(fault).Round(time.Second)
			ask(s, overheatsFor-time.Since(fault), "/v1/vms", hot.Name+" empty", func(vms []client.VM) bool {
				return len(vms) == len(guests) && !slices.ContainsFunc(vms, stays) && !slices.ContainsFunc(vms, migrates)
			})
			t.Logf("the first migration began %s after the fault, and the host was empty after %s", first, time.Since(fault).Round(time.Second))

			s.ok(hot.CutPower(t.Context()))
			s.verdict(time.Minute, hot, haven.VerdictDead, hot)
			s.ranOn(guests)
			s.noPowerCommands()
		})
	}
}

// waitForGoodSensors waits for the first reading of a host's BMC. A fault that is there before it moves no VM.
func (s *site) waitForGoodSensors(h *lab.Host) {
	s.t.Helper()
	fromBMC := func(p client.Part) bool { return p.Source == haven.SourceBMC }
	ask(s, time.Minute, "/v1/hosts/"+h.Name, "a reading of the sensors of "+h.Name, func(host client.Host) bool {
		return host.Hardware != nil && host.Hardware.State == client.HardwareOK && slices.ContainsFunc(host.Hardware.Parts, fromBMC)
	})
}
