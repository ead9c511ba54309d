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

const (
	pollInterval = 2 * time.Millisecond
	// trialTimeout is how long a status command waits to see rpc.mountd idle.
	trialTimeout = 3 * time.Second
)

// workers are the /proc directories of the processes that serve NFS.
type workers struct{ nfsd, mountd []string }

func (s Server) findWorkers() (workers, error) {
	entries, err := os.ReadDir(s.Proc)
	if err != nil {
		return workers{}, fmt.Errorf("list processes: %w", err)
	}
	var w workers
	children := map[string]int{} // rpc.mountd processes, by the PID of their parent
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
			children[parent]++
		}
	}
	// With several "threads", the first rpc.mountd forks the workers and only waits for them
	// to exit. A single child proves nothing: a worker forks one for a callout during a request.
	w.mountd = slices.DeleteFunc(w.mountd, func(dir string) bool { return children[filepath.Base(dir)] > 1 })
	if len(w.nfsd) == 0 || len(w.mountd) == 0 {
		return w, errors.New("nfsd or rpc.mountd is not running, or is not visible from this container; start nfs-server.service")
	}
	if _, err := os.ReadFile(filepath.Join(w.nfsd[0], "stack")); err != nil && !exited(err) {
		return w, fmt.Errorf("cannot see which requests nfsd is working on; run the command as root: %w", err)
	}
	return w, nil
}

func exited(err error) bool { return isStateGone(err) || errors.Is(err, syscall.ESRCH) }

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

// stack is the text of /proc/PID/stack.
type stack string

// containsAny reports whether the stack has one of the functions, or a copy that the compiler made of one.
func (s stack) containsAny(functions ...string) bool {
	return slices.ContainsFunc(functions, func(f string) bool {
		return strings.Contains(string(s), " "+f+"+") || strings.Contains(string(s), " "+f+".")
	})
}

func mountdIdle(s stack) bool { return s.containsAny("core_sys_select", "do_select", "do_epoll_wait") }

// nfsdIdle cannot rely on svc_recv alone: newer kernels also process the request inside it.
func nfsdIdle(s stack) bool {
	return s.containsAny("svc_recv") && !s.containsAny("svc_process", "svc_process_common", "nfsd_dispatch")
}

// awaitIdle waits until each process has been seen asleep with an idle stack, or has ended.
func awaitIdle(ctx context.Context, dirs []string, isIdle func(stack) bool) error {
	dirs = slices.Clone(dirs)
	return poll(ctx, func() (bool, error) {
		var errs []error
		dirs = slices.DeleteFunc(dirs, func(dir string) bool {
			idle, err := asleepIn(dir, isIdle)
			errs = append(errs, err)
			return idle
		})
		return len(dirs) == 0, errors.Join(errs...)
	})
}

func asleepIn(dir string, isIdle func(stack) bool) (bool, error) {
	// The stack of a running task is not reliable.
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	_, state, _ := parseStat(string(stat))
	var text []byte
	if err == nil && state != "R" {
		text, err = os.ReadFile(filepath.Join(dir, "stack"))
	}
	if state == "Z" || exited(err) {
		return true, nil
	}
	return isIdle(stack(text)), err
}

// tryDrain fails if a drain would get stuck at rpc.mountd. It changes nothing. It does not
// wait for nfsd, whose threads are rightly busy for as long as the disk is slow.
func (w workers) tryDrain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	err := awaitIdle(ctx, w.mountd, mountdIdle)
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("rpc.mountd does not become idle, so a denial could not finish; check name lookups on the server, or restart nfs-mountd.service")
	}
	return err
}

// drain returns when the kernel uses the current export table, and no request that
// was checked against an older one is left, except in NFSv4.1 and later. Expiring
// the client waits for those.
func (s Server) drain(ctx context.Context, w workers, clients []Client) error {
	if err := awaitIdle(ctx, w.mountd, mountdIdle); err != nil {
		return fmt.Errorf("wait for rpc.mountd to finish its current request: %w", err)
	}
	for _, cache := range []string{"auth.unix.ip", "nfsd.fh", "nfsd.export"} {
		if err := writeExisting(filepath.Join(s.Proc, "net/rpc", cache, "flush"), fmt.Sprintln(time.Now().Unix()+1)); err != nil {
			return fmt.Errorf("flush the kernel's export cache: %w", err)
		}
	}
	harmless := nfsdIdle
	if !slices.ContainsFunc(clients, func(c Client) bool { return c.Version == 4 && c.minor != "1" && c.minor != "2" }) {
		harmless = func(s stack) bool { return nfsdIdle(s) || s.containsAny("nfsd4_proc_compound") } // A busy server may never be idle.
	}
	// The list is read again because threads may have been added.
	w, err := s.findWorkers()
	if err == nil {
		err = awaitIdle(ctx, w.nfsd, harmless)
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
