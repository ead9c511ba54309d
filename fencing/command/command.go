// Package command is the fence driver that runs an external program: a standard
// fence agent as used by Pacemaker, or a custom script for a PDU, a blade chassis
// or a cloud API.
//
// Each call runs the program in its own process group, which is killed on timeout.
// The exit code is the result. The output is used only in error messages, truncated
// and with secrets redacted. A successful power command is not a proof (P2), so a
// program without a status action cannot confirm a power-off, unless
// Config.OffTimeout is set.
package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Style is the way in which parameters are passed to the program.
type Style string

// The styles.
const (
	// StyleArguments fills in a template of arguments.
	StyleArguments Style = "arguments"
	// StyleAgent writes name=value lines to standard input, as fence agents
	// expect. No secret appears on the command line.
	StyleAgent Style = "fence-agents"
)

// Action is an operation that a program may support.
type Action string

// The actions. Status and Test must not change the device.
const (
	Off      Action = "off"
	On       Action = "on"
	Blink    Action = "blink"
	BlinkOff Action = "blink_off" // turns the identify light off
	Status   Action = "status"
	Test     Action = "test"
	// describe makes a fence agent print its metadata. It does not contact the device.
	describe Action = "metadata"
)

// Limits of a program's runs.
const (
	defaultTimeout = 20 * time.Second
	timeoutMax     = 2 * time.Minute
	argumentsMax   = 64
	argumentMax    = 4096 // bytes
)

// Config describes one device.
type Config struct {
	Style Style
	// Launcher is the command line of a process that calls Launch. The program and
	// its arguments are appended to it.
	Launcher []string
	// Program is the absolute path of the program.
	Program string
	// Arguments is the template of StyleArguments. {action}, {address}, {host},
	// {username} and {password_file} are filled in; an argument is never split.
	// A password itself cannot be put there: every user of the machine can read
	// the arguments of all processes.
	Arguments []string
	// Options are further name=value pairs of StyleAgent, such as plug=3.
	Options map[string]string
	// SecretOptions are invoked for each run, and override the Options of the same names.
	SecretOptions map[string]func() (string, error)
	// Words maps each supported action to the program's name for it. The default is
	// off, on and status, plus monitor as the Test action of a fence agent.
	Words map[Action]string
	// ExitOn and ExitOff are the exit codes of status: by default 0 and 2, as in
	// fence agents. Any other code means unknown.
	ExitOn, ExitOff int

	Host         haven.HostID
	Address      string // passed to the program unchanged; may be empty
	Username     string
	PasswordFile string
	// Password is invoked for each run. The password is passed to a fence agent, and
	// is redacted from any program's output. It is nil if the device has no password.
	Password func() (string, error)
	// Storage means that off only cuts the host off from its storage, and leaves it running.
	Storage bool
	// Timeout bounds one run, by default 20 s, at most 2 min.
	Timeout time.Duration
	// OffTimeout, if not zero, means that the off command waits until the host must be
	// down, and replaces Timeout for it. Set then succeeds only if it really waited.
	OffTimeout time.Duration
	// SBD means that the program is fence_sbd. It needs OffTimeout.
	SBD bool
}

// Driver is a fencing.Driver for one device.
type Driver struct {
	cfg Config
	ops processOps
	// slot is held while a process for this device exists, so that processes that
	// cannot be killed do not pile up (P8).
	slot chan struct{}
	// isStorageAgent is set if the fence agent's metadata shows that it cuts off storage, although
	// Config.Storage is not set. Its "off" must then not count as a power-off (P2).
	isStorageAgent atomic.Bool
}

var (
	_ fencing.Driver = (*Driver)(nil)
	_ fencing.Lamp   = (*Driver)(nil)
)

// New validates the configuration and returns a driver. It runs nothing.
func New(cfg Config) (*Driver, error) {
	if cfg.Style == "" {
		cfg.Style = StyleArguments
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = defaultTimeout
	}
	if cfg.ExitOn == 0 && cfg.ExitOff == 0 {
		cfg.ExitOff = 2
	}
	if cfg.Words == nil {
		cfg.Words = map[Action]string{Off: "off", On: "on", Status: "status"}
		if cfg.Style == StyleAgent {
			cfg.Words[Test] = "monitor"
		}
	}
	switch {
	case cfg.Style != StyleArguments && cfg.Style != StyleAgent:
		return nil, fmt.Errorf("command: style %q: want %s or %s", cfg.Style, StyleArguments, StyleAgent)
	case len(cfg.Launcher) == 0:
		return nil, errors.New("command: a launcher is needed")
	case !filepath.IsAbs(cfg.Program):
		return nil, fmt.Errorf("command: program %q: want an absolute path", cfg.Program)
	case cfg.Timeout < time.Second || cfg.Timeout > timeoutMax:
		return nil, fmt.Errorf("command: timeout %s: want 1 s to %s", cfg.Timeout, timeoutMax)
	case cfg.OffTimeout < 0 || (cfg.SBD && cfg.OffTimeout == 0):
		return nil, fmt.Errorf("command: off timeout %s: want a positive one", cfg.OffTimeout)
	case cfg.ExitOn == cfg.ExitOff || min(cfg.ExitOn, cfg.ExitOff) < 0 || max(cfg.ExitOn, cfg.ExitOff) > 125:
		return nil, fmt.Errorf("command: exit codes %d for on and %d for off: want two different ones from 0 to 125", cfg.ExitOn, cfg.ExitOff)
	case cfg.Words[Off] == "" && cfg.Words[Blink] == "":
		return nil, errors.New("command: no off action is configured, so the program cannot fence")
	}
	d := &Driver{cfg: cfg, ops: realProcessOps(), slot: make(chan struct{}, 1)}
	return d, errors.Join(d.checkTemplate(), d.checkOptions())
}

// Target identifies what the program acts on. If the devices of two hosts have the
// same target, a power-off meant for one host would hit the other.
func (d *Driver) Target() string {
	parts := []string{d.cfg.Program}
	if d.cfg.Style == StyleAgent {
		parts = append(parts, d.cfg.Address)
		for _, name := range slices.Sorted(maps.Keys(d.cfg.Options)) {
			if !secretOption(name) { // The target appears in messages about duplicates.
				parts = append(parts, name+"="+d.cfg.Options[name])
			}
		}
		return strings.Join(parts, " ")
	}
	for _, arg := range d.cfg.Arguments {
		filled, _ := expandPlaceholders(arg, d.placeholders("")) // New has validated the template.
		parts = append(parts, filled)
	}
	return strings.Join(parts, " ")
}

// secretOption reports whether a fence agent's option holds a secret, such as an SNMP
// privacy password or community.
func secretOption(name string) bool {
	return (strings.Contains(name, "passw") && !strings.HasSuffix(name, "_script")) || strings.Contains(name, "community")
}

// checkTemplate rejects a template that lacks {action} or has an unknown placeholder.
func (d *Driver) checkTemplate() error {
	if d.cfg.Style == StyleAgent {
		if len(d.cfg.Arguments) > 0 {
			return errors.New("command: a fence agent gets its options on standard input, not as arguments")
		}
		return nil
	}
	if len(d.cfg.Options) > 0 {
		return errors.New("command: options are for fence agents; other programs get arguments")
	}
	if len(d.cfg.Arguments) > argumentsMax {
		return fmt.Errorf("command: %d arguments: want at most %d", len(d.cfg.Arguments), argumentsMax)
	}
	hasAction, placeholders := false, d.placeholders("")
	for _, arg := range d.cfg.Arguments {
		placeholders["action"] = ""
		without, err := expandPlaceholders(arg, placeholders)
		if err != nil {
			return fmt.Errorf("command: argument %q: %w", arg, err)
		}
		placeholders["action"] = "off"
		with, _ := expandPlaceholders(arg, placeholders)
		hasAction = hasAction || with != without // Compare expansions, because {{action}} is not a placeholder.
		if len(arg) > argumentMax || strings.ContainsRune(arg, 0) {
			return fmt.Errorf("command: want arguments of at most %d bytes without zero bytes", argumentMax)
		}
	}
	if !hasAction {
		return errors.New("command: no argument contains {action}, so the program cannot distinguish off from status")
	}
	return nil
}

// checkOptions rejects options that would break the name=value lines, or that the
// driver sets itself.
func (d *Driver) checkOptions() error {
	own := []string{"action", "username", "login", "password", "passwd", "ip", "ipaddr"}
	for _, name := range slices.Sorted(maps.Keys(d.cfg.Options)) {
		switch {
		case name == "" || strings.ContainsAny(name, "=\n\x00 ") || strings.ContainsAny(d.cfg.Options[name], "\n\x00"):
			return fmt.Errorf("command: option %q: want a name without spaces, and name and value on one line", name)
		case slices.Contains(own, name):
			return fmt.Errorf("command: option %q is set by the driver", name)
		}
	}
	for a, w := range d.cfg.Words {
		if strings.ContainsAny(w, "\n\x00") {
			return fmt.Errorf("command: the name of action %s must be one line", a)
		}
	}
	return nil
}

// Power runs the status action. It returns ErrNoState if the program has none.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	if d.cfg.Words[Status] == "" {
		r.Finish = time.Now()
		return r, fmt.Errorf("%w: %s has no status action, so it cannot confirm a power-off", fencing.ErrNoState, d.cfg.Program)
	}
	if d.isStorageAgent.Load() {
		r.Finish = time.Now()
		return r, fmt.Errorf("%w: %w", fencing.ErrUnsupported, d.storageAgentError())
	}
	code, err := d.run(ctx, Status)
	r.Finish = time.Now()
	switch {
	case err != nil && code != d.cfg.ExitOn && code != d.cfg.ExitOff:
		return r, fmt.Errorf("ask %s for the status: %w", d.cfg.Program, err)
	case code == d.cfg.ExitOn:
		r.State = haven.PowerOn
	default:
		r.State = haven.PowerOff
	}
	return r, nil
}

// Set runs the program for an action. It checks the permit right before the start.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	a, known := map[haven.FenceAction]Action{haven.ActionOff: Off, haven.ActionOn: On, haven.ActionBlink: Blink}[action]
	if !known {
		return fmt.Errorf("%w: %s has no %s action", fencing.ErrUnsupported, d.cfg.Program, action)
	}
	if a == Off && d.cfg.OffTimeout > 0 {
		return d.completeOff(ctx, permit)
	}
	return d.command(ctx, a, permit)
}

// Light runs BlinkOff if length is zero. It returns ErrUnsupported for any other length,
// because a duration cannot be passed to the program.
func (d *Driver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	if length != 0 {
		return fmt.Errorf("%w: cannot blink for %s: %s takes no duration; leave the duration out", fencing.ErrUnsupported, length, d.cfg.Program)
	}
	return d.command(ctx, BlinkOff, permit)
}

func (d *Driver) command(ctx context.Context, a Action, permit fencing.Permit) error {
	if d.cfg.Words[a] == "" {
		return fmt.Errorf("%w: %s has no %s action", fencing.ErrUnsupported, d.cfg.Program, a)
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	if _, err := d.run(ctx, a); err != nil {
		return fmt.Errorf("run %s for %s: %w", d.cfg.Program, a, err)
	}
	return nil
}

// storageAgentError returns the error for a storage fence agent that is configured as a power device.
func (d *Driver) storageAgentError() error {
	return fmt.Errorf("the metadata of %s shows that it cuts off storage and leaves the host running: set proves: storage", d.cfg.Program)
}

// fabricMark matches the metadata of fence agents that cut off storage. Their "on" action
// is automatic, which means that a host restores its own access when it boots.
var fabricMark = regexp.MustCompile(`<action\s[^>]*\bname="on"[^>]*\bautomatic="1"`)

// Examine checks a fence agent's metadata, and runs the program's Test action if it has one.
func (d *Driver) Examine(ctx context.Context) error {
	if d.cfg.Style == StyleAgent && !d.cfg.Storage {
		// An agent without metadata passes this check.
		if code, out, _ := d.output(ctx, describe); code == 0 {
			d.isStorageAgent.Store(fabricMark.Match(out.kept()))
		}
		if d.isStorageAgent.Load() {
			return fmt.Errorf("%w: %w", fencing.ErrUnfit, d.storageAgentError())
		}
	}
	if d.cfg.Words[Test] == "" {
		return nil
	}
	if code, err := d.run(ctx, Test); err != nil && code > 0 {
		return fmt.Errorf("%w: run %s for its test: %w", fencing.ErrUnfit, d.cfg.Program, err)
	} else if err != nil {
		return fmt.Errorf("run %s for its test: %w", d.cfg.Program, err) // no exit code, so inconclusive
	}
	return nil
}

// Identity returns an empty GUID, because a program has no way to report one.
func (d *Driver) Identity(context.Context) (fencing.GUID, error) { return "", nil }

// placeholders returns the values of the template's placeholders.
func (d *Driver) placeholders(a Action) map[string]string {
	return map[string]string{
		"action": d.cfg.Words[a], "address": d.cfg.Address, "host": string(d.cfg.Host),
		"username": d.cfg.Username, "password_file": d.cfg.PasswordFile,
	}
}

// expandPlaceholders expands the placeholders in one argument. {{ and }} are literal braces.
func expandPlaceholders(arg string, placeholders map[string]string) (string, error) {
	var b strings.Builder
	for i := 0; i < len(arg); i++ {
		c := arg[i]
		if c != '{' && c != '}' {
			b.WriteByte(c)
			continue
		}
		if i+1 < len(arg) && arg[i+1] == c {
			b.WriteByte(c)
			i++
			continue
		}
		end := strings.IndexByte(arg[i:], '}')
		if c == '}' || end < 0 {
			return "", errors.New("unmatched brace; write it twice for a literal brace")
		}
		name := arg[i+1 : i+end]
		value, ok := placeholders[name]
		if !ok {
			return "", fmt.Errorf("unknown placeholder {%s}: want {%s}", name, strings.Join(slices.Sorted(maps.Keys(placeholders)), "}, {"))
		}
		b.WriteString(value)
		i += end
	}
	return b.String(), nil
}
