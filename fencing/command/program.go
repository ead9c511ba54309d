package command

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/fencing"
)

// Program runs one fixed command line with the same precautions as a fence
// device's program: through the launcher, without a shell, in a process group
// that is killed on timeout, and never beside an earlier run that is stuck.
type Program struct{ d *Driver }

// NewProgram checks a command line and returns a Program for it. argv[0] must be
// an absolute path; the arguments are passed as they are. For launcher, see Config.
func NewProgram(launcher, argv []string, timeout time.Duration) (*Program, error) {
	switch {
	case len(launcher) == 0:
		return nil, errors.New("command: a launcher is needed")
	case len(argv) == 0 || !filepath.IsAbs(argv[0]):
		return nil, errors.New("command: the program must be given by its absolute path")
	case timeout <= 0 || timeout > timeoutMax:
		return nil, fmt.Errorf("command: timeout %s: want more than 0 and at most %s", timeout, timeoutMax)
	}
	cfg := Config{Style: StyleArguments, Launcher: launcher, Program: argv[0], Timeout: timeout}
	p := &Program{&Driver{cfg: cfg, ops: realProcessOps(), slot: make(chan struct{}, 1)}}
	return p.With(argv[1:]...), nil
}

// With returns the program with more arguments. The two never run at the same time.
func (p *Program) With(args ...string) *Program {
	cfg := p.d.cfg
	cfg.Arguments = slices.Clone(cfg.Arguments)
	literal := strings.NewReplacer("{", "{{", "}", "}}")
	for _, arg := range args {
		cfg.Arguments = append(cfg.Arguments, literal.Replace(arg))
	}
	return &Program{&Driver{cfg: cfg, ops: p.d.ops, slot: p.d.slot}}
}

// Run runs the program once and returns the end of its output as one printable
// line. Any exit code but 0 is an error, which includes that line.
func (p *Program) Run(ctx context.Context) (string, error) {
	_, out, err := p.d.output(ctx, "")
	switch {
	case errors.Is(err, fencing.ErrUnreachable):
		return "", fmt.Errorf("%s did not finish within %s and was killed%s", p.d.cfg.Program, p.d.cfg.Timeout, out.excerpt(nil))
	case errors.Is(err, fencing.ErrBusy):
		return "", fmt.Errorf("%s was not started: its previous run has not ended", p.d.cfg.Program)
	case err != nil:
		return "", fmt.Errorf("%s: %w", p.d.cfg.Program, err)
	}
	return strings.TrimPrefix(out.excerpt(nil), ": "), nil
}
