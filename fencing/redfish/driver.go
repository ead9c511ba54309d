// Package redfish is the fence driver for BMCs that support Redfish (DMTF DSP0266).
//
// Each call uses a new connection. A driver has one session at a time and deletes
// it even after an error, because BMCs have few sessions and keep an abandoned one
// for half an hour. A slow login or logout continues after its call has returned.
// The BMC's certificate is always verified, against a CA or a pinned public key.
//
// Power-off always uses ForceOff, never a graceful shutdown or a button press.
// Only On and Off count as power states. A transitional or missing state is an
// error (P2).
//
// The package has its own HTTP client, which sends one request at a time on one
// socket. The client of net/http is unsuitable for power commands: it follows
// redirects, takes proxies from the environment, retries requests and leaves
// goroutines running.
package redfish

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/internal/slot"
	"github.com/haven-ha/haven/internal/netx"
)

// Login is the method by which the driver authenticates to the BMC.
type Login string

// The ways to log in.
const (
	// LoginSession opens a session and deletes it again.
	LoginSession Login = "session"
	// LoginBasic sends the user name and password with each request. It is for BMCs
	// whose sessions are broken or always exhausted.
	LoginBasic Login = "basic"
)

const (
	defaultPort    = 443
	defaultTimeout = 15 * time.Second
	timeoutMax     = 60 * time.Second
	usernameMax    = 64
	passwordMax    = 256
)

// Goodbye is the maximum time by which a call may exceed its timeout while it
// waits for the logout.
const Goodbye = 2 * logoutWait

// ErrCertificate is returned when the BMC's certificate fails verification. Neither
// a password nor a command is sent over such a connection.
var ErrCertificate = fmt.Errorf("%w: its certificate is not accepted", fencing.ErrUnsupported)

// Config describes one device.
type Config struct {
	// Net opens the sockets.
	Net netx.Stack
	// Address is a literal IPv4 or IPv6 address, with or without a port; an
	// IPv6 address with a port is in brackets. The port defaults to 443.
	Address string
	// Username is 1 to 64 bytes. The account needs the role Operator.
	Username string
	// Password returns the password. Every call invokes it, so that a changed password
	// file takes effect. The password never appears in a log or an error.
	Password func() (string, error)
	// System is the path of the computer system, such as /redfish/v1/Systems/1.
	// Without it the BMC must have exactly one.
	System string
	// Roots returns the CAs that may sign the BMC's certificate. It is invoked for
	// each connection, and is nil if only Pin is used.
	Roots func() (*x509.CertPool, error)
	// Name is the server name to verify when Roots is set; by default the address.
	Name string
	// Pin is the SHA-256 of the certificate's public key (its SubjectPublicKeyInfo),
	// as 64 hexadecimal digits. Without Roots, the certificate may be self-signed,
	// expired or for another name. With Roots, both checks must pass. A pin also
	// allows RSA key exchange. A certificate with a negative serial number needs
	// GODEBUG x509negativeserial=1, which Haven's go.mod sets.
	Pin string
	// Login is by default LoginSession.
	Login Login
	// Timeout bounds one call, excluding the logout; by default 15 s, at most 60 s.
	// A call makes four or five requests, and slow BMCs need 3 s for each.
	Timeout time.Duration
	// Plain uses HTTP without TLS. It is for tests, and requires a loopback address.
	Plain bool
	// KeepSession keeps the session of a BMC whose login or logout takes a second
	// or more for 3 s after each call, so that the next call reuses it. The caller
	// must call Close.
	KeepSession bool
}

// Driver is a fencing.Driver for one device. It is safe for concurrent use, but
// BMCs handle concurrent calls badly; see fencing.Gate.
type Driver struct {
	cfg  Config
	addr netip.AddrPort
	pin  []byte

	slot  *slot.Slot[session]
	parts partReader

	mu         sync.Mutex
	systemPath string // path of the only system, once it is known
	sessions   string // path of the session collection
	slowLogout bool   // the last logout was slow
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
		return nil, fmt.Errorf("redfish: %w", err)
	}
	if cfg.Login == "" {
		cfg.Login = LoginSession
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = defaultTimeout
	}
	d := &Driver{cfg: cfg, addr: addr, sessions: sessionsPath}
	d.slot = slot.New(d.logout)
	switch {
	case cfg.Net == nil || cfg.Password == nil:
		return nil, errors.New("redfish: a network and a password are needed")
	case cfg.Username == "" || len(cfg.Username) > usernameMax:
		return nil, fmt.Errorf("redfish: user name of %d bytes: want 1 to %d", len(cfg.Username), usernameMax)
	case cfg.Login != LoginSession && cfg.Login != LoginBasic:
		return nil, fmt.Errorf("redfish: login %q: want %s or %s", cfg.Login, LoginSession, LoginBasic)
	case cfg.Login == LoginBasic && strings.Contains(cfg.Username, ":"):
		return nil, errors.New("redfish: a user name with a colon cannot log in by basic authentication")
	case cfg.Timeout < 0 || cfg.Timeout > timeoutMax:
		return nil, fmt.Errorf("redfish: timeout %s: want at most %s", cfg.Timeout, timeoutMax)
	case cfg.Plain && !addr.Addr().IsLoopback():
		return nil, errors.New("redfish: HTTP without TLS is for loopback addresses only")
	case !cfg.Plain && cfg.Roots == nil && cfg.Pin == "":
		return nil, errors.New("redfish: a CA or a certificate pin is required to verify the BMC")
	}
	if cfg.System != "" {
		if cfg.System, err = localPath(cfg.System); err != nil {
			return nil, fmt.Errorf("redfish: system: %w", err)
		}
		d.cfg.System = cfg.System
	}
	if cfg.Pin != "" {
		if d.pin, err = hex.DecodeString(cfg.Pin); err != nil || len(d.pin) != 32 {
			return nil, errors.New("redfish: pin: want the 64 hexadecimal digits of a SHA-256")
		}
	}
	return d, nil
}

// Address returns the device's address and port in canonical form.
func (d *Driver) Address() string {
	return netip.AddrPortFrom(d.addr.Addr().Unmap(), d.addr.Port()).String()
}

// Target identifies the controlled system for fencing.CrossCheck. It includes the
// system's path, because one chassis controller may serve several hosts.
func (d *Driver) Target() string {
	if d.cfg.System == "" {
		return d.Address()
	}
	return d.Address() + d.cfg.System
}

// String names the BMC, without its credentials.
func (d *Driver) String() string { return "redfish " + d.Target() }

// Power reads the power state. It returns ErrNoState for any state other than On
// and Off, such as PoweringOff.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	r := fencing.Reading{State: haven.PowerUnknown, Start: time.Now()}
	err := d.withSession(ctx, "read power", func(ctx context.Context, s *session) error {
		sys, err := d.system(ctx, s)
		if err != nil {
			return err
		}
		state, err := sys.power()
		if err != nil {
			return err
		}
		r.State, r.GUID, r.Restore = state, parseUUID(sys.UUID), sys.restorePolicy()
		r.Finish = time.Now()
		return nil
	})
	if err != nil {
		return fencing.Reading{State: haven.PowerUnknown, Start: r.Start, Finish: time.Now()}, err
	}
	return r, nil
}

// Set sends one command. ActionOff is ForceOff, never a graceful shutdown. After
// ActionBlink the light blinks until it is turned off, with Light or at the BMC.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	switch action {
	case haven.ActionOff:
		return d.withSession(ctx, "off", func(ctx context.Context, s *session) error {
			return d.reset(ctx, s, haven.PowerOff, permit, "ForceOff")
		})
	case haven.ActionOn:
		return d.withSession(ctx, "on", func(ctx context.Context, s *session) error {
			return d.reset(ctx, s, haven.PowerOn, permit, "On", "ForceOn")
		})
	case haven.ActionBlink:
		return d.withSession(ctx, "blink", func(ctx context.Context, s *session) error { return d.setLight(ctx, s, light.blinkPatches, permit) })
	case haven.ActionNone, haven.ActionReboot, haven.ActionStatus, haven.ActionTest:
		return fmt.Errorf("%w: action %q is not one command", fencing.ErrUnsupported, action)
	}
	return fmt.Errorf("%w: action %q", fencing.ErrUnsupported, action)
}

// Light turns the identify light off if length is zero. Otherwise it sends nothing and
// returns ErrUnsupported: Redfish has no timed blink, and emulating one would leave
// the light on if this process died.
func (d *Driver) Light(ctx context.Context, length time.Duration, permit fencing.Permit) error {
	if length != 0 {
		return fmt.Errorf("%s: %w: cannot blink for %s: Redfish takes no duration; leave it out, and turn the light off afterwards", d, fencing.ErrUnsupported, length)
	}
	return d.withSession(ctx, "turn the identify light off", func(ctx context.Context, s *session) error { return d.setLight(ctx, s, light.offPatches, permit) })
}

// Identity returns the system's UUID.
func (d *Driver) Identity(ctx context.Context) (fencing.GUID, error) {
	var id fencing.GUID
	err := d.withSession(ctx, "read identity", func(ctx context.Context, s *session) error {
		sys, err := d.system(ctx, s)
		if err == nil {
			id = parseUUID(sys.UUID)
		}
		return err
	})
	return id, err
}

// reset sends the first of the given reset types that the system supports.
func (d *Driver) reset(ctx context.Context, s *session, goal haven.PowerState, permit fencing.Permit, types ...string) error {
	sys, err := d.system(ctx, s)
	if err != nil {
		return err
	}
	if err := fencing.CheckDevice(ctx, parseUUID(sys.UUID)); err != nil {
		return err
	}
	target, err := localPath(sys.Actions.reset().Target)
	if err != nil {
		return fmt.Errorf("%w: the system has no reset action", fencing.ErrUnsupported)
	}
	allowed, err := d.allowedResetTypes(ctx, s, sys)
	if err != nil {
		return err
	}
	i := 0
	if len(allowed) > 0 {
		i = slices.IndexFunc(types, func(t string) bool { return slices.Contains(allowed, t) })
	}
	if i < 0 {
		// Some BMCs offer only what makes sense in the present state.
		if state, err := sys.power(); err == nil && state == goal {
			return fmt.Errorf("%w: the system is already %s and does not offer %s in that state", fencing.ErrRejected, state, types[0])
		}
		return fmt.Errorf("%w: it does not offer %s", fencing.ErrUnsupported, strings.Join(types, " or "))
	}
	res, err := s.request(ctx, request{method: "POST", path: target, body: map[string]string{"ResetType": types[i]}, permit: permit, command: true, reset: true})
	if err != nil {
		return err
	}
	return res.taskError()
}

// allowedResetTypes returns the reset types that the system supports, or nil if the BMC does
// not list them.
func (d *Driver) allowedResetTypes(ctx context.Context, s *session, sys *system) ([]string, error) {
	a := sys.Actions.reset()
	if len(a.Allowable) > 0 || a.ActionInfo == "" {
		return a.Allowable, nil
	}
	var info actionInfo
	if shown, err := s.getOptional(ctx, a.ActionInfo, &info); err != nil {
		return nil, fmt.Errorf("read the action's values: %w", err)
	} else if !shown {
		return nil, nil
	}
	return info.resetTypes(), nil
}

// setLight changes the identify light of the system or, if it has none, of its chassis.
// It tries the request bodies from patches in order until the BMC supports one.
func (d *Driver) setLight(ctx context.Context, s *session, patches func(light) []any, permit fencing.Permit) error {
	sys, err := d.system(ctx, s)
	if err != nil {
		return err
	}
	path, light := sys.path, sys.light
	if !light.any() && len(sys.Links.Chassis) > 0 {
		if path, err = localPath(sys.Links.Chassis[0].ID); err != nil {
			return fmt.Errorf("%w: chassis: %w", fencing.ErrUnsupported, err)
		}
		res, err := s.request(ctx, request{method: "GET", path: path})
		if err != nil {
			return fmt.Errorf("read the chassis: %w", err)
		}
		if err := res.decode(&light); err != nil {
			return fmt.Errorf("read the chassis: %w", err)
		}
		light.header = res.etag
	}
	changes := patches(light)
	if len(changes) == 0 {
		return fmt.Errorf("%w: it has no indicator light", fencing.ErrUnsupported)
	}
	for _, body := range changes {
		err = d.patch(ctx, s, path, light.etag(), body, permit)
		if !errors.Is(err, fencing.ErrUnsupported) {
			return err
		}
	}
	return err
}

// patch modifies a resource. It sends If-Match only after the BMC has demanded it,
// because some BMCs reject the header.
func (d *Driver) patch(ctx context.Context, s *session, path, etag string, body any, permit fencing.Permit) error {
	q := request{method: "PATCH", path: path, body: body, permit: permit, command: true}
	_, err := s.request(ctx, q)
	if !errors.Is(err, errPrecondition) {
		return err
	}
	if q.ifMatch = etag; etag == "" {
		q.ifMatch = "*"
	}
	_, err = s.request(ctx, q)
	return err
}

// knownSystem returns the path of the computer system, or "" if that has to be discovered.
func (d *Driver) knownSystem() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.cfg.System, d.systemPath)
}

// system reads the computer system.
func (d *Driver) system(ctx context.Context, s *session) (*system, error) {
	path := d.knownSystem()
	known := path != ""
	if !known {
		var err error
		if path, err = s.onlySystem(ctx); err != nil {
			return nil, err
		}
	}
	res, err := s.request(ctx, request{method: "GET", path: path})
	if err != nil {
		d.forgetSystem()
		return nil, fmt.Errorf("read the system: %w", err)
	}
	sys := &system{path: path}
	if err := res.decode(sys); err != nil {
		return nil, fmt.Errorf("read the system: %w", err)
	}
	if err := sys.check(); err != nil {
		return nil, err
	}
	sys.light.header = res.etag
	if !known {
		d.mu.Lock()
		d.systemPath = path
		d.mu.Unlock()
	}
	return sys, nil
}

// forgetSystem makes the next call discover the system's path again, in case the BMC
// or its firmware has been replaced.
func (d *Driver) forgetSystem() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.systemPath = ""
}
