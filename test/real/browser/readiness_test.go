package browser

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// oneAnswer compares a VM's page with the banner, in a cluster whose only fence devices are BMCs.
func (s *suite) oneAnswer(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.until("the tile is not green", says(`.tile[data-key="Recovery"] .warn`, "except for a pulled plug"))
	p.look("ready except for a pulled plug")
	p.view("#/readiness", "Readiness")
	p.until("nor is the verdict", says(".verdict.warn", "needs an operator"))
	p.view("#/vms/"+string(vmID(0)), vmName(0))
	p.until("nor is the VM", says("#view dd .warn", "ready, but a host that loses all power"))
	s.post(t, "/v1/disarm", client.Act{Reason: "a test"}, nil)
	p.until("the VM agrees with the banner", says("#sentence", "disarmed")+" && "+says("#view dd .bad", "not ready: recovery is disarmed"))
	p.look("vm not ready")
	p.view("#/capacity?fail="+string(s.cluster.World.RunsOn(vmID(0))[0]), "Capacity")
	const plan = `[data-key="plan"]`
	p.until("so does the plan", says(plan+" .lead .bad", "would stay down")+" && "+says(plan, "Cause: recovery is disarmed")+" && !"+says(plan, "would restart"))
	p.picture("plan while disarmed")
	s.post(t, "/v1/arm", client.Act{}, nil)
	s.whole(t)
}

// notGreen shows a device that answers but is not trusted, and VMs that run but do not work.
func (s *suite) notGreen(t *testing.T) {
	const problem = "the storage at /mnt/fast is read-only"
	m := healthyMap(1, 3, 1)
	m.Hosts[0].VMs[0].StorageProblem = problem
	p, api := s.openMock(t, m)
	p.until("the map marks the VM", says("#map .vm.is-bad", "storage fault"))
	p.picture("storage fault")
	api.set("/v1/vms", []client.VM{{VM: "1", Name: "db", Owner: "kvm-001", State: haven.VMRunning, StorageProblem: problem, StorageFix: "allow writes"}})
	p.view("#/vms", "VMs")
	p.until("so does the list", says("#view .word.bad", "storage fault")+" && "+says("#view", problem))

	cutOff := &client.GuestStatus{State: client.GuestNotWorking, Reason: "cut-off", Label: "cut off", Detail: "no IPv4 arrives", Response: "Haven does not move it"}
	api.set("/v1/vms", []client.VM{
		{VM: "1", Name: "db", Owner: "kvm-001", State: haven.VMRunning, Guest: cutOff},
		{VM: "2", Name: "web", Owner: "kvm-001", State: haven.VMRunning, Guest: &client.GuestStatus{State: client.GuestUnknown}},
	})
	p.until("the list marks a guest that is cut off", says("#view .word.bad", "running, cut off")+" && "+says("#view", "no IPv4 arrives"))
	p.until("and not one that is unknown", says(`[data-label="Guest"] .dim`, "unknown"))

	devices := []client.DeviceStatus{{Device: "bmc", Tested: time.Now(), Why: "its GUID has changed"}}
	api.set("/v1/hosts", []client.Host{{Host: "kvm-001", Registered: true, Verdict: haven.VerdictHealthy, Devices: devices}})
	p.view("#/hosts/kvm-001", "kvm-001")
	p.until("the test has failed", says(`[data-label="Test"] .bad`, "not trusted"))
}
