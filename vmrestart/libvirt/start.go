package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// StartOptions are the options of [Client.Start].
type StartOptions struct {
	// AsideDir is the directory in which a start backs up what it discards: a managed-save image, which is dropped so
	// that the VM boots instead of resuming, and any definition that is replaced; see SetAside. If it is empty, a VM
	// with a managed-save image is not started.
	AsideDir string
	// Replaces is the [DefinitionSHA] of the only definition of the VM that the start may replace. If the host has
	// another one, it is kept and the start fails. If Replaces is empty, any definition is replaced.
	Replaces string
	// Resume says that the VM has run on no other host since its last run here. If that run ended with a managed
	// save, the image is resumed. The VM boots if libvirt cannot resume it.
	Resume bool
}

// Define stores a definition, in place of the one with the same UUID. It does
// not touch a running VM, only what its next boot uses.
func (c *Client) Define(ctx context.Context, xml []byte) error {
	const op = "define VM"
	if _, err := Parse(xml); err != nil {
		return &Error{Op: op, Kind: ErrUnsuitable, Err: err}
	}
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		if !send() {
			return nil
		}
		_, err := l.DomainDefineXMLFlags(string(xml), 0)
		return err
	})
	return classifyChangeError(op, sent, err)
}

// Keep makes a transient VM persistent, with its current definition. It is for a VM that was migrated
// here without its persistent definition.
func (c *Client) Keep(ctx context.Context, id haven.VMID) error {
	const op = "define active VM"
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
		if err != nil {
			return err
		}
		lasting, err := l.DomainIsPersistent(d)
		if err != nil || lasting != 0 {
			return err
		}
		source, err := c.readSource(l, d, false)
		if err != nil || !send() {
			return err
		}
		_, err = l.DomainDefineXMLFlags(string(source.XML), 0)
		return err
	})
	return classifyChangeError(op, sent, err)
}

// SetAutostart sets whether libvirtd starts the VM when the host boots. Turning it off is synced to
// disk, which libvirtd itself does not do.
func (c *Client) SetAutostart(ctx context.Context, id haven.VMID, on bool) error {
	op := "disable autostart"
	flag := int32(0)
	if on {
		op, flag = "enable autostart", 1
	}
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
		if err != nil || !send() {
			return err
		}
		if err := l.DomainSetAutostart(d, flag); err != nil || on {
			return err
		}
		if err := atomicfile.SyncDir(filepath.Join(c.opts.ConfigDir, "autostart")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	return classifyChangeError(op, sent, err)
}

// Destroy powers the VM off at once. Success does not prove that it is gone, because a write may still
// be in flight on hung storage; use Gone for that. If another VM may use its disks, call DestroyCopy
// instead.
func (c *Client) Destroy(ctx context.Context, id haven.VMID) error {
	const op = "destroy VM"
	sent, err := c.modifyingCall(ctx, op, func(_ context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
		if err != nil || !send() {
			return err
		}
		return l.DomainDestroyFlags(d, lv.DomainDestroyDefault)
	})
	return classifyChangeError(op, sent, err)
}

// Start stores the definition, unless the host already has it, and starts the VM. xml must be the
// definition of id, and is used unchanged. Live changes that it records are for this boot only; see
// [Persistent].
//
// If Start returns nil, the VM runs. A definite error (see the sentinels) means that libvirt's attempt
// has ended; use Gone to confirm that nothing is left of it. ErrOutcomeUnknown means that the VM may
// be running, or may start much later, until the inventory shows the result or the host is off. While
// such a start is pending, further starts of the VM return the same error. If it then fails, the next
// start within a minute returns that failure instead of making a new attempt. haven.ErrUnavailable means
// that no start was attempted.
func (c *Client) Start(ctx context.Context, id haven.VMID, xml []byte, o StartOptions) error {
	_, err := c.startWith(ctx, id, xml, o, nil)
	return err
}

// StartDefined starts a VM from the definition that this host has, as "virsh start" does. Unlike Start,
// it resumes a managed-save image. Its errors are those of Start.
func (c *Client) StartDefined(ctx context.Context, id haven.VMID) error {
	const op = "start VM"
	sent, err := c.modifyingCall(ctx, op, func(ctx context.Context, l *lv.Libvirt, send func() bool) error {
		d, err := LookupDomain(l, id)
		if err != nil {
			return err
		}
		xml, err := l.DomainGetXMLDesc(d, definitionFlags)
		if err != nil {
			return err
		}
		if err := refuseManaged(op, []byte(xml)); err != nil {
			return err
		}
		if err := c.startNetworksOf(l, xml); err != nil {
			return err
		}
		if err := c.refuseLocked(ctx, l, xml); err != nil || !send() {
			return err
		}
		return bootStored(l, d, false)
	})
	return classifyChangeError(op, sent, err)
}

// startWith implements Start. If a is not nil and the definition does not fit this host, it boots an adapted copy
// of the definition, and returns a note for each change.
func (c *Client) startWith(ctx context.Context, id haven.VMID, xml []byte, o StartOptions, a *Adaptation) ([]string, error) {
	const op = "start VM"
	p, err := Parse(xml)
	if err != nil {
		return nil, &Error{Op: op, Kind: ErrUnsuitable, Err: err}
	}
	if p.ID != id {
		return nil, &Error{Op: op, Kind: ErrConflict, Err: fmt.Errorf("the definition is for VM %s", p.ID)}
	}
	if err := refuseManaged(op, xml); err != nil {
		return nil, err
	}
	if !c.markStarting(id) {
		return nil, &Error{Op: op, Kind: ErrOutcomeUnknown, Err: errors.New("an earlier start or migration of it has not ended")}
	}
	if err := c.takeFailure(id); err != nil {
		c.unmarkStarting(id)
		return nil, err
	}
	// The callback runs on another goroutine, and may outlast this call. The VM may then still start with these notes.
	var notes atomic.Pointer[[]string]
	notes.Store(new([]string))
	sent, err := c.modifyingCall(ctx, op+" "+string(id), func(ctx context.Context, l *lv.Libvirt, send func() bool) error {
		mine := false // Once send has succeeded, this goroutine must release the claim.
		err := c.start(ctx, l, p, string(xml), o, a, func(changes []string) bool {
			notes.Store(&changes)
			mine = mine || send()
			return mine
		})
		if mine {
			c.keepFailure(id, classifyChangeError(op, true, err))
			c.unmarkStarting(id)
		}
		return err
	})
	if !sent {
		c.unmarkStarting(id)
	}
	if !errors.Is(err, errTimeout) {
		_ = c.takeFailure(id) // This call reports it.
	}
	err = classifyChangeError(op, sent, err)
	if err != nil && !errors.Is(err, ErrOutcomeUnknown) {
		return nil, err
	}
	if err == nil {
		c.deleteOldOverlays(ctx, p.Name, string(xml))
	}
	return *notes.Load(), err
}

// startAttempts limits how often one start tries to boot an adapted definition. libvirt reports only one conflict
// with the host at a time, such as a port that is in use, and a VM may have several.
const startAttempts = 5

// start defines and boots the VM on the connection l. It calls send with the notes just before each boot request,
// to mark it as sent; see modifyingCall. If libvirt does not answer after that point, the VM may or may not be running.
func (c *Client) start(ctx context.Context, l *lv.Libvirt, p Parsed, xml string, o StartOptions, a *Adaptation, send func(notes []string) bool) error {
	xml, persistent, err := splitDefinition(xml)
	if err != nil {
		return &Error{Op: "start VM", Kind: ErrUnsuitable, Err: err}
	}
	var remarks []string
	d, err := ensureDefined(ctx, l, p.ID, persistent, o)
	if persistent != xml && FromLibvirt(err) {
		// libvirt has refused the persistent definition, perhaps for a device that the running VM did not have. That must
		// not keep the VM down, so the live definition is stored instead.
		remarks = []string{fmt.Sprintf("its live changes are now persistent, because libvirt refused its persistent definition: %v", err)}
		persistent = xml
		d, err = ensureDefined(ctx, l, p.ID, xml, o)
	}
	if err != nil {
		return err
	}
	if err := c.startNetworksOf(l, xml); err != nil {
		return err
	}
	if err := c.refuseLocked(ctx, l, xml); err != nil {
		return err
	}
	if err := c.setOverlaysAside(ctx, p.Name, xml); err != nil {
		return err
	}
	if o.Resume && c.endedWithSave(l, d) {
		if !send(remarks) {
			return haven.ErrUnavailable
		}
		if err = bootStored(l, d, false); !cannotResume(err) {
			return err
		}
		remarks = append(remarks, fmt.Sprintf("it was booted, because its saved memory could not be resumed: %v", err))
	}
	saved, err := c.backUpSavedImageIfAny(ctx, l, d, p, o.AsideDir)
	if err != nil {
		return err
	}
	boot := func(definition string) error {
		if definition == persistent {
			return bootStored(l, d, saved)
		}
		return bootCopy(l, d, persistent, definition, saved)
	}
	if a == nil {
		if !send(remarks) {
			return haven.ErrUnavailable
		}
		return boot(xml)
	}
	// Adapt the definition as libvirt has stored it, so that the copy has the addresses that libvirt generated.
	if xml == persistent {
		if xml, err = l.DomainGetXMLDesc(d, definitionFlags); err != nil {
			return err
		}
		persistent = xml
	}
	host := &startHost{c: c, l: l, vm: p.ID, reserved: map[int]bool{}}
	defer host.releaseResources()
	adapted, notes, err := adapt(xml, *a, host)
	if err != nil {
		return &Error{Op: "start VM", Kind: ErrUnsuitable, Err: err}
	}
	for attempt := 1; ; attempt++ {
		if !send(slices.Concat(remarks, notes)) {
			return haven.ErrUnavailable
		}
		err = boot(adapted)
		// Only a definite failure is followed by another attempt (P1).
		lastAttempt := attempt == startAttempts || ctx.Err() != nil
		if !failedDefinitely(err) || lastAttempt || !host.noteStartError(err) {
			return err
		}
		tried, failure := adapted, err
		if adapted, notes, err = adapt(xml, *a, host); err != nil || adapted == tried {
			return failure
		}
	}
}

// failedDefinitely reports whether libvirt's attempt to start a VM has ended, and the VM does not run.
func failedDefinitely(err error) bool {
	_, classified := errors.AsType[*Error](err)
	return classified && !errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrAlreadyRunning)
}

// cannotResume reports whether a resume has failed for a reason that waiting does not remove.
func cannotResume(err error) bool {
	return failedDefinitely(err) && !errors.Is(err, ErrLocked) && !errors.Is(err, ErrNoMemory)
}

// endedWithSave reports whether a VM has a managed-save image, and its last run on this host ended with a save. An image
// alone may be from an earlier run: "virsh create" and an incoming migration leave it in place.
func (c *Client) endedWithSave(l *lv.Libvirt, d lv.Domain) bool {
	saved, err := l.DomainHasManagedSaveImage(d, 0)
	if err != nil || saved == 0 {
		return false
	}
	return lastRunWasSaved(c.endOfLog(d.Name, savedLogTail))
}

// backUpSavedImageIfAny reports whether the domain has a managed-save image. If so, it backs the image up in dir.
func (c *Client) backUpSavedImageIfAny(ctx context.Context, l *lv.Libvirt, d lv.Domain, p Parsed, dir string) (bool, error) {
	const op = "start VM"
	saved, err := l.DomainHasManagedSaveImage(d, 0)
	if err != nil || saved == 0 {
		return false, err
	}
	if dir == "" {
		return true, &Error{Op: op, Kind: ErrSavedImage}
	}
	if err := c.backUpSavedImage(ctx, p, dir); err != nil {
		return true, &Error{Op: op, Kind: ErrSavedImage, Err: err}
	}
	return true, nil
}

// bootStored starts a domain from its stored definition. saved says that it has a managed-save image to discard.
func bootStored(l *lv.Libvirt, d lv.Domain, saved bool) error {
	flags := uint32(0)
	if saved {
		flags = uint32(lv.DomainStartForceBoot) // libvirt drops the image
	}
	_, err := l.DomainCreateWithFlags(d, flags)
	return startResult(l, d, err)
}

// bootCopy starts a defined domain from the adapted definition instead of the stored one. The domain stays
// persistent, so libvirt does not delete its UEFI variables and its TPM state when it stops.
func bootCopy(l *lv.Libvirt, d lv.Domain, stored, adapted string, saved bool) error {
	if saved {
		// DomainCreateXML ignores a managed-save image. Remove the image, or the next ordinary start would resume it.
		if still, err := l.DomainHasManagedSaveImage(d, 0); err != nil {
			return err
		} else if still != 0 {
			if err := l.DomainManagedSaveRemove(d, 0); err != nil {
				return err
			}
		}
	}
	_, err := l.DomainCreateXML(adapted, 0)
	if err = startResult(l, d, err); answered(err) && !errors.Is(err, ErrOutcomeUnknown) && !errors.Is(err, ErrAlreadyRunning) {
		// After an early failure, libvirt may use the adapted definition for the next start. Restore the stored one.
		_, _ = l.DomainDefineXMLFlags(stored, 0)
	}
	return err
}

// startResult classifies the error of a start request.
func startResult(l *lv.Libvirt, d lv.Domain, err error) error {
	const op = "start VM"
	if !answered(err) {
		return err
	}
	kind := classify(err)
	if errors.Is(kind, ErrAlreadyRunning) {
		return &Error{Op: op, Kind: kind, Err: err}
	}
	// The error may come from a proxy that has lost the daemon behind it, so confirm the failure by the
	// domain's state.
	state, reason, stateErr := l.DomainGetState(d, 0)
	if stateErr == nil {
		if s, _ := stateOf(lv.DomainState(state), reason, false); !s.Present() {
			return &Error{Op: op, Kind: kind, Err: err}
		}
	}
	return &Error{Op: op, Kind: ErrOutcomeUnknown, Err: errors.Join(err, stateErr)}
}

// backUpSavedImage backs up a VM's managed-save image in dir, before libvirt deletes it.
func (c *Client) backUpSavedImage(ctx context.Context, p Parsed, dir string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	_, err := linkSavedImage(c.opts.SaveDir, dir, p.Name, p.ID)
	return err
}

// ensureDefined makes sure that the host has this definition, and that the VM is not
// active. It saves the definition that it replaces in o.AsideDir.
func ensureDefined(ctx context.Context, l *lv.Libvirt, id haven.VMID, xml string, o StartOptions) (lv.Domain, error) {
	d, err := LookupDomain(l, id)
	if err != nil && !lv.IsNotFound(err) {
		return d, err
	}
	if err == nil {
		active, err := l.DomainIsActive(d)
		if err != nil {
			return d, err
		}
		if active != 0 {
			return d, &Error{Op: "start VM", Kind: ErrAlreadyRunning}
		}
		old, err := l.DomainGetXMLDesc(d, definitionFlags)
		if err != nil || old == xml {
			return d, err
		}
		if o.Replaces != "" && o.Replaces != DefinitionSHA([]byte(old)) {
			return d, &Error{Op: "start VM", Kind: ErrFailed, Err: errors.New("its definition was edited just before the start")}
		}
		if o.AsideDir != "" {
			if err := backUpDefinition(o.AsideDir, d.Name, id, []byte(old)); err != nil {
				return d, &Error{Op: "start VM", Kind: ErrFailed, Err: err}
			}
		}
	}
	if ctx.Err() != nil {
		return d, fmt.Errorf("%w: gave up before the definition was stored", haven.ErrUnavailable)
	}
	return l.DomainDefineXMLFlags(xml, 0)
}

func (c *Client) markStarting(id haven.VMID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.starting[id]; ok {
		return false
	}
	c.starting[id] = struct{}{}
	return true
}

func (c *Client) unmarkStarting(id haven.VMID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.starting, id)
}

// The stages of a modifying call. It leaves stageOpen exactly once: either the request is sent, or the
// caller gives up.
const (
	stageOpen int32 = iota
	stageSent
	stageGivenUp
)

// modifyingCall runs fn, which modifies something in libvirt, and reports whether the modifying request may have been
// sent. fn must call send right before that request. send transmits nothing itself: it marks the request as sent.
// If it returns false, the caller has stopped waiting, and fn must not make the request.
func (c *Client) modifyingCall(ctx context.Context, op string, fn func(ctx context.Context, l *lv.Libvirt, send func() bool) error) (sent bool, err error) {
	var stage atomic.Int32
	send := func() bool { return stage.CompareAndSwap(stageOpen, stageSent) }
	_, err = call(ctx, c.control, op, func(ctx context.Context, l *lv.Libvirt) (struct{}, error) {
		return struct{}{}, fn(ctx, l, send)
	})
	return !stage.CompareAndSwap(stageOpen, stageGivenUp), err
}

// classifyChangeError classifies the error of a modifying call. A request that was sent but not answered yields
// ErrOutcomeUnknown.
func classifyChangeError(op string, sent bool, err error) error {
	var done *Error
	if err == nil || errors.As(err, &done) || FromLibvirt(err) || !sent {
		return WrapCallError(op, err)
	}
	return &Error{Op: op, Kind: ErrOutcomeUnknown, Err: err}
}
