package libvirt

import (
	"context"
	"errors"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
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
			d := running(1)
			if paused {
				d.state, d.reason = int32(lv.DomainPaused), int32(lv.DomainPausedUser)
			}
			f := newFake(t, d)
			resume, err := newClient(t, f).Migrate(t.Context(), vmNumber(1), tt.options)
			if err != nil || resume == paused {
				t.Errorf("%s, paused %v: Migrate() = %v, %v", tt.name, paused, resume, err)
			}
			got := lv.DomainMigrateFlags(f.flags[procMigrate])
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
		d := running(1)
		f := newFake(t, d)
		f.fail(procMigrate, tt.code, "it failed")
		f.hooks[procMigrate] = func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			d.state = int32(tt.left)
		}
		if resume, err := newClient(t, f).Migrate(t.Context(), vmNumber(1), tunnel); resume || !errors.Is(err, tt.want) {
			t.Errorf("%s: Migrate() = %v, %v, want %v", tt.name, resume, err, tt.want)
		}
	}
	f := newFake(t)
	if _, err := newClient(t, f).Migrate(t.Context(), vmNumber(1), tunnel); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("without the VM Migrate() = %v", err)
	}
}

// P1: a migrated VM is not reported as gone while its process remains at the source.
func TestMigrationIsUnknownWhileAProcessRemains(t *testing.T) {
	f := newFake(t, running(1))
	c := newClient(t, f, func(o *Options) { o.ProcRoot = fakeProc(t, vmNumber(1)) })
	if resume, err := c.Migrate(t.Context(), vmNumber(1), tunnel); resume || !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %v, %v, want unknown", resume, err)
	}
}

// P1, P8: a caller that cancels a migration aborts it, and gets its outcome. Until then the VM's state is unknown.
func TestCancelAbortsTheMigration(t *testing.T) {
	d := running(1)
	f := newFake(t, d)
	c := newClient(t, f)
	entered, release := f.hang(procMigrate)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := c.Migrate(ctx, vmNumber(1), tunnel)
		done <- err
	}()
	<-entered
	if _, err := c.Migrate(t.Context(), vmNumber(1), tunnel); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("a second Migrate() = %v", err)
	}
	if err := c.Start(t.Context(), vmNumber(1), []byte(testXML(1)), StartOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Start() meanwhile = %v", err)
	}
	if gone, _ := c.Gone(t.Context(), vmNumber(1)); gone != haven.Unknown {
		t.Errorf("Gone() meanwhile = %v", gone)
	}
	if _, err := c.MigrationProgress(t.Context(), vmNumber(1)); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("before it has begun MigrationProgress() = %v", err)
	}
	cancel()
	// It has no job yet, so the first abort finds nothing to end.
	for f.count(procJob) < 3 {
		time.Sleep(time.Millisecond)
	}
	f.mu.Lock()
	aborts := f.calls[procAbort]
	d.job = int32(lv.DomainJobOperationStrMigrationOut)
	f.hooks[procAbort] = func() {
		f.fail(procMigrate, lv.ErrOperationAborted, "operation aborted: migration out job: canceled by client")
		release()
	}
	f.mu.Unlock()
	if err := <-done; !errors.Is(err, ErrAborted) || aborts != 0 {
		t.Errorf("Migrate() = %v, and %d aborts without a job", err, aborts)
	}
	c.migrationControlConns.callGoroutines.Wait() // the answer to the abort may come after the end of the migration
	if p, err := c.MigrationProgress(t.Context(), vmNumber(1)); err != nil || p.Total != 2000 {
		t.Errorf("MigrationProgress() = %+v, %v", p, err)
	}
}

// A queued migration does not begin after its caller has given up.
func TestQueuedMigrationIsDroppedOnCancel(t *testing.T) {
	f := newFake(t, running(1), running(2), running(3))
	c := newClient(t, f)
	entered, release := f.hang(procMigrate)
	done := make(chan error, MostMigrations)
	for n := 1; n <= MostMigrations; n++ {
		go func() {
			_, err := c.Migrate(t.Context(), vmNumber(n), tunnel)
			done <- err
		}()
		<-entered
	}
	if _, err := c.Migrate(shortContext(t), vmNumber(3), tunnel); !errors.Is(err, haven.ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() without a free slot = %v", err)
	}
	release()
	for range MostMigrations {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if n := f.count(procMigrate); n != MostMigrations {
		t.Errorf("%d migrations were begun, want %d", n, MostMigrations)
	}
	if gone, err := c.Gone(t.Context(), vmNumber(3)); gone != haven.No {
		t.Errorf("Gone() = %v, %v of a VM that was not touched", gone, err)
	}
}

func TestMigrationIsUnknownIfLibvirtdDisconnects(t *testing.T) {
	f := newFake(t, running(1))
	c := newClient(t, f)
	entered, release := f.hang(procMigrate)
	defer release()
	done := make(chan error, 1)
	go func() {
		_, err := c.Migrate(t.Context(), vmNumber(1), tunnel)
		done <- err
	}()
	<-entered
	f.cut()
	if err := <-done; !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Migrate() = %v, want unknown", err)
	}
}

// A paused copy at the target may be resumed or discarded, but a running one is never discarded.
func TestPausedCopyCanBeResumedOrDiscarded(t *testing.T) {
	paused := func(n int) *fakeDomain {
		d := running(n)
		d.state, d.reason = int32(lv.DomainPaused), int32(lv.DomainPausedUser)
		return d
	}
	f := newFake(t, paused(1), paused(2), shutOff(3))
	c := newClient(t, f)
	ctx := t.Context()
	for range 2 { // The second time it runs already.
		if err := c.Resume(ctx, vmNumber(1)); err != nil {
			t.Errorf("Resume() = %v", err)
		}
		if err := c.Discard(ctx, vmNumber(2)); err != nil {
			t.Errorf("Discard() = %v", err)
		}
	}
	if err := c.Discard(ctx, vmNumber(1)); !errors.Is(err, ErrAlreadyRunning) {
		t.Errorf("Discard() of a running VM = %v", err)
	}
	if err := c.Discard(ctx, vmNumber(9)); err != nil {
		t.Errorf("Discard() of nothing = %v", err)
	}
	if err := c.Resume(ctx, vmNumber(3)); !errors.Is(err, ErrFailed) {
		t.Errorf("Resume() of a VM that is shut off = %v", err)
	}
	if f.count(procResume) != 1 || f.count(procDestroy) != 1 {
		t.Errorf("%d resumes, %d destroys", f.count(procResume), f.count(procDestroy))
	}
}
