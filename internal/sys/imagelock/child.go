package imagelock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"
)

const (
	// answerTimeout bounds the wait for each answer of a child.
	answerTimeout = 5 * time.Second
	// maxChildren limits the processes that hung storage can keep (P8).
	maxChildren = 16
)

// The operations of a child. The paths follow as further arguments.
const (
	opInUse       = "in-use"
	opKeepOwners  = "keep-owners"
	opSetAside    = "set-aside"
	opDeleteAside = "delete-aside"
	opUnsquashed  = "unsquashed" // The host's name comes before the paths.
	opWatch       = "watch"      // The paths come as input.
)

// answer is a line of a child's output.
type answer struct {
	Path, Error   string
	NothingAtRisk bool // Error is ErrNothingAtRisk
	Taken         []Taken
}

// ChildMain runs one operation for [Children]. It keeps owners until its input ends.
func (f Files) ChildMain(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	reply := func(path string, err error) error {
		a := answer{Path: path, NothingAtRisk: errors.Is(err, ErrNothingAtRisk)}
		if err != nil {
			a.Error = err.Error()
		}
		return json.NewEncoder(out).Encode(a)
	}
	switch {
	case len(args) > 0 && args[0] == opInUse:
		return reply(f.InUse(ctx, args[1:]))
	case len(args) > 0 && args[0] == opSetAside:
		return reply(f.SetAside(ctx, args[1:]))
	case len(args) > 0 && args[0] == opDeleteAside:
		return reply("", f.DeleteAside(ctx, args[1:]))
	case len(args) > 1 && args[0] == opUnsquashed:
		return reply(f.Unsquashed(ctx, args[1], args[2:]))
	case len(args) > 0 && args[0] == opWatch:
		return serveWatch(in, out)
	case len(args) > 0 && args[0] == opKeepOwners:
		release, err := f.KeepOwners(ctx, args[1:])
		if err != nil {
			return reply("", err)
		}
		if reply("", nil) == nil {
			_, _ = io.Copy(io.Discard, in) // An error ends the input too.
		}
		return reply("", release())
	}
	return fmt.Errorf("unknown operation %q", args)
}

// Children does what [Files] does in child processes, so that hung storage blocks no caller.
type Children struct {
	command []string
	slots   chan struct{}
}

// NewChildren takes a command that runs [Files.ChildMain] with its further arguments.
func NewChildren(command ...string) *Children {
	return &Children{command: command, slots: make(chan struct{}, maxChildren)}
}

// InUse is [Files.InUse].
func (c *Children) InUse(ctx context.Context, paths []string) (string, error) {
	return c.run(ctx, opInUse, paths)
}

// SetAside is [Files.SetAside].
func (c *Children) SetAside(ctx context.Context, paths []string) (inUse string, err error) {
	return c.run(ctx, opSetAside, paths)
}

// DeleteAside is [Files.DeleteAside].
func (c *Children) DeleteAside(ctx context.Context, paths []string) error {
	_, err := c.run(ctx, opDeleteAside, paths)
	return err
}

// run runs an operation that has one answer.
func (c *Children) run(ctx context.Context, op string, paths []string) (string, error) {
	p, err := c.start(op, paths)
	if err != nil {
		return "", err
	}
	defer p.kill()
	return p.await(ctx)
}

// KeepOwners is [Files.KeepOwners]. The locks outlast ctx.
func (c *Children) KeepOwners(ctx context.Context, paths []string) (release func() error, err error) {
	p, err := c.start(opKeepOwners, paths)
	if err != nil {
		return nil, err
	}
	if _, err := p.await(ctx); err != nil {
		p.kill()
		return nil, err
	}
	return func() error {
		defer p.kill()
		_ = p.input.Close() // If the child has ended, await says so.
		_, err := p.await(context.WithoutCancel(ctx))
		return err
	}, nil
}

type child struct {
	process *os.Process
	input   io.WriteCloser
	answers chan answer
}

func (c *Children) start(op string, paths []string) (*child, error) {
	select {
	case c.slots <- struct{}{}:
	default:
		return nil, errors.New("too many earlier requests still wait for storage")
	}
	cmd := exec.Command(c.command[0], slices.Concat(c.command[1:], []string{op}, paths)...)
	input, inErr := cmd.StdinPipe()
	output, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		<-c.slots
		return nil, fmt.Errorf("start a child process: %w", err)
	}
	p := &child{process: cmd.Process, input: input, answers: make(chan answer, 2)} // No more answers can be unread.
	go func() {                                                                    // It ends with the process.
		p.readAnswers(output)
		_ = cmd.Wait() // Failures are in the answers.
		<-c.slots
	}()
	return p, nil
}

func (p *child) readAnswers(output io.Reader) {
	defer close(p.answers)
	decoder := json.NewDecoder(output)
	for {
		var a answer
		if decoder.Decode(&a) != nil {
			return
		}
		p.answers <- a
	}
}

// await returns the path in the child's next answer.
func (p *child) await(ctx context.Context) (string, error) {
	a, err := p.next(ctx)
	return a.Path, err
}

func (p *child) next(ctx context.Context) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	select {
	case <-ctx.Done():
		return answer{}, errors.New("the storage does not answer")
	case a, ok := <-p.answers:
		switch {
		case !ok:
			return answer{}, errors.New("the child process ended without an answer")
		case a.NothingAtRisk:
			return answer{}, ErrNothingAtRisk
		case a.Error != "":
			return answer{}, errors.New(a.Error)
		}
		return a, nil
	}
}

func (p *child) kill() { _ = p.process.Kill() } // It may have ended already.
