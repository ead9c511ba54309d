package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// vmWait is how long --wait waits for a VM to start or to shut down, unless --timeout is given.
	vmWait = 5 * time.Minute
	// busyWait is how long a request is repeated while the VM's host starts other VMs.
	busyWait = 2 * time.Minute
)

// vmBatch starts, reboots, shuts down or migrates the VMs of one command line. The failure of one does not stop the others.
type vmBatch struct {
	*actFlags
	verb string // for messages
	jobs []*vmJob
	// limit is how long --wait waits for each VM.
	limit time.Duration
}

func newVMBatch(cmd *cobra.Command, f *actFlags, verb string) *vmBatch {
	b := &vmBatch{actFlags: f, verb: verb, limit: vmWait}
	if cmd.Flags().Changed("timeout") {
		b.limit = f.timeout
	}
	return b
}

// vmJob is the progress of one VM in a batch.
type vmJob struct {
	name      string    // as it was typed
	vm        client.VM // as it was last read
	requested time.Time
	done      bool
	err       error

	shown           string    // the last line of progress
	shutdownRepeats int       // how often the request to shut down was repeated
	offSince        time.Time // since when a VM that should start has been off
}

// lookUp adds the named VMs, each once. It fails for a mistyped name, before anything is changed.
func (b *vmBatch) lookUp(ctx context.Context, names []string) error {
	for _, name := range names {
		if name == "" {
			return usagef("the name of a VM is empty")
		}
		found, err := b.fetchVM(ctx, name)
		if err != nil {
			if len(names) > 1 {
				b.a.warnf("no VM was asked to do anything")
			}
			return err
		}
		if !slices.ContainsFunc(b.jobs, func(j *vmJob) bool { return j.vm.VM == found.VM.VM }) {
			b.jobs = append(b.jobs, &vmJob{name: name, vm: found.VM})
		}
	}
	return nil
}

// request posts an action for each VM in turn. done returns what to print if the answer has no notes.
func (b *vmBatch) request(ctx context.Context, action string, act client.Act, done func(*vmJob) string) {
	for _, j := range b.jobs {
		for began := b.a.Now(); ctx.Err() == nil; sleep.For(ctx, pollInterval) {
			j.requested = b.a.Now()
			err := b.submit(ctx, client.PathVM(j.name)+"/"+action, b.withOperator(act), func(answer client.Done) {
				b.a.printWrapped("", cmp.Or(strings.Join(answer.Notes, " "), done(j)))
			})
			if e, ok := errors.AsType[*client.Error](err); !ok || e.Type != client.ProblemBusy || b.a.Now().Sub(began) > min(busyWait, b.limit) {
				b.recordError(j, err)
				break
			}
			b.show(j, "waiting for its host, which is starting VMs")
		}
	}
}

// follow reads each unfinished VM every second, until step says that it is done or has failed. step
// must enforce a time limit. A VM that no longer exists is passed as shut off.
func (b *vmBatch) follow(ctx context.Context, step func(context.Context, *vmJob, client.VM) (done bool, err error)) {
	finished := func(j *vmJob) bool { return j.done || j.err != nil }
	for open := slices.DeleteFunc(slices.Clone(b.jobs), finished); ctx.Err() == nil; sleep.For(ctx, pollInterval) {
		for _, j := range open {
			now, err := b.read(ctx, j)
			if err == nil {
				j.done, err = step(ctx, j, now)
				j.vm = now
			} else if b.a.exitCode(err) == ExitUnreachable && !b.overdue(j) && ctx.Err() == nil {
				b.show(j, "waiting for an answer from the master")
				continue
			}
			b.recordError(j, err)
		}
		if open = slices.DeleteFunc(open, finished); len(open) == 0 {
			return
		}
	}
}

// read returns the master's view of a VM.
func (b *vmBatch) read(ctx context.Context, j *vmJob) (client.VM, error) {
	now, err := b.fetchVM(ctx, string(j.vm.VM))
	switch {
	case errors.Is(err, haven.ErrNotFound): // It was transient.
		return client.VM{VM: j.vm.VM, Name: j.vm.Name, State: haven.VMShutOff}, nil
	case err == nil && now.Stale:
		err = exitError{ExitUnreachable, fmt.Errorf("the state of %s is unknown, because no master answers; see 'haven status'", j.name)}
	}
	return now.VM, err
}

func (b *vmBatch) overdue(j *vmJob) bool { return b.a.Now().Sub(j.requested) >= b.limit }

// show prints what a VM waits for, if that has changed.
func (b *vmBatch) show(j *vmJob, line string) {
	if line != j.shown {
		j.shown = line
		b.a.progress(j.name + ": " + line)
	}
}

// recordError keeps a VM's error, and prints it at once if there are other VMs.
func (b *vmBatch) recordError(j *vmJob, err error) {
	if j.err = err; err != nil && len(b.jobs) > 1 {
		b.a.warnf("%s", errorText(err))
	}
}

// result returns the command's error, with the exit code of the first VM that failed.
func (b *vmBatch) result(ctx context.Context) error {
	var first error
	var failed []string
	for _, j := range b.jobs {
		if j.err != nil {
			if failed = append(failed, j.name); first == nil {
				first = j.err
			}
		}
	}
	switch {
	case first == nil:
		return ctx.Err()
	case len(b.jobs) == 1:
		return first
	}
	return exitError{b.a.exitCode(first), fmt.Errorf("could not %s %d of %d VMs: %s", b.verb, len(failed), len(b.jobs), plain.Join(failed))}
}

// followHint ends the sentence about an accepted request.
func followHint(name string, waits bool) string {
	if waits {
		return "."
	}
	return fmt.Sprintf("; follow that with 'haven vms %s'.", plain.ShellQuote(name))
}

// completeSeveralVMs offers the VMs for every argument.
func completeSeveralVMs(to *target) cobra.CompletionFunc { return completeEveryTime(completeVMs(to)) }

// completeEveryTime makes the completion of a first argument work wherever it is asked for.
func completeEveryTime(first cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return first(cmd, nil, word)
	}
}
