package minicluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestPoliciesCount: what an operator says through any agent is in the ledger, beside
// what the definition says; and when a host dies, a VM that was given up is not
// started, nor one anywhere but on the host whose hardware it uses.
func TestPoliciesCount(t *testing.T) {
	c, owner := trouble(t)
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	tied := strings.NewReplacer(
		"</uuid>", "</uuid><metadata><haven xmlns='https://github.com/haven-ha/haven/xmlns/policy/1' priority='low' io-error='resume'/></metadata>",
		"</devices>", "<hostdev mode='subsystem' type='pci'><source><address bus='0x3b' slot='0'/></source></hostdev></devices>",
	).Replace(string(world.XML(vmID(4), "tied", 512)))
	if _, err := owner.Machine.UserStart([]byte(tied)); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/vms", "four protected VMs", func(vms []client.VM) bool {
		return len(vms) == 4 && !slices.ContainsFunc(vms, func(v client.VM) bool { return !v.Protected })
	})

	said := []client.VMAct{{Set: haven.Policy{Priority: haven.PriorityHigh}}, {Set: haven.Policy{AllowedHosts: []haven.HostID{"kvm-01"}}}, {Clear: []string{"allowed_hosts"}}}
	var now client.VMDetail
	for i, h := range c.Hosts() { // through the master and through the others
		now = client.VMDetail{}
		if err := api.Post(t.Context(), h.ID, client.PathVMPolicy("tied"), said[i], &now); err != nil {
			t.Fatalf("through %s: %v", h.ID, err)
		}
	}
	if p := now.Policy; p.Priority != haven.PriorityHigh || p.From["priority"] != haven.PolicyLedger || p.IOError != haven.IOErrorResume || p.From["io_error"] != haven.PolicyMetadata ||
		!slices.Equal(p.AllowedHosts, []haven.HostID{owner.ID}) || len(now.Obstacles) != 1 {
		t.Errorf("what counts is %+v", now)
	}
	if err := api.Post(t.Context(), owner.ID, client.PathVMPolicy(string(vmID(1))), client.VMAct{Protect: "no"}, nil); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/vms", "vm1 given up", func(vms []client.VM) bool {
		return slices.ContainsFunc(vms, func(v client.VM) bool { return v.VM == vmID(1) && !v.Protected && v.NotProtected == "opted-out" })
	})

	owner.PowerOff()
	until(t, c, "/v1/vms", "two VMs elsewhere and one that waits", func(vms []client.VM) bool {
		elsewhere, waits := 0, false
		for _, v := range vms {
			if v.Protected && v.State == haven.VMRunning && v.Owner != owner.ID {
				elsewhere++
			}
			waits = waits || v.VM == vmID(4) && v.Phase == "freed" && v.Hold.Reason != ""
		}
		return elsewhere == 2 && waits
	})
	for _, i := range []int{1, 4} {
		if at := c.World.RunsOn(vmID(i)); len(at) != 0 {
			t.Errorf("VM %d runs on %v", i, at)
		}
	}
}
