package diagnose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"sync"

	"github.com/haven-ha/haven/internal/api/peer"
)

// LockProber runs the lock checks in child processes, because access to shared storage can hang. Each job
// has a key, such as the operation and its mount point, and only one child runs per key. Repeated checks
// of hung storage therefore do not pile up processes.
type LockProber struct {
	command []string

	mu    sync.Mutex
	turns map[string]chan struct{} // each holds a token while its child lives
}

// NewLockProber returns a prober whose command runs [LockChildMain].
func NewLockProber(command ...string) *LockProber {
	return &LockProber{command: command, turns: map[string]chan struct{}{}}
}

func (p *LockProber) turn(key string) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.turns[key] == nil {
		p.turns[key] = make(chan struct{}, 1)
	}
	return p.turns[key]
}

var errStorageHangs = errors.New("the storage did not answer in time")

// run starts a child and passes its answer to use. The child's input ends when use
// returns. Run returns when the child has exited, or when the context ends. A child that
// is stuck is not killed: it removes its probe file once the storage answers.
func (p *LockProber) run(ctx context.Context, key string, job lockJob, use func(peer.LockAnswer)) error {
	turn := p.turn(key)
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return errStorageHangs
	}
	cmd := exec.Command(p.command[0], p.command[1:]...)
	cmd.Dir, cmd.Env = "/", []string{"GOMAXPROCS=1"}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		<-turn
		return fmt.Errorf("start the lock probe: %w", err)
	}
	var answer peer.LockAnswer
	answered, exited := make(chan error, 1), make(chan struct{})
	go func() { // It ends with the child.
		err := json.NewEncoder(in).Encode(job)
		if err == nil {
			err = json.NewDecoder(out).Decode(&answer)
		}
		answered <- err
		_ = cmd.Wait()
		<-turn
		close(exited)
	}()
	select {
	case err = <-answered:
	case <-ctx.Done():
		_ = in.Close()
		return errStorageHangs
	}
	if err != nil {
		_ = in.Close()
		return fmt.Errorf("the lock probe gave no answer: %w", err)
	}
	use(answer)
	_ = in.Close()
	select {
	case <-exited:
	case <-ctx.Done():
	}
	return nil
}
