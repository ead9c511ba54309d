package libvirt

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

const (
	// departurePoll is how often the VM's log is read during a migration. It adds to the guest's pause.
	departurePoll = 4 * time.Millisecond
	// maxDepartureLog bounds what is read of that log.
	maxDepartureLog = 64 << 10
	// cleanUpLimit bounds the wait for a libvirtd that was lost while it cleaned up after a migration.
	cleanUpLimit = time.Minute
)

// MigrateAndHandOver is Migrate without the wait for libvirt's clean-up and hooks. It calls handOver
// as soon as the target has the whole VM and this host can no longer run it (P1). resume is false
// if the VM was paused before or during the migration. It returns nil exactly if it has called handOver.
//
// The caller closes connected when libvirt connects to o.To. Until then, the VM can still leave by
// somebody else's migration.
//
// If the guest goes to sleep, the migration is cancelled with ErrGuestSlept.
func (c *Client) MigrateAndHandOver(ctx context.Context, id haven.VMID, o MigrateOptions, connected <-chan struct{}, handOver func(resume bool)) error {
	dep, err := c.watchDeparture(ctx, id)
	if err != nil {
		return WrapCallError("migrate VM", err)
	}
	defer dep.close()
	notify := sync.OnceFunc(func() { handOver(!dep.pause.byUser()) })
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	left := make(chan bool, 1)
	watcher.Go(func() {
		gone := dep.await(watching, connected)
		left <- gone
		if gone {
			notify()
		}
	})
	migrating, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() { c.cancelOnSleep(watching, id, dep.slept, cancel) })
	_, err = c.Migrate(migrating, id, o)
	stop()
	if err == nil {
		notify()
		return nil
	}
	if !<-left {
		if errors.Is(context.Cause(migrating), ErrGuestSlept) {
			c.opts.Log.Info("the migration of a sleeping guest was cancelled", "vm", id, "error", err)
			return ErrGuestSlept
		}
		return err
	}
	c.opts.Log.Warn("the VM was migrated, but libvirt has not finished its clean-up", "vm", id, "error", err)
	c.keepFilesUntilGone(ctx, id, dep.files)
	return nil
}

// keepFilesUntilGone protects the files of a VM that has migrated away. A libvirtd that restarts
// during its clean-up takes the VM for crashed, and would give them to root.
func (c *Client) keepFilesUntilGone(ctx context.Context, id haven.VMID, files []string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpLimit)
	defer cancel()
	release, err := c.opts.Images.KeepOwners(ctx, files)
	if err == nil {
		for sleep.For(ctx, firstRetry) {
			if gone, _ := c.Gone(ctx, id); gone == haven.Yes {
				break
			}
		}
		err = errors.Join(ctx.Err(), release())
	}
	if err != nil {
		c.opts.Log.Error("libvirt may give the images of a migrated VM to root; check their owner once libvirt runs", "vm", id, "files", files, "error", err)
	}
}

// departure observes a VM that migrates away. It reads files, because libvirt answers no question
// about the VM from the end of its QEMU until its last hook has run.
type departure struct {
	events *session
	pause  pauseWatch
	slept  chan struct{} // closed when the guest has gone to sleep
	files  []string      // see relabelledFiles

	process string   // QEMU's directory in /proc
	log     *os.File // nil if the log or the process cannot be seen
	logged  []byte   // since the watch began
}

func (c *Client) watchDeparture(ctx context.Context, id haven.VMID) (*departure, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.ConnectLimit)
	defer cancel()
	dep := &departure{slept: make(chan struct{})}
	dep.pause.onSleep = sync.OnceFunc(func() { close(dep.slept) })
	var err error
	if dep.events, err = c.opts.connect(ctx, c.opts.ConnectLimit, dep.pause.record); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, dep.events.close)()
	if err := c.describeDeparture(dep, id); err != nil {
		dep.close()
		return nil, err
	}
	return dep, nil
}

func (c *Client) describeDeparture(dep *departure, id haven.VMID) error {
	l := dep.events.l
	d, err := LookupDomain(l, id)
	if err != nil {
		return err
	}
	if err := dep.pause.subscribe(l, d); err != nil {
		return err
	}
	xml, err := l.DomainGetXMLDesc(d, 0)
	if err != nil {
		return err
	}
	var def libvirtxml.Domain
	if err := def.Unmarshal(xml); err != nil {
		return err
	}
	if dep.files, err = c.opts.relabelledFiles(&def, volumePaths(l)); err != nil {
		return err
	}
	if err := dep.openLog(&c.opts, d); err != nil {
		c.opts.Log.Info("cannot watch the VM's process, so it stays paused until libvirt has cleaned up after its migration", "vm", id, "error", err)
	}
	return nil
}

// openLog finds the VM's process, and the present end of its log.
func (dep *departure) openLog(o *Options, d lv.Domain) error {
	pid, err := os.ReadFile(filepath.Join(o.StateDir, d.Name+".pid"))
	if err != nil {
		return err
	}
	dep.process = filepath.Join(o.ProcRoot, strings.TrimSpace(string(pid)))
	if id, err := qemuproc.VMOf(dep.process, make([]byte, qemuproc.CmdlineBufferSize)); id != VMIDOf(d.UUID) {
		return errors.Join(errors.New(dep.process+" is not its QEMU"), err)
	}
	log, err := os.Open(filepath.Join(o.LogDir, d.Name+".log"))
	if err != nil {
		return err
	}
	if _, err := log.Seek(0, io.SeekEnd); err != nil {
		return errors.Join(err, log.Close())
	}
	dep.log = log
	return nil
}

func (dep *departure) close() {
	dep.events.logout()
	if dep.log != nil {
		_ = dep.log.Close()
	}
}

// await reports whether the VM has left by this migration. It takes a last look when ctx ends.
func (dep *departure) await(ctx context.Context, connected <-chan struct{}) bool {
	if dep.log == nil {
		return false
	}
	select {
	case <-connected:
	case <-ctx.Done():
		return false
	}
	for waiting := true; !dep.confirmed(); waiting = sleep.For(ctx, departurePoll) {
		if !waiting {
			return false
		}
	}
	// libvirt is now certain to kill QEMU, even after a restart.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goneLimit)
	defer cancel()
	buf := make([]byte, qemuproc.CmdlineBufferSize)
	// Once QEMU has exited, no write is in flight, because it flushes its disks to complete a migration.
	for !qemuproc.Exited(dep.process, buf) {
		if !sleep.For(ctx, time.Millisecond) {
			return false
		}
	}
	return true
}

// migratedLine is what libvirt logs after the target has confirmed that it has the whole VM.
var migratedLine = regexp.MustCompile(`(?m)^[0-9-]+ [0-9:.+]+: shutting down, reason=migrated$`)

// confirmed reports whether new lines of the log show that exactly one migration began, and succeeded.
func (dep *departure) confirmed() bool {
	more, _ := io.ReadAll(io.LimitReader(dep.log, int64(maxDepartureLog-len(dep.logged))))
	dep.logged = append(dep.logged, more...)
	return len(more) > 0 && migratedLine.Match(dep.logged) && bytes.Count(dep.logged, []byte(": initiating migration\n")) == 1
}
