package nfsd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A change of the exports does not stop a request that has passed its access check
// and waits for a slow disk, nor an answer that rpc.mountd is preparing from the old
// table. The kernel has no call that waits for those, so this file watches the
// kernel stacks of the workers until each has been seen between two requests.

const pollInterval = 2 * time.Millisecond

// workers are the /proc directories of the processes that serve NFS.
type workers struct{ nfsd, mountd []string }

func (s Server) findWorkers() (workers, error) {
	entries, err := os.ReadDir(s.Proc)
	if err != nil {
		return workers{}, fmt.Errorf("list processes: %w", err)
	}
	var w workers
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil {
			continue
		}
		dir := filepath.Join(s.Proc, e.Name())
		stat, err := os.ReadFile(filepath.Join(dir, "stat"))
		if err != nil && !exited(err) {
			return workers{}, fmt.Errorf("list processes: %w", err)
		}
		switch name, _, parent := parseStat(string(stat)); {
		case name == "nfsd" && parent == "2": // a kernel thread
			w.nfsd = append(w.nfsd, dir)
		case (name == "rpc.mountd" || name == "nfsv4.exportd") && ownProcess(dir):
			w.mountd = append(w.mountd, dir)
		}
	}
	if len(w.nfsd) == 0 || len(w.mountd) == 0 {
		return w, errors.New("nfsd or rpc.mountd is not running, or is not visible from this container; start nfs-server.service")
	}
	if _, err := os.ReadFile(filepath.Join(w.nfsd[0], "stack")); err != nil && !exited(err) {
		return w, fmt.Errorf("cannot see which requests nfsd is working on; run the command as root: %w", err)
	}
	return w, nil
}

func exited(err error) bool { return gone(err) || errors.Is(err, syscall.ESRCH) }

// ownProcess reports whether a process belongs to this user. Any user can give a
// process the name of a daemon.
func ownProcess(dir string) bool {
	var st syscall.Stat_t
	return syscall.Stat(dir, &st) == nil && int(st.Uid) == os.Geteuid()
}

// parseStat splits /proc/PID/stat.
func parseStat(stat string) (name, state, parent string) {
	open, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	if rest := strings.Fields(stat[end+1:]); open >= 0 && end > open && len(rest) >= 2 {
		return stat[open+1 : end], rest[0], rest[1]
	}
	return "", "", ""
}

// awaitIdle waits until each process has been seen asleep in one of the kernel
// functions, or has ended.
func awaitIdle(ctx context.Context, dirs []string, functions ...string) error {
	dirs = slices.Clone(dirs)
	return poll(ctx, func() (bool, error) {
		var errs []error
		dirs = slices.DeleteFunc(dirs, func(dir string) bool {
			idle, err := asleepIn(dir, functions)
			errs = append(errs, err)
			return idle
		})
		return len(dirs) == 0, errors.Join(errs...)
	})
}

func asleepIn(dir string, functions []string) (bool, error) {
	// The stack of a running task is not reliable.
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	_, state, _ := parseStat(string(stat))
	var stack []byte
	if err == nil && state != "R" {
		stack, err = os.ReadFile(filepath.Join(dir, "stack"))
	}
	if state == "Z" || exited(err) {
		return true, nil
	}
	return slices.ContainsFunc(functions, func(f string) bool { return strings.Contains(string(stack), " "+f+"+") }), err
}

// drain returns when the kernel uses the current export table, and no request that
// was checked against an older one is left, except in NFSv4.1 and later. Expiring
// the client waits for those.
func (s Server) drain(ctx context.Context, w workers, clients []Client) error {
	if err := awaitIdle(ctx, w.mountd, "core_sys_select", "do_select", "do_epoll_wait"); err != nil {
		return fmt.Errorf("wait for rpc.mountd to finish its current request: %w", err)
	}
	for _, cache := range []string{"auth.unix.ip", "nfsd.fh", "nfsd.export"} {
		if err := writeExisting(filepath.Join(s.Proc, "net/rpc", cache, "flush"), fmt.Sprintln(time.Now().Unix()+1)); err != nil {
			return fmt.Errorf("flush the kernel's export cache: %w", err)
		}
	}
	harmless := []string{"svc_recv"}
	if !slices.ContainsFunc(clients, func(c Client) bool { return c.Version == 4 && c.minor != "1" && c.minor != "2" }) {
		harmless = append(harmless, "nfsd4_proc_compound") // A busy server may never be idle.
	}
	// The list is read again because threads may have been added.
	w, err := s.findWorkers()
	if err == nil {
		err = awaitIdle(ctx, w.nfsd, harmless...)
	}
	if err != nil {
		return fmt.Errorf("wait for nfsd to finish earlier requests (is the disk blocked?): %w", err)
	}
	return nil
}

// poll repeats try until it is done or fails.
func poll(ctx context.Context, try func() (done bool, err error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if done, err := try(); done || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
