package command

import (
	"bytes"
	"context"
	"fmt"
	"time"
)

// toolOutputMax limits a Tool's standard output, in bytes.
const toolOutputMax = 16 << 20

// Tool runs a program for another driver, which parses its output. It takes the same
// precautions as Program.
type Tool struct{ d *Driver }

// NewTool returns a Tool for the program at an absolute path. For launcher, see Config.
// At most parallel processes exist at a time, including those that cannot be killed.
func NewTool(launcher []string, program string, timeout time.Duration, parallel int) (*Tool, error) {
	p, err := NewProgram(launcher, []string{program}, timeout)
	if err != nil {
		return nil, err
	}
	p.d.slot = make(chan struct{}, max(parallel, 1))
	return &Tool{p.d}, nil
}

// Run runs the program once. It returns all of its standard output and the end of its
// standard error, neither of which is redacted. Any exit code but 0 is an error, which
// does not quote the output.
func (t *Tool) Run(ctx context.Context, args []string, input string) (stdout, stderr []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.d.cfg.Timeout)
	defer cancel()
	out, errOut := &limitedBuffer{}, &tail{}
	if _, err := t.d.execute(ctx, args, input, out, errOut, func() string { return "" }); err != nil {
		// A program that could not be killed may still write to out.
		return nil, wholeLines(errOut.kept()), fmt.Errorf("run %s: %w", t.d.cfg.Program, err)
	}
	if out.overflowed {
		return nil, nil, fmt.Errorf("run %s: its output is longer than %d MiB", t.d.cfg.Program, toolOutputMax>>20)
	}
	return out.data, wholeLines(errOut.kept()), nil
}

// wholeLines drops the first line of output that was truncated. A secret that is cut
// in two could not be recognised.
func wholeLines(kept []byte) []byte {
	if len(kept) >= outputMax {
		_, kept, _ = bytes.Cut(kept, []byte("\n"))
	}
	return kept
}

// limitedBuffer keeps up to toolOutputMax bytes.
type limitedBuffer struct {
	data       []byte
	overflowed bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.overflowed = b.overflowed || len(b.data)+len(p) > toolOutputMax; !b.overflowed {
		b.data = append(b.data, p...)
	}
	return len(p), nil
}
