// Package ipmi is the fence driver for boards that speak IPMI 2.0 over the
// network (RMCP+).
//
// Each call is one session on one fresh socket, unless Config.KeepSession keeps
// that of a slow device. The cipher suite is 17, or 3 where the device refuses
// 17; what worked is kept per device. The privilege is Operator by default. A
// call tells a silent device (ErrUnreachable) from one that refuses the
// credentials (ErrAuth), from one without a free session (ErrBusy), and takes
// nothing for an answer that is not authentic.
package ipmi

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/app"
	"github.com/bougou/go-ipmi/pkg/command/chassis"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/internal/slot"
	"github.com/haven-ha/haven/internal/netx"
)

// SessionMax bounds every call, without closing the session (300 ms).
const SessionMax = 25 * time.Second

const (
	defaultPort = 623
	// closeTimeout is how long the goodbye may take.
	closeTimeout = 300 * time.Millisecond
	// patienceMax is the most that a slow device is given for one answer. Those
	// that are known need 3 s.
	patienceMax = 4 * time.Second
	// answers is how many answers a session needs, and one to spare.
	answers     = 6
	usernameMax = 16 // of IPMI
	passwordMax = 20 // of IPMI 2.0
	kgMax       = 20
	identifyFor = 15 // seconds that the identify light blinks
	identifyMax = 255
)

// Config describes one device.
type Config struct {
	// Net opens the sockets.
	Net netx.Stack
	// Address is a literal IPv4 or IPv6 address, with or without a port; an
	// IPv6 address with a port is in brackets. The port defaults to 623.
	Address string
	// Username is 1 to 16 bytes.
	Username string
	// Password is asked for each session, so that a changed file is noticed.
	// It gives at most 20 bytes. What it returns is never logged or put into
	// an error.
	Password func() (string, error)
	// KG gives the BMC key for two-key logins, at most 20 bytes; nil for none.
	KG func() ([]byte, error)
	// Suites are the cipher suites to try, in order: 17, 3 or both. By
	// default 17, then 3.
	Suites []int
	// PacketTimeout is how long one answer may take at the first attempt, by
	// default 800 ms. It at least doubles with each further attempt.
	PacketTimeout time.Duration
	// Attempts is how many fresh sessions a call may use when answers do not
	// come, by default 3.
	Attempts int
	// Timeout bounds a call in which the device does not answer at all; by default
	// 10 s. Once it has answered, the call may take SessionMax. After a call that
	// timed out the next one is more patient, up to 4 s for an answer and SessionMax
	// in all, until the device has shown that it is quick. Until a call has
	// succeeded, the bound is at least 7 times PacketTimeout.
	Timeout time.Duration
	// Administrator requests that privilege instead of Operator, for devices that
	// accept no other.
	Administrator bool
	// Intel20 logs in as early Intel devices expect: with a padded user name, and
	// another input for the code in RAKP message 3. Every code is still verified.
	Intel20 bool
	// KeepSession keeps the session of a device whose login takes a second or more
	// for 3 s after each call, so that the next call needs no login. The caller
	// must call Close.
	KeepSession bool
}

// Driver is a fencing.Driver for one device. It is safe for use by several
// goroutines, but devices are not: see fencing.Gate.
type Driver struct {
	cfg    Config
	addr   netip.AddrPort
	suites []suite // in the order in which they are proposed
	slot   *slot.Slot[session]

	mu        sync.Mutex
	first     suite         // is proposed before the others
	known     bool          // first has worked
	patience  time.Duration // for one answer at the first attempt
	slow      bool          // the last call left its session open
	heldUntil time.Time
	renewAt   time.Time // sessions that were opened before this are not reused
}

var (
	_ fencing.Driver = (*Driver)(nil)
	_ fencing.Lamp   = (*Driver)(nil)
)

// New checks the configuration and makes a driver. It does not talk to the device.
func New(cfg Config) (*Driver, error) {
	addr, err := netx.AddrPort(cfg.Address, defaultPort)
	if err != nil {
		return nil, fmt.Errorf("ipmi: %w", err)
	}
	if cfg.Net == nil || cfg.Password == nil {
		return nil, errors.New("ipmi: a network and a password are needed")
	}
	if n := len(cfg.Username); n == 0 || n > usernameMax {
		return nil, fmt.Errorf("ipmi: user name of %d bytes: want 1 to %d", n, usernameMax)
	}
	if len(cfg.Suites) == 0 {
		cfg.Suites = []int{17, 3}
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = 10 * time.Second
	}
	if cfg.PacketTimeout == 0 {
		cfg.PacketTimeout = min(800*time.Millisecond, cfg.Timeout)
	}
	if cfg.Attempts == 0 {
		cfg.Attempts = 3
	}
	if cfg.PacketTimeout < 0 || cfg.Attempts < 0 || cfg.Timeout < cfg.PacketTimeout || cfg.Timeout > SessionMax {
		return nil, fmt.Errorf("ipmi: want packet timeout <= timeout <= %s and at least 1 attempt", SessionMax)
	}
	d := &Driver{cfg: cfg, addr: addr, patience: cfg.PacketTimeout, slot: slot.New(logout)}
	for _, id := range cfg.Suites {
		s, ok := knownSuite(id)
		if !ok {
			return nil, fmt.Errorf("ipmi: cipher suite %d: want 17 or 3", id)
		}
		d.suites = append(d.suites, s)
	}
	for _, s := range d.suites {
		s.anyPrivilege = true
		d.suites = append(d.suites, s)
	}
	d.first = d.suites[0]
	return d, nil
}

// Address returns the device's address and port in one normal form: the key
// for fencing.Gate and fencing.CrossCheck.
func (d *Driver) Address() string {
	return netip.AddrPortFrom(d.addr.Addr().Unmap(), d.addr.Port()).String()
}

// String names the board, without its credentials.
func (d *Driver) String() string { return "ipmi " + d.Address() }

// Power reads the chassis power state.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := d.do(ctx, "read power", func(ctx context.Context, s *session) error {
		data, err := s.query(ctx, &chassis.GetChassisStatusRequest{}, d.slowAnswer())
		switch {
		case errors.Is(err, fencing.ErrBusy): // it let us in, and might still take a command
			return fmt.Errorf("%w: %s", fencing.ErrNoState, err.Error())
		case err != nil:
			return err
		}
		var res chassis.GetChassisStatusResponse
		if err := res.Unpack(data); err != nil {
			return fmt.Errorf("%w: chassis status is too short", fencing.ErrUnsupported)
		}
		r.State = haven.PowerOff
		if res.PowerIsOn {
			r.State = haven.PowerOn
		}
		r.GUID, r.Restore = fencing.NewGUID(s.guid), restores(res.PowerRestorePolicy)
		r.Finish = time.Now()
		return nil
	})
	if err != nil {
		return fencing.Reading{State: haven.PowerUnknown, Start: r.Start, Finish: time.Now()}, err
	}
	return r, nil
}

// restores reads the power restore policy: two bits, of which the fourth value says
// that it is not known.
func restores(p chassis.PowerRestorePolicy) fencing.Restore {
	switch p & 3 {
	case chassis.PowerRestorePolicyAlwaysOff:
		return fencing.RestoreStayOff
	case chassis.PowerRestorePolicyPrevious:
		return fencing.RestorePrevious
	case chassis.PowerRestorePolicyAlwaysOn:
		return fencing.RestoreOn
	}
	return ""
}

// Set sends one power command: off is the hard power-off, never the graceful
// one.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	var req request
	switch action {
	case haven.ActionOff:
		req = &chassis.ChassisControlRequest{ChassisControl: chassis.ChassisControlPowerDown}
	case haven.ActionOn:
		req = &chassis.ChassisControlRequest{ChassisControl: chassis.ChassisControlPowerUp}
	case haven.ActionBlink:
		req = &chassis.ChassisIdentifyRequest{IdentifyInterval: identifyFor}
	case haven.ActionNone, haven.ActionReboot, haven.ActionStatus, haven.ActionTest:
		return fmt.Errorf("%w: action %q is not one command", fencing.ErrUnsupported, action)
	default:
		return fmt.Errorf("%w: action %q", fencing.ErrUnsupported, action)
	}
	sent := false
	return d.do(ctx, string(action), func(ctx context.Context, s *session) error {
		err := fencing.CheckDevice(ctx, fencing.NewGUID(s.guid))
		if err == nil {
			err = permit.Check(ctx)
		}
		if err != nil && sent {
			// A refusal would say that nothing went out, and nobody knows.
			return fmt.Errorf("%w: no response to the command, and resending it was not permitted: %s", fencing.ErrUnreachable, err.Error())
		} else if err != nil {
			return err
		}
		sent = true
		_, err = s.command(ctx, req)
		return err
	})
}

// Light makes the identify light blink for up to 255 s, or puts it out.
func (d *Driver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	seconds := (length + time.Second - 1) / time.Second
	if length < 0 || seconds > identifyMax {
		return fmt.Errorf("%w: cannot blink for %s: want at most %d s", fencing.ErrUnsupported, length, identifyMax)
	}
	return d.do(ctx, "light", func(ctx context.Context, s *session) error {
		if err := permit.Check(ctx); err != nil {
			return err
		}
		_, err := s.command(ctx, &chassis.ChassisIdentifyRequest{IdentifyInterval: uint8(seconds)})
		return err
	})
}

// Identity returns the system GUID: the one of the handshake, or, where the
// device leaves that empty, the one it tells when asked.
func (d *Driver) Identity(ctx context.Context) (fencing.GUID, error) {
	var id fencing.GUID
	err := d.do(ctx, "read guid", func(ctx context.Context, s *session) error {
		if id = fencing.NewGUID(s.guid); id != "" {
			return nil
		}
		data, err := s.command(ctx, &app.GetSystemGUIDRequest{})
		if errors.Is(err, fencing.ErrUnsupported) || errors.Is(err, fencing.ErrRejected) {
			return nil // many boards have none
		}
		if err != nil {
			return err
		}
		if len(data) >= 16 {
			id = fencing.NewGUID([16]byte(data[:16]))
		}
		return nil
	})
	return id, err
}
