package libvirt

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"uuid"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// definitionFlags are the flags with which libvirt itself copies a persistent definition during a
// migration. They select the next boot's definition, in a form that other hosts can read, and with its
// secrets, without which a console would have no password.
const definitionFlags = lv.DomainXMLInactive | lv.DomainXMLSecure | lv.DomainXMLMigratable

// cachedDefinition is the inventory's cache entry for one domain definition.
type cachedDefinition struct {
	sha       string
	memory    uint64
	hugePages uint64
	vcpus     int
	macs      string
	hasPolicy bool // it has a haven element
	// presumedFull is the result of imagesIfOnlyFullPauses.
	presumedFull string
	// disks, copying, source and persistent are as in haven.VMInfo.
	disks      haven.DiskSum
	copying    bool
	source     string
	persistent bool
	// manager is its cloud manager if the domain is transient.
	manager      haven.Manager
	changeCount  int // Client.changeCount when it was read
	readAt       time.Time
	fileModified time.Time // modification time of its file; zero if unknown
	// domainID and state are the domain's ID and state file when it was read, if it was active.
	domainID int32
	state    stateFile
	// interfaces are those of the run with domainID.
	interfaces cachedInterfaces
}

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
	vms, domErr := call(ctx, c.inventory, "inventory", c.domains)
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
	c.forgetDefinitions(all)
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
		c.stopReasonFromLog(&vm)
		vm.Panicked = vm.StateClass() == haven.ClassFailed && c.panics.has(d.UUID)
		var file stateFile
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

// stateFile is one version of the file in which libvirt keeps the state of an active domain.
// A new version is a new file.
type stateFile struct {
	inode    uint64
	modified time.Time
}

// stateFile returns the current version of a domain's state file, or zero if it is not visible.
func (c *Client) stateFile(name string) stateFile {
	info, err := os.Stat(filepath.Join(c.opts.StateDir, name+".xml"))
	if err != nil {
		return stateFile{}
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return stateFile{}
	}
	return stateFile{inode: st.Ino, modified: info.ModTime()}
}

// describeDefinition fills in what the definition says. It reads the definition again after
// an event, when one of libvirt's files of the domain has changed, or when it is old.
func (c *Client) describeDefinition(l *lv.Libvirt, d lv.Domain, state stateFile, vm *haven.VMInfo) error {
	c.mu.Lock()
	def, ok := c.defs[d.UUID]
	from := c.changeCount
	c.mu.Unlock()
	stored := c.storedAt(d.Name)
	age := c.opts.DefinitionAge
	showsChanges := func(modified time.Time) bool { return !modified.IsZero() && def.readAt.Sub(modified) > mtimeResolution }
	if showsChanges(stored) && (d.ID == -1 || showsChanges(state.modified)) {
		age *= watchedAgeFactor
	}
	hadEvent := def.changeCount != from
	redefined := def.persistent != vm.Persistent || !def.fileModified.Equal(stored)
	liveStateChanged := def.domainID != d.ID || def.state != state
	outdated := hadEvent || redefined || liveStateChanged
	needsRead := !ok || outdated || time.Since(def.readAt) > age
	// While a call waits for a hung QEMU, no other can change the domain, and libvirt may not show its definition.
	cachedMayServe := ok && !redefined && !liveStateChanged
	if needsRead && cachedMayServe && monitorStuck(l, d) {
		needsRead = false
	}
	if needsRead {
		source, err := c.readSource(l, d, vm.Persistent)
		if err != nil && !FromLibvirt(err) && !errors.Is(err, ErrFailed) {
			return fmt.Errorf("read definition of %s: %w", d.Name, err)
		}
		if err != nil {
			return nil // The empty checksum marks the definition as unread.
		}
		if sha := DefinitionSHA(source.XML); sha != def.sha {
			def = c.parseDefinition(vm, sha, source.XML)
			if drives, err := Drives(source.XML); err == nil {
				def.disks = DiskSum(drives)
			}
			def.presumedFull = imagesIfOnlyFullPauses(source.XML)
		}
		def.source, def.persistent = source.SHA, vm.Persistent
		def.copying = len(source.Mirrors) > 0
		def.interfaces = def.interfaces.updated(source)
		def.changeCount, def.readAt, def.fileModified, def.domainID, def.state = from, time.Now(), stored, d.ID, state
		c.mu.Lock()
		c.defs[d.UUID] = def
		c.mu.Unlock()
	}
	vm.DefinitionSHA, vm.MemoryMiB, vm.VCPUs, vm.HasPolicy = def.sha, def.memory, def.vcpus, def.hasPolicy
	vm.DiskSum, vm.SourceSHA, vm.MACs = def.disks, def.source, def.macs
	vm.HugePagesMiB, vm.Copying = def.hugePages, def.copying
	if def.manager != haven.ManagerCloudStack || !vm.Persistent {
		vm.Manager = def.manager
	}
	return nil
}

// watchedAgeFactor multiplies DefinitionAge for a definition whose changes show in its file.
const watchedAgeFactor = 30

func (c *Client) parseDefinition(vm *haven.VMInfo, sha string, xml []byte) cachedDefinition {
	p, err := Parse(xml)
	if err != nil {
		c.opts.Log.Warn("definition cannot be read", "vm", vm.ID, "name", vm.Name, "error", err)
		return cachedDefinition{sha: sha}
	}
	_, found, err := Policy(xml)
	return cachedDefinition{
		sha: sha, memory: p.MemoryMiB, hugePages: p.hugePagesKiB >> 10, vcpus: p.VCPUs, macs: p.MACs,
		hasPolicy: found || err != nil, manager: ManagerOf(xml, false),
	}
}

// storedAt returns the modification time of a domain's definition file.
func (c *Client) storedAt(name string) time.Time {
	info, err := os.Stat(filepath.Join(c.opts.ConfigDir, name+".xml"))
	if err != nil {
		return time.Time{} // The cache entry then expires by age alone.
	}
	return info.ModTime()
}

func (c *Client) forgetDefinitions(all []lv.Domain) {
	there := make(map[lv.UUID]bool, len(all))
	for _, d := range all {
		there[d.UUID] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.defs {
		if !there[id] {
			delete(c.defs, id)
		}
	}
	for id := range c.jobless {
		if !there[id] {
			delete(c.jobless, id)
		}
	}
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

// Gone reports whether the VM is gone from this host (P1). It returns Yes if libvirt has the VM shut
// off or not at all, and no process has its UUID. It returns No if libvirt or the process table shows
// it as active, and otherwise Unknown with an error.
func (c *Client) Gone(ctx context.Context, id haven.VMID) (haven.Tri, error) {
	const op = "find out whether the VM is gone"
	c.mu.Lock()
	_, starting := c.starting[id]
	c.mu.Unlock()
	if starting {
		return haven.Unknown, &Error{Op: op, Kind: ErrOutcomeUnknown, Err: errors.New("a start or migration of it has not ended")}
	}
	state, domErr := call(ctx, c.probe, "read state of "+string(id), func(_ context.Context, l *lv.Libvirt) (haven.VMState, error) {
		d, err := LookupDomain(l, id)
		if lv.IsNotFound(err) {
			return haven.VMShutOff, nil
		}
		if err != nil {
			return haven.VMUnknown, err
		}
		s, r, err := l.DomainGetState(d, 0)
		if lv.IsNotFound(err) {
			return haven.VMShutOff, nil
		}
		if err != nil {
			return haven.VMUnknown, err
		}
		state, _ := stateOf(lv.DomainState(s), r, d.ID != -1)
		return state, nil
	})
	ids, procErr := c.procs.Scan(c.scanContext(ctx))
	if domErr != nil {
		state = haven.VMUnknown
	}
	_, process := slices.BinarySearch(ids, id)
	switch {
	case process, state.Present() && state != haven.VMUnknown:
		return haven.No, nil
	case domErr != nil || procErr != nil:
		return haven.Unknown, &Error{Op: op, Kind: haven.ErrUnavailable, Err: errors.Join(domErr, procErr)}
	case state == haven.VMUnknown:
		return haven.Unknown, &Error{Op: op, Kind: ErrFailed, Err: errors.New("libvirt returned no state")}
	}
	return haven.Yes, nil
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
