package storagebeat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

var (
	// ErrTimeout is returned when an operation missed its deadline. The child process was killed,
	// unless the backend gave up by itself. A write may still reach the storage.
	ErrTimeout = errors.New("storage did not answer in time")
	// ErrStuck is returned when the child of an earlier operation still hangs
	// in the kernel, so that there is no new one yet.
	ErrStuck = errors.New("an earlier storage operation is still blocked")
	// ErrBusy is returned when another caller's operation did not end in time.
	ErrBusy = errors.New("another storage operation is in progress")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("closed")
)

// ChildConfig says how a child is started.
type ChildConfig struct {
	// Command is the program and its first arguments, such as
	// {"/proc/self/exe", "store-child"}. It must end in ChildMain with the
	// arguments that follow. The path must be absolute.
	Command []string
	// Type is the store's kind; empty means TypeDir.
	Type string
	// Path is the store's location, which is an absolute path for a directory or a block device.
	// It is empty for a child that only probes.
	Path string
	// Options are further settings for this type of store.
	Options map[string]string
	// Cluster is the cluster that the store must belong to; empty takes any.
	Cluster string
	// Timeout bounds each operation, in addition to the context's deadline. It must be positive.
	Timeout time.Duration
	// Stderr receives the child's error output; nil discards it.
	Stderr *os.File
}

// restartPause is the least time between two starts of a child, so that one
// that fails at once is not started in a tight loop.
const restartPause = 200 * time.Millisecond

// killWait is how long a kill may take before the process counts as stuck. One
// that does not hang in the kernel is gone within a few milliseconds.
const killWait = 100 * time.Millisecond

// reapWait bounds how long Close waits for a killed child.
const reapWait = 250 * time.Millisecond

// Child does the I/O of one store in a child process, one operation at a time.
// It starts the process when it is needed and has no goroutine of its own: a
// stuck process costs this one nothing but its entry in the process table. All
// methods are safe for concurrent use; an operation that finds another one
// waits for its turn within its context.
//
// A program must not make a second Child for a store whose first one may be
// stuck, or the bound of one process for each hung store is gone.
type Child struct {
	cfg           ChildConfig
	operationLock chan struct{} // holds one token while an operation runs
	ctx           context.Context
	close         context.CancelFunc

	// proc, id and started belong to whoever holds the turn.
	proc    *process
	id      uint64
	started time.Time

	slot atomic.Uint32 // what the ledger assigned; 0 while it is not known

	mu    sync.Mutex // guards stats
	stats ChildStats
}

// ChildStats count what happened to the children of a store.
type ChildStats struct {
	PID       int       `json:"pid,omitempty"`        // of the present process, also of a stuck one; 0 when none
	Started   int       `json:"started"`              // processes in all
	Abandoned int       `json:"abandoned"`            // that missed a deadline and were killed
	Stuck     bool      `json:"stuck"`                // the present process was killed and the kernel still holds it
	Since     time.Time `json:"stuck_since,omitzero"` // when it was killed
}

type process struct {
	pid      int
	in, out  *os.File // the parent's ends of its stdin and stdout
	killed   bool
	killedAt time.Time
}

// NewChild checks the configuration. It starts no process yet.
func NewChild(cfg ChildConfig) (*Child, error) {
	if len(cfg.Command) == 0 || !filepath.IsAbs(cfg.Command[0]) {
		return nil, fmt.Errorf("store child: command %q does not start with an absolute path", cfg.Command)
	}
	hasPath := cfg.Type == "" || cfg.Type == TypeDir || cfg.Type == TypeBlock
	if cfg.Path != "" && hasPath && !filepath.IsAbs(cfg.Path) {
		return nil, fmt.Errorf("store child: path %q is not absolute", cfg.Path)
	}
	if cfg.Timeout <= 0 {
		return nil, fmt.Errorf("store child: timeout %s is not positive", cfg.Timeout)
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Child{cfg: cfg, operationLock: make(chan struct{}, 1), ctx: ctx, close: cancel}, nil
}

// ReadAll reads the identity and all records of the store.
func (c *Child) ReadAll(ctx context.Context) (Contents, error) {
	resp, err := c.runOperation(ctx, request{Op: opRead})
	if err != nil {
		return Contents{}, err
	}
	return resp.contents()
}

// ReadHosts reads the identity and the records of some hosts; see HostReader.
func (c *Child) ReadHosts(ctx context.Context, hosts []haven.HostID) (Contents, error) {
	resp, err := c.runOperation(ctx, request{Op: opRead, Hosts: hosts})
	if err != nil {
		return Contents{}, err
	}
	return resp.contents()
}

// Write writes one record; see Device.
func (c *Child) Write(ctx context.Context, b RawHeartbeat) error {
	slot := b.Slot
	if slot == 0 {
		slot = uint16(c.slot.Load())
	}
	_, err := c.runOperation(ctx, request{Op: opWrite, Host: b.Host, Writer: b.Writer, Slot: slot, record: b.Data})
	return err
}

// WritePill puts a pill into a host's mailbox; see Mailer.
func (c *Child) WritePill(ctx context.Context, p RawPill) error {
	_, err := c.runOperation(ctx, request{Op: opPill, Host: p.Host, record: p.Data})
	return err
}

// SetSlot sets the slot that the ledger assigned to this host. Stores without slots ignore it.
func (c *Child) SetSlot(slot uint16) { c.slot.Store(uint32(slot)) }

// ReadProbe reads the first block of a file or block device, given by an absolute path, bypassing
// the page cache if possible. It does not touch the store. A hung file blocks this child, so do not
// use the child that writes heartbeats.
func (c *Child) ReadProbe(ctx context.Context, path string) (Probe, error) {
	if !filepath.IsAbs(path) {
		return Probe{}, fmt.Errorf("probe %q: path is not absolute", path)
	}
	resp, err := c.runOperation(ctx, request{Op: opProbe, Path: path})
	if err != nil {
		return Probe{}, err
	}
	if resp.Probe == nil {
		return Probe{}, errors.New("answer without a probe")
	}
	return *resp.Probe, nil
}

// Init creates a store at the child's path. If that would overwrite a store or other data that
// options.Replace does not name, it returns ErrNotEmpty and the identity that it found.
func (c *Child) Init(ctx context.Context, options InitOptions) (Identity, error) {
	resp, err := c.runOperation(ctx, request{Op: opInit, Init: &options})
	if resp.Identity == nil {
		return Identity{}, err
	}
	return *resp.Identity, err
}

// Check looks at the store and tries a write beside the heartbeats.
func (c *Child) Check(ctx context.Context) (CheckReport, error) {
	resp, err := c.runOperation(ctx, request{Op: opCheck})
	if resp.Check == nil {
		return CheckReport{}, err
	}
	return *resp.Check, err
}

// Stats returns the counts so far.
func (c *Child) Stats() ChildStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

func (c *Child) updateStats(f func(*ChildStats)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.stats)
}

// Close ends the operation under way and the child. It waits a moment for the
// process, and returns ErrStuck when the kernel still holds it; that process
// ends by itself when its storage lets it go. A further call waits for it again.
func (c *Child) Close() error {
	c.close()
	c.operationLock <- struct{}{} // An operation under way ends now: its context did.
	defer func() { <-c.operationLock }()
	if c.proc == nil {
		return nil
	}
	c.kill()
	ctx, cancel := context.WithTimeout(context.Background(), reapWait)
	defer cancel()
	for !c.reap() {
		if !sleep.For(ctx, time.Millisecond) {
			return fmt.Errorf("close store child %d: %w", c.proc.pid, ErrStuck)
		}
	}
	return nil
}

// runOperation runs one operation. An error of the operation itself comes with the
// response that carries it.
func (c *Child) runOperation(ctx context.Context, req request) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	stop := context.AfterFunc(c.ctx, cancel)
	defer stop()
	select {
	case c.operationLock <- struct{}{}:
	case <-ctx.Done():
		return response{}, fmt.Errorf("%s: %w", req.Op, c.closedOr(ErrBusy))
	}
	defer func() { <-c.operationLock }()
	if c.ctx.Err() != nil {
		return response{}, fmt.Errorf("%s: %w", req.Op, ErrClosed)
	}
	if err := c.ensureProcess(ctx); err != nil {
		return response{}, fmt.Errorf("%s: %w", req.Op, err)
	}
	c.id++
	req.ID = c.id
	if end, ok := ctx.Deadline(); ok {
		req.Within = time.Until(end)
	}
	resp, err := c.proc.exchange(ctx, req)
	if err != nil {
		timeout := ctx.Err() != nil
		c.abandon(timeout)
		if timeout {
			err = c.closedOr(ErrTimeout)
		}
		return response{}, fmt.Errorf("%s: %w", req.Op, err)
	}
	return resp, fromWire(resp.Error)
}

// closedOr returns ErrClosed after Close, and otherwise err.
func (c *Child) closedOr(err error) error {
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	return err
}

// ensureProcess makes sure that there is a process that waits for a request.
func (c *Child) ensureProcess(ctx context.Context) error {
	if c.proc != nil && !c.proc.killed {
		return nil
	}
	for c.proc != nil && !c.reap() {
		ago := time.Since(c.proc.killedAt)
		if ago > killWait {
			return fmt.Errorf("process %d, killed %s ago: %w", c.proc.pid, ago.Round(time.Millisecond), ErrStuck)
		}
		if !sleep.For(ctx, killWait/20) {
			return c.closedOr(ErrStuck)
		}
	}
	if !c.started.IsZero() && !sleep.For(ctx, restartPause-time.Since(c.started)) {
		return c.closedOr(ErrTimeout)
	}
	c.started = time.Now()
	p, err := startProcess(c.cfg)
	if err != nil {
		return err
	}
	c.proc = p
	c.updateStats(func(s *ChildStats) { s.PID = p.pid; s.Started++ })
	return nil
}

// abandon kills the process and leaves it. It is not waited for: in the middle
// of a hung operation a kill takes effect only when the storage comes back.
func (c *Child) abandon(timeout bool) {
	c.kill()
	if timeout {
		c.updateStats(func(s *ChildStats) { s.Abandoned++ })
	}
	c.reap()
}

func (c *Child) kill() {
	if c.proc.killed {
		return
	}
	c.proc.killed, c.proc.killedAt = true, time.Now()
	_ = c.proc.in.Close()
	_ = c.proc.out.Close()
	// The process is not reaped yet, so its PID cannot have been reused.
	_ = syscall.Kill(c.proc.pid, syscall.SIGKILL)
	at := c.proc.killedAt
	c.updateStats(func(s *ChildStats) { s.Stuck, s.Since = true, at })
}

// reap reports, without waiting, whether the killed process has exited.
func (c *Child) reap() bool {
	var status syscall.WaitStatus
	pid, err := syscall.Wait4(c.proc.pid, &status, syscall.WNOHANG, nil)
	if pid == 0 || errors.Is(err, syscall.EINTR) {
		return false
	}
	// It ended, or somebody else reaped it: either way it is gone.
	c.proc = nil
	c.updateStats(func(s *ChildStats) { s.PID, s.Stuck, s.Since = 0, false, time.Time{} })
	return true
}

// startProcess starts a child by hand: os/exec would leave a goroutine and a
// thread waiting for a process that may never end.
func startProcess(cfg ChildConfig) (*process, error) {
	options := ""
	if len(cfg.Options) > 0 {
		text, err := json.Marshal(cfg.Options)
		if err != nil {
			return nil, fmt.Errorf("start store child: %w", err) // It does not happen: these are strings.
		}
		options = string(text)
	}
	childIn, in, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start store child: %w", err)
	}
	defer func() { _ = childIn.Close() }()
	out, childOut, err := os.Pipe()
	if err != nil {
		_ = in.Close()
		return nil, fmt.Errorf("start store child: %w", err)
	}
	defer func() { _ = childOut.Close() }()
	stderr := cfg.Stderr
	if stderr == nil {
		if stderr, err = os.OpenFile(os.DevNull, os.O_WRONLY, 0); err == nil {
			defer func() { _ = stderr.Close() }()
		}
	}
	stdin := childIn.Fd()
	if err == nil {
		// So the child waits for requests in Go's poller, and not in a thread that holds its one processor.
		err = syscall.SetNonblock(int(stdin), true)
	}
	var pid int
	if err == nil {
		args := append(append([]string{}, cfg.Command...), cfg.Type, cfg.Path, cfg.Cluster, options)
		pid, err = syscall.ForkExec(cfg.Command[0], args, &syscall.ProcAttr{
			Dir: "/",
			// The child mostly waits for storage and needs little memory. By default Go would wake idle
			// processors, and collect garbage only at 4 MiB.
			Env:   []string{"GOMAXPROCS=1", "GOGC=25"},
			Files: []uintptr{stdin, childOut.Fd(), stderr.Fd()},
			Sys:   &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
		})
	}
	if err != nil {
		_ = in.Close()
		_ = out.Close()
		return nil, fmt.Errorf("start store child: %w", err)
	}
	return &process{pid: pid, in: in, out: out}, nil
}

// exchange sends one request and waits for its answer until ctx ends.
func (p *process) exchange(ctx context.Context, req request) (response, error) {
	fired := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		past := time.Unix(1, 0)
		_ = p.in.SetWriteDeadline(past)
		_ = p.out.SetReadDeadline(past)
		close(fired)
	})
	resp, err := p.roundTrip(req)
	if !stop() {
		// The pipes now have a deadline in the past, and cannot be used again.
		<-fired
		if err == nil {
			err = ctx.Err()
		}
	}
	return resp, err
}

func (p *process) roundTrip(req request) (response, error) {
	if err := sendMessage(p.in, req, req.record); err != nil {
		return response{}, fmt.Errorf("write to store child: %w", err)
	}
	var resp response
	var err error
	if resp.records, err = receiveMessage(p.out, &resp); err != nil {
		return response{}, fmt.Errorf("read from store child: %w", err)
	}
	if resp.ID != req.ID {
		return response{}, fmt.Errorf("store child answered request %d, not %d", resp.ID, req.ID)
	}
	return resp, nil
}
