// Package ipmi is the fence driver for BMCs that support IPMI 2.0 over LAN (RMCP+).
//
// Each call opens one session on a new socket, unless Config.KeepSession keeps the
// session of a slow device open. The driver uses cipher suite 17, falls back to 3,
// and remembers which suite worked. It requests Operator privilege by default.
//
// Errors distinguish a device that does not answer (ErrUnreachable), one that
// rejects the credentials (ErrAuth) and one without a free session (ErrBusy).
// Responses to commands are ignored unless they are authenticated.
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

// SessionMax bounds every call, excluding the logout (300 ms).
const SessionMax = 25 * time.Second

const (
	defaultPort = 623
	// closeTimeout bounds the logout.
	closeTimeout = 300 * time.Millisecond
	// responseTimeoutMax caps the adaptive timeout for one response. The slowest
	// known devices need 3 s.
	responseTimeoutMax = 4 * time.Second
	// responsesPerCall is the number of responses that a call needs, plus one as a margin.
	responsesPerCall = 6
	usernameMax      = 16 // limit set by IPMI
	passwordMax      = 20 // limit set by IPMI 2.0
	kgMax            = 20
	identifyFor      = 15 // seconds that the identify light blinks
	identifyMax      = 255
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
	// Password returns the password, at most 20 bytes. Every call invokes it, so
	// that a changed password file takes effect. The password never appears in a
	// log or an error.
	Password func() (string, error)
	// KG returns the BMC key for two-key logins, at most 20 bytes. It may be nil.
	KG func() ([]byte, error)
	// Suites are the cipher suites to try, in order: 17, 3 or both. By
	// default 17, then 3.
	Suites []int
	// PacketTimeout is how long one answer may take at the first attempt, by
	// default 800 ms. It at least doubles with each further attempt.
	PacketTimeout time.Duration
	// Attempts is the number of sessions that a call may try if responses time
	// out, by default 3.
	Attempts int
	// Timeout bounds a call in which the device does not answer at all; by default
	// 10 s. Once the device has answered, the call may take SessionMax. After a call
	// has timed out, later calls wait longer (up to 4 s per response and SessionMax
	// in total) until the device responds quickly again. Until a call has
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

// Driver is a fencing.Driver for one device. It is safe for concurrent use, but
// BMCs handle concurrent calls badly; see fencing.Gate.
type Driver struct {
	cfg    Config
	addr   netip.AddrPort
	suites []suite // in the order in which they are proposed
	slot   *slot.Slot[session]
	parts  partReader

	mu              sync.Mutex
	firstSuite      suite         // the suite to propose first
	suiteWorked     bool          // that suite has worked before
	responseTimeout time.Duration // for one response in a call's first attempt
	keptLastSession bool          // the last call left its session open
	heldUntil       time.Time
	renewAt         time.Time // sessions that were opened before this are not reused
}

var (
	_ fencing.Driver     = (*Driver)(nil)
	_ fencing.Lamp       = (*Driver)(nil)
	_ fencing.PartReader = (*Driver)(nil)
)

// New validates the configuration and returns a driver. It does not contact the device.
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
	d := &Driver{cfg: cfg, addr: addr, responseTimeout: cfg.PacketTimeout, slot: slot.New(logout)}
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
	d.firstSuite = d.suites[0]
	return d, nil
}

// Address returns the device's address and port in canonical form, which is the
// key for fencing.Gate and fencing.CrossCheck.
func (d *Driver) Address() string {
	return netip.AddrPortFrom(d.addr.Addr().Unmap(), d.addr.Port()).String()
}

// String names the BMC, without its credentials.
func (d *Driver) String() string { return "ipmi " + d.Address() }

// Power reads the chassis power state.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := d.withSession(ctx, "read power", func(ctx context.Context, s *session) error {
		data, err := s.query(ctx, &chassis.GetChassisStatusRequest{}, d.slowTimeout())
		switch {
		case errors.Is(err, fencing.ErrBusy): // The login worked, so the BMC might still accept a command.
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
		r.GUID, r.Restore = fencing.NewGUID(s.guid), restorePolicy(res.PowerRestorePolicy)
		r.Finish = time.Now()
		return nil
	})
	if err != nil {
		return fencing.Reading{State: haven.PowerUnknown, Start: r.Start, Finish: time.Now()}, err
	}
	return r, nil
}

// restorePolicy converts IPMI's two-bit power restore policy. The fourth value means
// unknown, and yields the empty string.
func restorePolicy(p chassis.PowerRestorePolicy) fencing.Restore {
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

// Set sends one power command. ActionOff is a hard power-off, never a graceful
// shutdown.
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
	return d.withSession(ctx, string(action), func(ctx context.Context, s *session) error {
		err := fencing.CheckDevice(ctx, fencing.NewGUID(s.guid))
		if err == nil {
			err = permit.Check(ctx)
		}
		if err != nil && sent {
			// Do not wrap err: it would imply that no command was sent, but an earlier attempt may have arrived.
			return fmt.Errorf("%w: no response to the command, and resending it was not permitted: %s", fencing.ErrUnreachable, err.Error())
		} else if err != nil {
			return err
		}
		sent = true
		_, err = s.command(ctx, req)
		return err
	})
}

// Light blinks the identify light for up to 255 s. A length of zero turns it off.
func (d *Driver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	seconds := (length + time.Second - 1) / time.Second
	if length < 0 || seconds > identifyMax {
		return fmt.Errorf("%w: cannot blink for %s: want at most %d s", fencing.ErrUnsupported, length, identifyMax)
	}
	return d.withSession(ctx, "light", func(ctx context.Context, s *session) error {
		if err := permit.Check(ctx); err != nil {
			return err
		}
		_, err := s.command(ctx, &chassis.ChassisIdentifyRequest{IdentifyInterval: uint8(seconds)})
		return err
	})
}

// Identity returns the system GUID from the handshake or, if that is empty, from
// the Get System GUID command.
func (d *Driver) Identity(ctx context.Context) (fencing.GUID, error) {
	var id fencing.GUID
	err := d.withSession(ctx, "read guid", func(ctx context.Context, s *session) error {
		if id = fencing.NewGUID(s.guid); id != "" {
			return nil
		}
		data, err := s.command(ctx, &app.GetSystemGUIDRequest{})
		if errors.Is(err, fencing.ErrUnsupported) || errors.Is(err, fencing.ErrRejected) {
			return nil // Many BMCs have no GUID.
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
