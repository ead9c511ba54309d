package imageguard

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// A keeper is a process that outlives the hook, and protects a VM's files until libvirt has cleaned up. While it runs,
// it locks the VM's keeper file in Dir. That file has the path that the keeper has mounted, if any.

const (
	// readyTimeout bounds how long the hook delays libvirt. A keeper on slow storage goes on after that.
	readyTimeout = 8 * time.Second
	// keepLimit bounds a keeper's wait for libvirt. keepPerFile is added for each file, whose lock libvirt waits for
	// once for each of its security drivers.
	keepLimit   = 2 * time.Minute
	keepPerFile = 30 * time.Second
	// endTimeout is how long a keeper gets to obey a signal.
	endTimeout = 2 * time.Second
)

// startKeeper returns when the keeper has protected the files, or has found that they need no protection.
func (g Guard) startKeeper(ctx context.Context, j job) error {
	input, err := json.Marshal(j)
	if err != nil {
		return err
	}
	cmd := exec.Command(g.Keeper[0], g.Keeper[1:]...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // The hook's time limit must not end it.
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ready := make(chan error, 1)
	go func() { // It ends with the keeper or the hook.
		ready <- json.NewDecoder(output).Decode(new(struct{}))
		_ = cmd.Wait() // The keeper logs its own errors.
	}()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	select {
	case err := <-ready:
		if err != nil {
			return fmt.Errorf("the process for that has ended early: %w", err)
		}
		return nil
	case <-ctx.Done():
		return errors.New("the storage does not answer")
	}
}

// KeeperMain does the job that it reads from in, until awaitCleanUp returns or ctx ends. It blocks while the storage
// hangs.
func (g Guard) KeeperMain(ctx context.Context, in io.Reader, out io.Writer, awaitCleanUp func(context.Context, haven.VMID)) error {
	var j job
	if err := json.NewDecoder(in).Decode(&j); err != nil {
		return fmt.Errorf("read which files to protect: %w", err)
	}
	record, err := g.Dir.lockKeeperFile(j.VM)
	if err != nil {
		return err
	}
	defer func() {
		_ = os.Remove(record.Name())
		_ = record.Close()
	}()
	undo, err := g.protect(ctx, j, record)
	_, _ = io.WriteString(out, "{}\n") // The hook may have given up.
	if len(undo) > 0 {
		ctx, cancel := context.WithTimeout(ctx, keepLimit+keepPerFile*time.Duration(len(j.Owners)))
		defer cancel()
		awaitCleanUp(ctx, j.VM)
	}
	for _, end := range undo {
		err = errors.Join(err, end())
	}
	if err != nil {
		return fmt.Errorf("protect the shared files of VM %s from libvirt's clean-up: %w", j.VM, err)
	}
	return nil
}

// protect protects what is at risk, as far as it can, and returns the functions that end the protection.
func (g Guard) protect(ctx context.Context, j job, record *os.File) (undo []func() error, failures error) {
	ownersInDoubt := len(j.Owners) > 0 && !j.OwnersAtRisk
	tpmInDoubt := j.TPM != "" && !j.TPMAtRisk
	inUse := (ownersInDoubt || tpmInDoubt) && g.inUse(ctx, j.Test) != ""
	add := func(end func() error, err error) {
		if end != nil {
			undo = append(undo, end)
		}
		failures = errors.Join(failures, err)
	}
	if j.TPM != "" && (j.TPMAtRisk || inUse) {
		add(keepTPMState(j.TPM, record))
	}
	if len(j.Owners) > 0 && (j.OwnersAtRisk || inUse) {
		add(g.Locks.KeepOwners(ctx, j.Owners))
	}
	return undo, failures
}

// keepTPMState hides the state from libvirt, which takes no lock before it deletes that.
func keepTPMState(path string, record *os.File) (release func() error, err error) {
	err = imagelock.Hide(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	_, err = record.WriteString(path)
	return func() error {
		return errors.Join(record.Truncate(0), imagelock.Unhide(path))
	}, err
}

// lockKeeperFile takes a POSIX lock, because that shows other processes the ID of its holder.
func (d Dir) lockKeeperFile(id haven.VMID) (*os.File, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(d.path(id, keeperSuffix), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.FcntlFlock(file.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", file.Name(), err), file.Close())
	}
	return file, nil
}

// endKeeper ends a VM's keeper, and removes the mount that a killed one has left.
func (d Dir) endKeeper(id haven.VMID) {
	file, err := os.Open(d.path(id, keeperSuffix))
	if err != nil {
		return
	}
	defer file.Close() //nolint:errcheck // opened for reading
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		signalHolder(file, signal)
	}
	mounted, _ := io.ReadAll(file)
	_ = os.Remove(file.Name())
	if len(mounted) > 0 {
		_ = imagelock.Unhide(string(mounted)) // If it stays, libvirt reports that it cannot use the path.
	}
}

// signalHolder sends a signal to the process that has locked a file, if any, and waits for the lock to end.
func signalHolder(file *os.File, signal syscall.Signal) {
	pid := holder(file)
	if pid <= 0 {
		return
	}
	_ = syscall.Kill(pid, signal) // It may have ended meanwhile.
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	for holder(file) == pid {
		if !sleep.For(ctx, 5*time.Millisecond) {
			return
		}
	}
}

func holder(file *os.File) (pid int) {
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	if syscall.FcntlFlock(file.Fd(), syscall.F_GETLK, &lock) != nil || lock.Type == syscall.F_UNLCK {
		return 0
	}
	return int(lock.Pid)
}
