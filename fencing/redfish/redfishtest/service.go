// Package redfishtest provides an in-process Redfish BMC for tests, benchmarks and
// the demo. It is written from the DMTF's schema and specification (DSP0266), not
// from the driver's behaviour, and records every request that violates them.
package redfishtest

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Role is the Redfish role of an account.
type Role string

// The roles.
const (
	ReadOnly      Role = "ReadOnly"      // read
	Operator      Role = "Operator"      // read and control
	Administrator Role = "Administrator" // all
	Custom        Role = "Custom"        // read; a role defined by the site
)

// Account is one user of a BMC.
type Account struct {
	Name, Password string
	Role           Role
}

// Light says where the indicator light is, and of what kind.
type Light string

// The kinds of lights.
const (
	LightLocation Light = "location" // LocationIndicatorActive of the system; the default
	LightLED      Light = "led"      // IndicatorLED of the system
	LightLit      Light = "lit"      // an IndicatorLED that cannot blink
	LightChassis  Light = "chassis"  // LocationIndicatorActive of the chassis
	LightNone     Light = "none"
)

// Config describes a BMC.
type Config struct {
	Accounts []Account
	// UUID is the system's, in the usual form; empty for none.
	UUID string
	// Off starts the BMC with the system powered off.
	Off bool
	// Certificate is by default a fresh one for the loopback addresses.
	Certificate *tls.Certificate
	// Plain speaks HTTP without TLS.
	Plain bool
	// Others lists the IDs of additional systems, which are always on. The main
	// system has ID "1".
	Others []string
	// SessionsMax is how many sessions there can be, by default 4.
	SessionsMax int
	// HideAccounts leaves out the account service.
	HideAccounts bool
	// OEMRole gives the role Custom an OEM privilege.
	OEMRole bool
	// NoSessions leaves out the session service: there is basic authentication only.
	NoSessions bool
	// ResetTypes lists the accepted reset types: by default On, ForceOff and those that
	// a fence driver must not send. HideResetTypes omits the list from the system.
	ResetTypes     []string
	HideResetTypes bool
	// ActionInfo publishes the reset types in a separate ActionInfo resource.
	ActionInfo bool
	Light      Light
	// Base is a prefix for session URLs, such as https://bmc.example. By default
	// they have no host.
	Base string
	// WantMatch rejects a PATCH without the current ETag in If-Match.
	WantMatch bool
	// Slash redirects to paths that end in a slash, as some firmware does.
	Slash bool
	// IdleTimeout closes idle connections without notice. Zero disables it.
	IdleTimeout time.Duration
	// OnPower is called when an accepted command changes the power, before the
	// command is answered. An error keeps the state and fails the command.
	OnPower func(on bool) error
	// OnIdentify is called when the light is turned on.
	OnIdentify func()
	// Power, if set, is asked for the power state before each request.
	Power func() (on bool, err error)
	// Sensors, if set, returns the present state of the parts.
	Sensors func() Sensors
	// Subsystems shows them in PowerSubsystem, ThermalSubsystem and Sensors, and not in Power and Thermal.
	Subsystems bool
	// Resource, if set, is asked first for the answer to an authenticated GET. It returns status 0 to leave the
	// request to the service. Its links may select a page with $skip.
	Resource func(uri string) (status int, body []byte)
}

// Faults selects the faults to inject. The zero value is a healthy BMC.
type Faults struct {
	// Dead accepts connections but never responds.
	Dead bool
	// Reset resets each new connection, as a restarting BMC does.
	Reset bool
	// Starting answers everything with 503.
	Starting bool
	// Busy is the number of upcoming requests to fail with BusyStatus, by default 503.
	Busy       int
	BusyStatus int
	// RetryAfter, if set, is the Retry-After header for Starting and Busy.
	RetryAfter string
	// Delay delays each response.
	Delay time.Duration
	// State, if set, is reported instead of the real power state. "null" sends JSON null.
	State string
	// Lag is how long the old power state is still reported after a change. Transition
	// is how long PoweringOff or PoweringOn is reported after that.
	Lag, Transition time.Duration
	// Ignore is the number of upcoming power commands to accept without effect.
	Ignore int
	// RejectOff is the status, 400 or 409, for a power-off when the system is already off.
	RejectOff int
	// RejectAs is the message ID for RejectOff; by default Base.1.8.ActionNotSupported.
	RejectAs string
	// SessionsFull, if set, is the status with which logins fail for lack of a free
	// session: 503, or 400 or 403 as in some firmware.
	SessionsFull int
	// Forget drops each session right after its login.
	Forget bool
	// Async answers commands with 202 and a task in state TaskState.
	Async     bool
	TaskState string
	// LoseReply carries out power commands and cuts the connection.
	LoseReply bool
	// Huge sends a system of 2 MiB, Truncated one whose JSON ends in the middle,
	// Broken one that ends before its announced length.
	Huge, Truncated, Broken bool
	// Redirect, if set, is the URL to which a GET of the system is redirected.
	Redirect string
	// Rewrite, if set, replaces the body of each answer about the system.
	Rewrite func(body []byte) []byte
}

// Service is a running BMC.
type Service struct {
	cfg    Config
	lis    net.Listener
	server *http.Server
	wg     sync.WaitGroup
	done   chan struct{}
	once   sync.Once

	mu         sync.Mutex
	faults     Faults
	uuid       string
	on, was    bool
	changed    time.Time
	etag       int
	lit        string
	sessions   map[string]session // by id
	logins     int
	commands   []string
	requests   []string
	violations []string
}

type session struct{ token, user string }

// Start runs a BMC on the TCP address, such as "127.0.0.1:0".
func Start(addr string, cfg Config) (*Service, error) {
	lis, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for Redfish: %w", err)
	}
	s, err := Serve(lis, cfg)
	if err != nil {
		_ = lis.Close()
	}
	return s, err
}

// Serve runs a BMC on lis. Close closes the listener.
func Serve(lis net.Listener, cfg Config) (*Service, error) {
	if cfg.SessionsMax == 0 {
		cfg.SessionsMax = 4
	}
	if cfg.ResetTypes == nil {
		cfg.ResetTypes = []string{"On", "ForceOff", "GracefulShutdown", "GracefulRestart", "ForceRestart", "Nmi", "PushPowerButton", "PowerCycle"}
	}
	if cfg.Light == "" {
		cfg.Light = LightLocation
	}
	if cfg.Certificate == nil && !cfg.Plain {
		c, err := NewCertificate(time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour), "127.0.0.1", "::1")
		if err != nil {
			return nil, err
		}
		cfg.Certificate = &c
	}
	s := &Service{cfg: cfg, lis: lis, done: make(chan struct{}), uuid: cfg.UUID, on: !cfg.Off, was: !cfg.Off, lit: "Off", sessions: map[string]session{}}
	quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // Some tests expect failed handshakes.
	s.server = &http.Server{Handler: http.HandlerFunc(s.serve), ErrorLog: quiet, IdleTimeout: cfg.IdleTimeout, ReadHeaderTimeout: time.Minute}
	var outer net.Listener = &resettingListener{Listener: lis, s: s}
	if !cfg.Plain {
		outer = tls.NewListener(outer, &tls.Config{Certificates: []tls.Certificate{*cfg.Certificate}, MinVersion: tls.VersionTLS12})
	}
	s.wg.Go(func() { _ = s.server.Serve(outer) })
	return s, nil
}

// resettingListener resets new connections while Faults.Reset is set.
type resettingListener struct {
	net.Listener
	s *Service
}

func (c *resettingListener) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil || !c.s.currentFaults().Reset {
			return conn, err
		}
		if t, ok := conn.(*net.TCPConn); ok {
			_ = t.SetLinger(0)
		}
		_ = conn.Close()
	}
}

// Addr returns the listening address.
func (s *Service) Addr() string { return s.lis.Addr().String() }

// Certificate returns the server certificate, or nil without TLS.
func (s *Service) Certificate() *tls.Certificate { return s.cfg.Certificate }

// Restart simulates a firmware restart, which drops all sessions. The power state
// does not change.
func (s *Service) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions = map[string]session{}
}

// SetFaults changes the injected faults.
func (s *Service) SetFaults(change func(*Faults)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.faults)
}

func (s *Service) currentFaults() Faults {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults
}

// SetUUID changes the system's UUID.
func (s *Service) SetUUID(uuid string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uuid = uuid
}

// On returns the real power state, regardless of faults.
func (s *Service) On() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.on
}

// SetPower changes the power state without a command, as the power button does.
func (s *Service) SetPower(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.power(on)
}

// power sets the power state. The caller holds s.mu.
func (s *Service) power(on bool) {
	if s.on != on {
		s.was, s.on, s.changed = s.on, on, time.Now()
		s.etag++
	}
}

// Commands lists the reset types and light changes that were asked for.
func (s *Service) Commands() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.commands)
}

// Requests lists method and path of all requests.
func (s *Service) Requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// Violations lists the requests that violated the standard.
func (s *Service) Violations() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.violations)
}

// Sessions returns the number of open sessions and the total number of logins.
func (s *Service) Sessions() (open, ever int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions), s.logins
}

// Close stops the service and closes its connections.
func (s *Service) Close() error {
	s.once.Do(func() { close(s.done) })
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := s.server.Close()
	_ = s.server.Shutdown(ctx)
	s.wg.Wait()
	return err
}

func newToken() string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	return hex.EncodeToString(b[:])
}
