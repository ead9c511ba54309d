package libvirt

import (
	"context"
	"errors"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

var tunnel = MigrateOptions{To: "qemu+unix:///system?socket=/run/x.sock", Tunnel: true}

// P1: whatever the options, libvirt does not resume the VM at the target, and post-copy never splits its memory.
func TestMigrationAlwaysArrivesPaused(t *testing.T) {
	never := lv.MigratePostcopy | lv.MigrateNonSharedDisk | lv.MigrateNonSharedInc | lv.MigrateOffline | lv.MigrateUnsafe
	for _, tt := range []struct {
		name    string
		options MigrateOptions
		more    lv.DomainMigrateFlags
	}{
		{"tunnel", tunnel, lv.MigrateTunnelled},
		{"direct", MigrateOptions{To: "qemu+tls://h2/system", Data: "tcp://10.0.0.2"}, 0},
	} {
		for _, paused := range []bool{false, true} {
			d := libvirttest.Running(1)
			if paused {
				d.State, d.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedUser)
			}
			f := libvirttest.NewFake(t, d)
			resume, err := newClient(t, f).Migrate(t.Context(), libvirttest.VMNumber(1), tt.options)
			if err != nil || resume == paused {
				t.Errorf("%s, paused %v: Migrate() = %v, %v", tt.name, paused, resume, err)
			}
			got := lv.DomainMigrateFlags(f.Flags[libvirttest.ProcMigrate])
			if got&lv.MigratePaused == 0 || got&never != 0 || got&lv.MigrateTunnelled != tt.more {
				t.Errorf("%s: flags %b", tt.name, got)
			}
		}
	}
}

// A failure is definite only while the VM is as it was.
func TestMigrationFailureIsDefiniteOnlyIfTheVMRuns(t *testing.T) {
	for _, tt := range []struct {
		name string
		code lv.ErrorNumber
		left lv.DomainState // of the VM afterwards
		want error
	}{
		{"unsafe", lv.ErrMigrateUnsafe, lv.DomainRunning, ErrUnsafe},
		{"aborted", lv.ErrOperationAborted, lv.DomainRunning, ErrAborted},
		{"another job", lv.ErrOperationTimeout, lv.DomainRunning, ErrFailed},
		{"the target lost it", lv.ErrNoDomain, lv.DomainRunning, ErrFailed},
		{"stays paused at the switch-over", lv.ErrInternalError, lv.DomainPaused, ErrOutcomeUnknown},
		{"ended meanwhile", lv.ErrInternalError, lv.DomainShutoff, ErrOutcomeUnknown},
	} {
		d := libvirttest.Running(1)
		f := libvirttest.NewFake(t, d)
		f.Fail(libvirttest.ProcMigrate, tt.code, "it failed")
		f.Hooks[libvirttest.ProcMigrate] = func() {
			f.Mu.Lock()
			defer f.Mu.Unlock()
			d.State = int32(tt.left)
		}
		if resume, err := newClient(t, f).Migrate(t.Context(), libvirttest.VMNumber(1), tunnel); resume || !errors.Is(err, tt.want) {
			t.Errorf("%s: Migrate() = %v, %v, want %v", tt.name, resume, err, tt.want)
		}
	}
	f := libvirttest.NewFake(t)
	if _, err := newClient(t, f).Migrate(t.Context(), libvirttest.VMNumber(1), tunnel); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("without the VM Migrate() = %v", err)
	}
}

// P1: a migrated VM is not reported as gone while its process remains at the source.
func TestMigrationIsUnknownWhileAProcessRemains(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f, func(o *Options) { o.ProcRoot = libvirttest.FakeProc(t, libvirttest.VMNumber(1)) })
	if resume, err := c.Migrate(t.Context(), libvirttest.VMNumber(1), tunnel); resume || !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %v, %v, want unknown", resume, err)
	}
}

// P1, P8: a caller that cancels a migration aborts it, and gets its outcome. Until then the VM's state is unknown.
func TestCancelAbortsTheMigration(t *testing.T) {
	d := libvirttest.Running(1)
	f := libvirttest.NewFake(t, d)
	c := newClient(t, f)
	entered, release := f.Hang(libvirttest.ProcMigrate)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := c.Migrate(ctx, libvirttest.VMNumber(1), tunnel)
		done <- err
	}()
	<-entered
	if _, err := c.Migrate(t.Context(), libvirttest.VMNumber(1), tunnel); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("a second Migrate() = %v", err)
	}
	if err := c.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1)), StartOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start() meanwhile = %v", err)
	}
	if gone, _ := c.Gone(t.Context(), libvirttest.VMNumber(1)); gone != haven.Unknown {
		t.Errorf("Gone() meanwhile = %v", gone)
	}
	if _, err := c.MigrationProgress(t.Context(), libvirttest.VMNumber(1)); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("before it has begun MigrationProgress() = %v", err)
	}
	cancel()
	// It has no job yet, so the first abort finds nothing to end.
	for f.Count(libvirttest.ProcJob) < 3 {
		time.Sleep(time.Millisecond)
	}
	f.Mu.Lock()
	aborts := f.Calls[libvirttest.ProcAbort]
	d.Job = int32(lv.DomainJobOperationStrMigrationOut)
	f.Hooks[libvirttest.ProcAbort] = func() {
		f.Fail(libvirttest.ProcMigrate, lv.ErrOperationAborted, "operation aborted: migration out job: canceled by client")
		release()
	}
	f.Mu.Unlock()
	if err := <-done; !errors.Is(err, ErrAborted) || aborts != 0 {
		t.Errorf("Migrate() = %v, and %d aborts without a job", err, aborts)
	}
	c.migrationControlConns.callGoroutines.Wait() // the answer to the abort may come after the end of the migration
	if p, err := c.MigrationProgress(t.Context(), libvirttest.VMNumber(1)); err != nil || p.Total != 2000 {
		t.Errorf("MigrationProgress() = %+v, %v", p, err)
	}
}

// A queued migration does not begin after its caller has given up.
func TestQueuedMigrationIsDroppedOnCancel(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1), libvirttest.Running(2), libvirttest.Running(3))
	c := newClient(t, f)
	entered, release := f.Hang(libvirttest.ProcMigrate)
	done := make(chan error, MostMigrations)
	for n := 1; n <= MostMigrations; n++ {
		go func() {
			_, err := c.Migrate(t.Context(), libvirttest.VMNumber(n), tunnel)
			done <- err
		}()
		<-entered
	}
	if _, err := c.Migrate(shortContext(t), libvirttest.VMNumber(3), tunnel); !errors.Is(err, haven.ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() without a free slot = %v", err)
	}
	release()
	for range MostMigrations {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if n := f.Count(libvirttest.ProcMigrate); n != MostMigrations {
		t.Errorf("%d migrations were begun, want %d", n, MostMigrations)
	}
	if gone, err := c.Gone(t.Context(), libvirttest.VMNumber(3)); gone != haven.No {
		t.Errorf("Gone() = %v, %v of a VM that was not touched", gone, err)
	}
}

func TestMigrationIsUnknownIfLibvirtdDisconnects(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f)
	entered, release := f.Hang(libvirttest.ProcMigrate)
	defer release()
	done := make(chan error, 1)
	go func() {
		_, err := c.Migrate(t.Context(), libvirttest.VMNumber(1), tunnel)
		done <- err
	}()
	<-entered
	f.Cut()
	if err := <-done; !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %v, want unknown", err)
	}
}

// A paused copy at the target may be resumed or discarded, but a running one is never discarded.
func TestPausedCopyCanBeResumedOrDiscarded(t *testing.T) {
	paused := func(n int) *libvirttest.Domain {
		d := libvirttest.Running(n)
		d.State, d.Reason = int32(lv.DomainPaused), int32(lv.DomainPausedUser)
		return d
	}
	f := libvirttest.NewFake(t, paused(1), paused(2), libvirttest.ShutOff(3))
	c := newClient(t, f)
	ctx := t.Context()
	for range 2 { // The second time it runs already.
		if err := c.Resume(ctx, libvirttest.VMNumber(1)); err != nil {
			t.Errorf("Resume() = %v", err)
		}
		if err := c.Discard(ctx, libvirttest.VMNumber(2)); err != nil {
			t.Errorf("Discard() = %v", err)
		}
	}
	if err := c.Discard(ctx, libvirttest.VMNumber(1)); !errors.Is(err, ErrAlreadyRunning) {
		t.Errorf("Discard() of a running VM = %v", err)
	}
	if err := c.Discard(ctx, libvirttest.VMNumber(9)); err != nil {
		t.Errorf("Discard() of nothing = %v", err)
	}
	if err := c.Resume(ctx, libvirttest.VMNumber(3)); !errors.Is(err, ErrFailed) {
		t.Errorf("Resume() of a VM that is shut off = %v", err)
	}
	if f.Count(libvirttest.ProcResume) != 1 || f.Count(libvirttest.ProcDestroy) != 1 {
		t.Errorf("%d resumes, %d destroys", f.Count(libvirttest.ProcResume), f.Count(libvirttest.ProcDestroy))
	}
}
