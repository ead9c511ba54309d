package world

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// domain is the little of a domain's XML that this world understands.
type domain struct {
	XMLName xml.Name `xml:"domain"`
	Name    string   `xml:"name"`
	UUID    string   `xml:"uuid"`
	Memory  uint64   `xml:"memory"`
	VCPU    int      `xml:"vcpu"`
	Disks   []struct {
		Source struct {
			File string `xml:"file,attr"`
		} `xml:"source"`
	} `xml:"devices>disk"`
}

func (d *domain) paths() (paths []string) {
	for _, disk := range d.Disks {
		paths = append(paths, disk.Source.File)
	}
	return paths
}

func parse(data []byte) (*vm, error) {
	var d domain
	if err := xml.Unmarshal(data, &d); err != nil {
		return nil, fmt.Errorf("parse definition: %w", err)
	}
	id, err := haven.ParseVMID(d.UUID)
	if err != nil {
		return nil, fmt.Errorf("parse definition: %w", err)
	}
	facts, err := libvirt.Facts(data)
	if err != nil {
		return nil, err
	}
	parsed, err := libvirt.Parse(data)
	if err != nil {
		return nil, err
	}
	v := &vm{disks: d.paths(), info: haven.VMInfo{
		ID: id, Name: d.Name, State: haven.VMShutOff, Persistent: true, MemoryMiB: d.Memory, VCPUs: max(1, d.VCPU),
		HasPolicy: facts.HasPolicy, Manager: libvirt.ManagerOf(data, true), MACs: parsed.MACs,
	}}
	v.setXML(slices.Clone(data))
	v.nics = nicsOf(id, facts.Needs.Connected, strings.Fields(parsed.MACs))
	return v, nil
}

// XML makes a definition that this world understands.
func XML(id haven.VMID, name string, memoryMiB uint64) []byte {
	return fmt.Appendf(nil, "<domain type='world'><name>%s</name><uuid>%s</uuid><memory unit='MiB'>%d</memory><vcpu>1</vcpu>"+
		"<devices><disk type='file' device='disk'><source file='/shared/%s.img'/><target dev='vda'/></disk></devices></domain>", name, id, memoryMiB, name)
}

// Hypervisor is a machine's VM manager, as one boot of it can be reached. When
// the power goes, calls of that boot fail and change nothing any more.
type Hypervisor struct {
	m    *Machine
	boot haven.BootID
}

// Hypervisor returns the VM manager of the present boot.
func (m *Machine) Hypervisor() *Hypervisor {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return &Hypervisor{m, m.boot}
}

var errPowerless = errors.New("the machine has no power")

// enter waits until the VM manager answers, and returns with the world locked.
func (h *Hypervisor) enter(ctx context.Context) error { return h.enterFor(ctx, "") }

// enterFor is enter for a call that locks only one VM, and so waits for no other VM's hook. "" stands for all VMs.
func (h *Hypervisor) enterFor(ctx context.Context, id haven.VMID) error {
	for {
		h.m.w.mu.Lock()
		if !h.m.on || h.m.boot != h.boot {
			h.m.w.mu.Unlock()
			return errPowerless
		}
		if h.m.down {
			h.m.w.mu.Unlock()
			return errDown
		}
		hung := h.m.hung
		if id == "" || id == h.m.startingVM {
			hung = cmp.Or(hung, h.m.starting)
		}
		if hung == nil {
			return nil
		}
		h.m.w.mu.Unlock()
		select {
		case <-hung:
		case <-ctx.Done():
			return fmt.Errorf("VM manager: %w", ctx.Err())
		}
	}
}

// Inventory lists the machine's VMs.
func (h *Hypervisor) Inventory(ctx context.Context) (haven.Inventory, error) {
	if err := h.enter(ctx); err != nil {
		return haven.Inventory{Why: err.Error()}, err
	}
	defer h.m.w.mu.Unlock()
	return h.inventoryOf(slices.Sorted(maps.Keys(h.m.vms))...), nil
}

// LookUp lists one VM.
func (h *Hypervisor) LookUp(ctx context.Context, id haven.VMID) (haven.Inventory, error) {
	if err := h.enterFor(ctx, id); err != nil {
		return haven.Inventory{Why: err.Error()}, err
	}
	defer h.m.w.mu.Unlock()
	return h.inventoryOf(id), nil
}

// inventoryOf lists those of the VMs that the machine has. The world is locked.
func (h *Hypervisor) inventoryOf(ids ...haven.VMID) haven.Inventory {
	inv := haven.Inventory{Host: h.m.id, Boot: h.boot, Complete: true}
	for _, id := range ids {
		v := h.m.vms[id]
		if v == nil {
			continue
		}
		inv.VMs = append(inv.VMs, h.m.listed(v))
		if v.info.State.Present() {
			inv.Processes = append(inv.Processes, id)
		}
	}
	return inv
}

// Definition returns a VM's definition.
func (h *Hypervisor) Definition(ctx context.Context, id haven.VMID) ([]byte, error) {
	if err := h.enter(ctx); err != nil {
		return nil, err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil {
		return nil, haven.ErrNotFound
	}
	return slices.Clone(v.xml), nil
}

// Start starts a VM. A caller that gives up while the VM manager hangs does not
// stop the start: it happens when the VM manager goes on.
func (h *Hypervisor) Start(ctx context.Context, id haven.VMID, xml []byte) (vmrestart.Outcome, error) {
	v, err := parse(xml)
	if err != nil || v.info.ID != id {
		return vmrestart.Failed, errors.Join(err, fmt.Errorf("definition is not that of %s", id))
	}
	h.m.w.mu.Lock()
	takes, earlierStarts := h.m.startTakes, h.m.w.starts[id]
	h.m.w.mu.Unlock()
	ended := make(chan error, 1)
	go func() { ended <- h.start(v, takes, earlierStarts, ctx.Value(resumeKey{}) != nil) }()
	select {
	case err := <-ended:
		switch {
		case err == nil:
			return vmrestart.Started, nil
		case errors.Is(err, errPowerless):
			return vmrestart.Unclear, err
		case errors.Is(err, errLocked):
			return vmrestart.Locked, err
		}
		return vmrestart.Failed, err
	case <-ctx.Done():
		return vmrestart.Unclear, ctx.Err()
	}
}

// start does what the VM manager does by itself once it was asked.
func (h *Hypervisor) start(v *vm, takes time.Duration, earlierStarts int, mayResume bool) error {
	<-time.After(takes)
	if err := h.enter(context.Background()); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	// libvirt handles the requests for one domain in turn. This one came next after a user's start, and found the VM active.
	if last := h.m.w.lastRun[v.info.ID]; last.Machine == h.m.id && last.How == ByUser && h.m.w.starts[v.info.ID] > earlierStarts {
		return nil
	}
	if h.m.hookTakes > 0 && !h.m.runSlowHook(v.info.ID) {
		return errPowerless
	}
	if err := cmp.Or(h.m.refuses, h.m.unfit(v), h.m.denied(v.disks...)); err != nil {
		return err
	}
	if time.Now().Before(h.m.w.locked[v.info.ID].until) {
		return errLocked
	}
	if old := h.m.vms[v.info.ID]; old != nil {
		if old.info.State.Present() {
			return nil
		}
		v.info.Autostart = old.info.Autostart
		if mayResume && old.info.ManagedSave && old.info.Reason == "saved" {
			v.info.ManagedSave, v.savedInRun = true, old.savedInRun
			v.savedAt = old.savedAt
		}
	}
	h.m.define(v)
	h.m.run(v, ByOrder)
	return nil
}

// Disks lists a definition's disks.
func (h *Hypervisor) Disks(data []byte) ([]string, error) { return DiskPaths(data) }

// DiskPaths lists a definition's disks.
func DiskPaths(data []byte) ([]string, error) {
	var d domain
	if err := xml.Unmarshal(data, &d); err != nil {
		return nil, err
	}
	return d.paths(), nil
}

// Facts reads what a definition tells.
func (h *Hypervisor) Facts(_ context.Context, data []byte) (haven.VMFacts, error) {
	return libvirt.Facts(data)
}

// Load says what the machine has left.
func (h *Hypervisor) Load(inv haven.Inventory) (haven.HostLoad, error) {
	h.m.w.mu.Lock()
	load := h.m.load
	h.m.w.mu.Unlock()
	used := uint64(0)
	for _, info := range inv.VMs {
		if info.State.Present() {
			used += info.MemoryMiB
			load.VCPUsRunning += info.VCPUs
		}
	}
	load.MemoryFreeMiB = load.MemoryMiB - min(used, load.MemoryMiB)
	return load, nil
}

// SetAutostart changes a VM's autostart flag.
func (h *Hypervisor) SetAutostart(ctx context.Context, id haven.VMID, on bool) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	if v := h.m.vms[id]; v != nil {
		v.info.Autostart = on
		h.m.tell(Autostart, v, "", "autostart of %s on %s is set to %t", v.info.Name, h.m.id, on)
	}
	return nil
}

// Define stores the definition of a VM that is not active.
func (h *Hypervisor) Define(ctx context.Context, xml []byte) error {
	v, err := parse(xml)
	if err != nil {
		return err
	}
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	if old := h.m.vms[v.info.ID]; old != nil && old.info.State.Present() {
		return errors.New("it is active")
	}
	h.m.define(v)
	h.m.hint()
	return nil
}

// StartDefined starts a VM as its user would on a host without a hook.
func (h *Hypervisor) StartDefined(_ context.Context, id haven.VMID) error {
	return h.m.HookedStart(id, nil, func(haven.VMInfo, []byte) error { return nil })
}

// Keep defines a VM that is active.
func (h *Hypervisor) Keep(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil || !v.info.State.Present() {
		return errors.New("it is not active")
	}
	v.info.Persistent = true
	return nil
}

// SetAside removes a definition that does not run.
func (h *Hypervisor) SetAside(ctx context.Context, id haven.VMID) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.m.w.mu.Unlock()
	v := h.m.vms[id]
	if v == nil {
		return nil
	}
	if v.info.State.Present() {
		return errors.New("it is active")
	}
	if slices.Contains(h.m.kept, id) {
		return libvirt.ErrKept
	}
	delete(h.m.vms, id)
	h.m.aside = append(h.m.aside, id)
	h.m.tell(SetAside, v, "", "definition of %s is set aside on %s", v.info.Name, h.m.id)
	return nil
}

// Hints tells that something changed.
func (h *Hypervisor) Hints() <-chan struct{} { return h.m.hints }

// Run does nothing: this VM manager needs no care.
func (h *Hypervisor) Run(ctx context.Context) { <-ctx.Done() }
