package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// Limits on a program's output and cleanup.
const (
	outputMax  = 16 << 10 // bytes kept from the end of the output
	excerptMax = 300      // bytes of output quoted in an error
	// escapeFactor is the maximum factor by which escaping lengthens a secret.
	escapeFactor = 6
	// reapTimeout bounds the wait for a killed program. A process that is stuck in a system
	// call on hung storage is abandoned, and the device is busy until it exits.
	reapTimeout = 2 * time.Second
)

// run runs the program for one action. It returns the exit code, or -1 if there is
// none, and an error unless the code is zero.
func (d *Driver) run(ctx context.Context, a Action) (int, error) {
	code, _, err := d.output(ctx, a)
	return code, err
}

// output is like run, but also returns the program's output.
func (d *Driver) output(ctx context.Context, a Action) (int, *tail, error) {
	out := &tail{}
	code, err := d.runInto(ctx, a, out)
	return code, out, err
}

func (d *Driver) runInto(ctx context.Context, a Action, out *tail) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout(a))
	defer cancel()
	args, input, secrets, err := d.prepare(a)
	if err != nil {
		return -1, err
	}
	return d.execute(ctx, args, input, out, out, func() string { return out.excerpt(secrets) })
}

// execute runs the program until it ends or ctx does. detail returns what to append to
// the error of a run that failed.
func (d *Driver) execute(ctx context.Context, args []string, input string, stdout, stderr io.Writer, detail func() string) (int, error) {
	launcher := d.cfg.Launcher
	cmd := exec.Command(launcher[0], slices.Concat(launcher[1:], []string{d.cfg.Program}, args)...)
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	// A background child of the program may keep the output pipes open.
	cmd.WaitDelay = reapTimeout
	select {
	case d.slot <- struct{}{}:
	default:
		return -1, fmt.Errorf("%w: its previous run has not exited", fencing.ErrBusy)
	}
	p := &process{cmd: cmd, ops: d.ops}
	ended := make(chan error, 1)
	go func() {
		err := p.run()
		<-d.slot
		ended <- err
	}()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		p.stop()
		gone := "killed"
		select {
		case <-ended: //nolint:errcheck // The program was killed on purpose.
		case <-time.After(2 * reapTimeout):
			gone = "killed but still running"
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return -1, fmt.Errorf("%s: %w", gone, ctx.Err())
		}
		return -1, fmt.Errorf("%w: timed out, %s", fencing.ErrUnreachable, gone)
	}
	p.stop() // Kill any remaining children.
	var exit *exec.ExitError
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return 0, nil
	case !errors.As(err, &exit):
		return -1, fmt.Errorf("%w%s", err, detail())
	}
	return exit.ExitCode(), fmt.Errorf("%w%s", exit, detail())
}

// prepare returns the arguments and standard input for one run, and the secrets to
// redact from its output.
func (d *Driver) prepare(a Action) (args []string, input string, secrets []string, err error) {
	password := ""
	if d.cfg.Password != nil {
		if password, err = d.cfg.Password(); err != nil {
			return nil, "", nil, fmt.Errorf("get the password: %w", err)
		}
		secrets = append(secrets, password)
	}
	options := map[string]string{}
	maps.Copy(options, d.cfg.Options)
	for name, get := range d.cfg.SecretOptions {
		if options[name], err = get(); err != nil {
			return nil, "", nil, fmt.Errorf("get option %s: %w", name, err)
		}
		if strings.ContainsAny(options[name], "\n\x00") {
			return nil, "", nil, fmt.Errorf("the value of %s has more than one line", name)
		}
	}
	for name, value := range options {
		if secretOption(name) || d.cfg.SecretOptions[name] != nil {
			secrets = append(secrets, value)
		}
	}
	if d.cfg.Style == StyleAgent {
		input, err = d.agentInput(a, password, options)
		return nil, input, secrets, err
	}
	for _, arg := range d.cfg.Arguments {
		filled, err := expandPlaceholders(arg, d.placeholders(a))
		if err != nil {
			return nil, "", nil, err
		}
		args = append(args, filled)
	}
	return args, "", secrets, nil
}

// agentInput returns a fence agent's standard input. It uses the legacy option names
// (ipaddr, login, passwd), which both old and new agents accept.
func (d *Driver) agentInput(a Action, password string, pairs map[string]string) (string, error) {
	pairs["action"] = d.cfg.Words[a]
	if d.cfg.SBD {
		d.liftAgentTimeout(pairs)
	}
	if a == describe {
		return "action=" + string(describe) + "\n", nil // Metadata needs no options, so the password is not sent.
	}
	for name, value := range map[string]string{"ipaddr": d.cfg.Address, "login": d.cfg.Username, "passwd": password} {
		if strings.ContainsAny(value, "\n\x00") {
			return "", fmt.Errorf("the value of %s has more than one line", name)
		}
		if value != "" {
			pairs[name] = value
		}
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		fmt.Fprintf(&b, "%s=%s\n", name, pairs[name])
	}
	return b.String(), nil
}

// tail keeps the last part of what a program prints.
type tail struct {
	mu   sync.Mutex
	data []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, p...)
	if over := len(t.data) - outputMax; over > 0 {
		t.data = append(t.data[:0], t.data[over:]...)
	}
	return len(p), nil
}

// kept returns a copy of the buffered output.
func (t *tail) kept() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Clone(t.data)
}

// excerpt returns the end of the output as one printable line for an error, with the
// secrets redacted. Truncated output may begin with part of a secret, which redaction
// would miss, so excerpt first drops the length of the longest escaped secret.
func (t *tail) excerpt(secrets []string) string {
	data := t.kept()
	if len(data) >= outputMax {
		cut := 0
		for _, s := range secrets {
			cut = max(cut, escapeFactor*len(s))
		}
		data = data[min(cut, len(data)):]
	}
	text := redact.Text(string(data), secrets...)
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f || r == '�' {
			return ' '
		}
		return r
	}, text)
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > excerptMax {
		text = "…" + strings.ToValidUTF8(text[len(text)-excerptMax:], "")
	}
	if text == "" {
		return ""
	}
	return ": " + text
}
