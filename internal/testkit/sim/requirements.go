package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/vms/revision"
	"github.com/haven-ha/haven/internal/agent/vms/storagewatch"
	"github.com/haven-ha/haven/internal/agent/vms/vmstart"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// With Scenario.Datastores, every VM with an even number needs this bridge and this network filter.
// Hosts report their bridges by themselves, and are asked about filters.
const (
	guestBridge = "br0"
	guestFilter = "clean-traffic"
)

func (c *Cluster) withRequirements(xml []byte, n int) []byte {
	filter := ""
	if len(c.datastores) > 0 && n%2 == 0 {
		filter = "<filterref filter='" + guestFilter + "'/>"
	} else if !c.s.GuestNetwork {
		return xml
	}
	nic := "<interface type='bridge'><source bridge='" + guestBridge + "'/>" + filter + "</interface>"
	return bytes.Replace(xml, []byte("</devices>"), []byte(nic+"</devices>"), 1)
}

// RemoveBridge takes the guests' bridge from a host, or gives it back.
func (c *Cluster) RemoveBridge(h *Host, on bool) {
	c.tell(on, h, "lacks the bridge "+guestBridge)
	offers := haven.HostOffers{Networks: []string{"bridge:" + guestBridge}}
	if on {
		offers.Networks = []string{"bridge:other"}
		c.lasting(func() { c.RemoveBridge(h, false) })
	}
	h.Machine.Offer(offers)
}

// RemoveFilter takes the guests' network filter from a host, or gives it back.
func (c *Cluster) RemoveFilter(h *Host, on bool) {
	c.tell(on, h, "lacks the network filter "+guestFilter)
	if h.noFilter.Store(on); on {
		c.lasting(func() { c.RemoveFilter(h, false) })
	}
}

// requirements lists and checks what VMs need of a host. Disks go through the libvirt adapter's own
// checks; only libvirt's answers are simulated.
type requirements struct {
	hypervisor
	adapter libvirt.Needs
}

// attachRequirements gives the agent of a hypervisor the host check, and starts that use it.
func attachRequirements(vms hypervisor, d *agent.Deps) {
	f := files{vms.l}
	r := requirements{vms, libvirt.Needs{Files: f}}
	d.Needs, d.Probe, d.WritableDisks = r, f, r.writableDisks
	d.VMStorage = storagewatch.New(f, f.l.ioTimeout)
	d.Starts = vmstart.Host{Hypervisor: r, Needs: r, Files: f, Prober: f, Log: d.Log}
	if revisions, ok := d.Revisions.(revision.Host); ok {
		revisions.Needs, revisions.WritableDisks = r, r.writableDisks
		d.Revisions = revisions
	}
}

func (r requirements) writableDisks(ctx context.Context, xml []byte) (all []haven.WritableDisk, _ error) {
	paths, err := world.DiskPaths(xml)
	for _, path := range paths {
		id, err := r.adapter.Files.Identify(ctx, path)
		if err != nil {
			return nil, err
		}
		all = append(all, haven.WritableDisk{Name: path, ID: id})
	}
	return all, err
}

// Of lists the needs of a definition.
func (r requirements) Of(ctx context.Context, xml []byte) (all []haven.Need, _ error) {
	p, err := libvirt.Parse(xml)
	if err != nil {
		return nil, err
	}
	disks, err := r.writableDisks(ctx, xml)
	if err != nil {
		return nil, err
	}
	for _, disk := range disks {
		all = append(all, haven.Need{Kind: haven.NeedDisk, Name: disk.Name, Value: disk.ID})
	}
	all = append(all, haven.Need{Kind: libvirt.NeedName, Name: p.Name, Value: string(p.ID)})
	if bytes.Contains(xml, []byte(guestFilter)) {
		all = append(all, haven.Need{Kind: libvirt.NeedFilter, Name: guestFilter})
	}
	return all, nil
}

// Check returns this host's result for each need.
func (r requirements) Check(ctx context.Context, needs []haven.Need, home bool) []haven.NeedCheck {
	results := make([]haven.NeedCheck, len(needs))
	var checks sync.WaitGroup
	for i, need := range needs {
		checks.Go(func() { results[i] = r.check(ctx, need, home) })
	}
	checks.Wait()
	return results
}

func (r requirements) check(ctx context.Context, need haven.Need, home bool) haven.NeedCheck {
	if need.Kind != libvirt.NeedName && need.Kind != libvirt.NeedFilter {
		return r.adapter.Check(ctx, []haven.Need{need}, home)[0]
	}
	if _, err := r.Offers(ctx); err != nil {
		return haven.NeedCheck{Problem: fmt.Sprintf("cannot check the %s %s: %v", need.Kind, need.Name, err), Remedy: "check that libvirt answers: virsh version"}
	}
	if need.Kind == libvirt.NeedFilter && r.l.h.noFilter.Load() {
		return haven.NeedCheck{Met: haven.No, Problem: errNoFilter.Error(), Remedy: "define it: virsh nwfilter-define"}
	}
	return haven.NeedCheck{Met: haven.Yes}
}

var errNoFilter = errors.New("network filter " + guestFilter + " is not defined")

// PreparePools does nothing: simulated hosts have no storage pools.
func (requirements) PreparePools(context.Context, []byte, ...string) error { return nil }

// StartAdapted starts a VM if the host has its filter and can open its disks for writing.
func (r requirements) StartAdapted(ctx context.Context, id haven.VMID, xml []byte, _ libvirt.Adaptation) (vmrestart.Outcome, []string, error) {
	if r.l.h.noFilter.Load() && bytes.Contains(xml, []byte(guestFilter)) {
		return vmrestart.Failed, nil, errNoFilter
	}
	paths, err := world.DiskPaths(xml)
	for _, path := range paths {
		err = errors.Join(err, files{r.l}.open(ctx, path, true))
	}
	if err != nil {
		return vmrestart.Failed, nil, err
	}
	outcome, err := r.Start(ctx, id, xml)
	return outcome, nil, err
}
