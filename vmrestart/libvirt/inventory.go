package libvirt

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"uuid"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// definitionFlags are the flags with which libvirt itself copies a persistent definition during a
// migration. They select the next boot's definition, in a form that other hosts can read, and with its
// secrets, without which a console would have no password.
const definitionFlags = lv.DomainXMLInactive | lv.DomainXMLSecure | lv.DomainXMLMigratable

// Inventory lists all of libvirtd's domains and all VM processes, as read after the call began. It is
// Complete only if both lists were read in full. Otherwise it has what could be read, and Why explains
// what is missing. An error is returned only if nothing could be read.
func (c *Client) Inventory(ctx context.Context) (haven.Inventory, error) {
	inv, err := c.readInventory(ctx)
	if last := c.polled.Load(); last != nil && !last.inv.Equal(inv) {
		c.polled.Store(nil) // Poll must not return an inventory that is known to be outdated.
	}
	return inv, err
}

func (c *Client) readInventory(ctx context.Context) (haven.Inventory, error) {
	inv := haven.Inventory{Host: c.opts.Host, Boot: c.opts.Boot}
	// The table of processes is read last: a domain that is shut off at this
	// moment may still have a process, never the other way round.
	vms, domErr := c.sharedDomains(ctx)
	ids, procErr := c.procs.Scan(c.scanContext(ctx))
	inv.VMs, inv.Processes = vms, ids
	if domErr != nil {
		domErr = WrapCallError("read domains", domErr)
	}
	err := errors.Join(domErr, procErr)
	inv.Complete = err == nil
	if err != nil {
		inv.Why = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	if domErr != nil && procErr != nil {
		return inv, err
	}
	return inv, nil
}

// scanContext allows a short time for the process scan even if libvirtd has used up the caller's
// deadline. That is when the list of processes matters most.
func (c *Client) scanContext(ctx context.Context) context.Context {
	if ctx.Err() == nil {
		return ctx
	}
	late, cancel := context.WithTimeout(c.base, 250*time.Millisecond)
	context.AfterFunc(late, cancel) // The timeout ends it.
	return late
}

// Running lists the names of running and paused domains, sorted. It is one
// request and needs no more than libvirtd's read-only socket.
func (c *Client) Running(ctx context.Context) ([]string, error) {
	names, err := call(ctx, c.inventory, "list running domains", func(_ context.Context, l *lv.Libvirt) ([]string, error) {
		doms, _, err := l.ConnectListAllDomains(1, lv.ConnectListDomainsActive|lv.ConnectListDomainsRunning|lv.ConnectListDomainsPaused)
		names := make([]string, 0, len(doms))
		for _, d := range doms {
			names = append(names, d.Name)
		}
		slices.Sort(names)
		return names, err
	})
	return names, WrapCallError("list running domains", err)
}

// domainList is the result of one read of all domains. number is the value of Client.listings when that read began.
type domainList struct {
	number uint64
	vms    []haven.VMInfo
}

// sharedDomains returns all domains, as read after the call began. Callers that have waited for the connection
// together share one read, so the last of them waits for two reads at most.
func (c *Client) sharedDomains(ctx context.Context) ([]haven.VMInfo, error) {
	begunBefore := c.listings.Load()
	return call(ctx, c.inventory, "inventory", func(ctx context.Context, l *lv.Libvirt) ([]haven.VMInfo, error) {
		if last := c.listed.Load(); last != nil && last.number > begunBefore {
			return slices.Clone(last.vms), nil
		}
		number := c.listings.Add(1)
		vms, err := c.domains(ctx, l)
		if err == nil {
			c.listed.Store(&domainList{number, slices.Clone(vms)})
		}
		return vms, err
	})
}

// domains reads all domains with a few bulk requests. It makes one more for each active domain that
// may have begun to migrate, and for each definition whose cache entry is stale.
func (c *Client) domains(ctx context.Context, l *lv.Libvirt) ([]haven.VMInfo, error) {
	all, _, err := l.ConnectListAllDomains(1, 0)
	if err != nil {
		return nil, fmt.Errorf("list domains: %w", err)
	}
	var sets [3]map[lv.UUID]bool
	for i, f := range []lv.ConnectListAllDomainsFlags{lv.ConnectListDomainsPersistent, lv.ConnectListDomainsAutostart, lv.ConnectListDomainsManagedsave} {
		if sets[i], err = domainSet(l, f); err != nil {
			return nil, err
		}
	}
	c.forgetOtherDomains(all)
	stats := bulkStates(l)
	vms := make([]haven.VMInfo, 0, len(all))
	jobCtx, cancel := context.WithTimeout(ctx, jobLimit)
	defer cancel()
	for _, d := range all {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: gave up after %d of %d domains", haven.ErrUnavailable, len(vms), len(all))
		}
		vm := haven.VMInfo{
			ID: VMIDOf(d.UUID), Name: d.Name,
			Persistent: sets[0][d.UUID], Autostart: sets[1][d.UUID], ManagedSave: sets[2][d.UUID],
		}
		found, err := describeState(l, d, stats, &vm)
		if err != nil {
			return nil, err
		}
		if !found {
			continue
		}
		c.describeStopReason(d, &vm)
		vm.Panicked = vm.StateClass() == haven.ClassFailed && c.panics.has(d.UUID)
		var file fileVersion
		if d.ID != -1 {
			file = c.stateFile(d.Name)
		}
		if d.ID != -1 && vm.State.Present() && vm.State != haven.VMUnknown {
			c.describeJob(jobCtx, d, file, &vm)
		}
		if err := c.describeDefinition(l, d, file, &vm); err != nil {
			return nil, err
		}
		if vm.StateClass() == haven.ClassIOError {
			vm.FullDisk = c.diskErrors.fullDiskOf(d, c.presumedFullDisk(d))
		}
		vms = append(vms, vm)
	}
	c.noteActiveDomains(all, vms)
	slices.SortFunc(vms, func(a, b haven.VMInfo) int { return cmp.Compare(a.ID, b.ID) })
	return vms, nil
}

func domainSet(l *lv.Libvirt, flag lv.ConnectListAllDomainsFlags) (map[lv.UUID]bool, error) {
	doms, _, err := l.ConnectListAllDomains(1, flag)
	if err != nil {
		return nil, fmt.Errorf("list domains: %w", err)
	}
	set := make(map[lv.UUID]bool, len(doms))
	for _, d := range doms {
		set[d.UUID] = true
	}
	return set, nil
}

type stateReason struct{ state, reason int32 }

// bulkStates reads the states of all domains in one request, which never waits for a domain's job. Not
// every driver supports that, so describeState queries any that are missing.
func bulkStates(l *lv.Libvirt) map[lv.UUID]stateReason {
	records, err := l.ConnectGetAllDomainStats(nil, uint32(lv.DomainStatsState), 0)
	if err != nil {
		return nil
	}
	states := make(map[lv.UUID]stateReason, len(records))
	for _, r := range records {
		var s stateReason
		var has int
		for _, p := range r.Params {
			v, ok := p.Value.I.(int32)
			if !ok {
				continue
			}
			switch p.Field {
			case "state.state":
				s.state = v
				has++
			case "state.reason":
				s.reason = v
				has++
			}
		}
		if has == 2 {
			states[r.Dom.UUID] = s
		}
	}
	return states
}

// describeState fills in the state. It reports false when the domain has gone
// meanwhile.
func describeState(l *lv.Libvirt, d lv.Domain, known map[lv.UUID]stateReason, vm *haven.VMInfo) (bool, error) {
	s, ok := known[d.UUID]
	if !ok {
		var err error
		s.state, s.reason, err = l.DomainGetState(d, 0)
		switch {
		case lv.IsNotFound(err):
			return false, nil
		case err != nil && !FromLibvirt(err):
			return false, fmt.Errorf("read state of %s: %w", d.Name, err)
		case err != nil:
			vm.State, vm.Reason = haven.VMUnknown, err.Error()
			return true, nil
		}
	}
	vm.State, vm.Reason = stateOf(lv.DomainState(s.state), s.reason, d.ID != -1)
	return true, nil
}

// DefinitionSHA returns the checksum that identifies a definition in inventories and orders.
func DefinitionSHA(xml []byte) string {
	sum := sha256.Sum256(xml)
	return hex.EncodeToString(sum[:])
}

// Definition returns the definition with which the VM is to be restarted: the persistent
// one, exactly as libvirt gives it, but for an active VM with the disks that it runs with
// and with its hot-plugged devices. It holds the VM's console passwords, if it has any.
func (c *Client) Definition(ctx context.Context, id haven.VMID) ([]byte, error) {
	source, err := call(ctx, c.probe, "read definition of "+string(id), func(_ context.Context, l *lv.Libvirt) (Source, error) {
		d, err := LookupDomain(l, id)
		if err != nil {
			return Source{}, err
		}
		return c.readSource(l, d, false)
	})
	if err != nil {
		return nil, WrapCallError("read definition", err)
	}
	return source.XML, nil
}

// LookupDomain finds a VM's domain.
func LookupDomain(l *lv.Libvirt, id haven.VMID) (lv.Domain, error) {
	u, err := uuid.Parse(strings.ReplaceAll(string(id), "-", ""))
	if err != nil {
		return lv.Domain{}, &Error{Op: "look up VM", Kind: haven.ErrNotFound, Err: fmt.Errorf("id %q is not a UUID", id)}
	}
	return l.DomainLookupByUUID(lv.UUID(u))
}

// VMIDOf returns the text form of a UUID.
func VMIDOf(u lv.UUID) haven.VMID { return haven.VMID(uuid.UUID(u).String()) }
