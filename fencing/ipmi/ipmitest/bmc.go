// Package ipmitest provides an in-process BMC that serves IPMI 2.0 over UDP, for
// tests, benchmarks and the demo. go-ipmi's server implements the protocol; this
// package adds the chassis and fault injection.
package ipmitest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/hal"
	"github.com/bougou/go-ipmi/pkg/hal/mock"
	"github.com/bougou/go-ipmi/pkg/handlers"
	"github.com/bougou/go-ipmi/pkg/rmcpplus"
	"github.com/bougou/go-ipmi/pkg/server"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/haven-ha/haven"
)

// Privilege is an IPMI privilege level.
type Privilege uint8

// The privileges.
const (
	User     Privilege = 2 // read
	Operator Privilege = 3 // read and control
	Admin    Privilege = 4
)

// Account is one user of a BMC.
type Account struct {
	Name, Password string
	Privilege      Privilege
}

// Config describes a BMC.
type Config struct {
	Accounts []Account
	// GUID is the system GUID in wire byte order.
	GUID [16]byte
	// Suites lists the supported cipher suites; by default 3 and 17.
	Suites []int
	// KG is the BMC key for two-key logins, or nil.
	KG []byte
	// Off starts the BMC with the chassis powered off.
	Off bool
	// OnPower is called when an accepted command changes the chassis, before
	// the command is answered. An error keeps the state and fails the command.
	OnPower func(on bool) error
	// OnIdentify is called for each Chassis Identify command.
	OnIdentify func()
	// Sensors are those to start with.
	Sensors []Sensor
	// RecordChunk, if set, is the longest part of a sensor record that one answer holds.
	RecordChunk int
}

// Faults selects the faults to inject. The zero value is a healthy BMC.
type Faults struct {
	// Dead answers nothing.
	Dead bool
	// Delay delays each response.
	Delay time.Duration
	// Lose is the number of upcoming responses to drop.
	Lose int
	// LoseCommandReply carries out power commands and never answers them.
	LoseCommandReply bool
	// Stuck, if set, is reported instead of the real power state.
	Stuck haven.PowerState
	// Lag is how long the old power state is still reported after a change.
	Lag time.Duration
	// Ignore is the number of upcoming power commands to accept without effect.
	Ignore int
	// RejectOff rejects a power-off with code D5h if the chassis is already off.
	RejectOff bool
	// RefuseSessions rejects new sessions for lack of resources.
	RefuseSessions bool
	// StatusBusy fails the status with "node busy".
	StatusBusy bool
	// Rewrite, if set, replaces each outgoing datagram with any number of others,
	// to simulate a man in the middle. It is called concurrently.
	Rewrite func(datagram []byte) [][]byte
}

// BMC is a running simulated BMC.
type BMC struct {
	cfg  Config
	sock net.PacketConn
	wg   sync.WaitGroup
	// Repository serves the sensors.
	Repository *Repository

	mu       sync.Mutex
	faults   Faults
	on       bool
	was      bool // the state before the last change
	changed  time.Time
	commands []string
	logins   int
	sensors  []Sensor
	requests []string
	guid     [16]byte
	conn     *conn
	srv      *server.Server
	closed   bool
	done     chan struct{}
}

// inboundMax bounds the datagrams that wait for the BMC.
const inboundMax = 64

// requestsMax bounds the requests that the BMC remembers.
const requestsMax = 4096

// Start runs a BMC on the UDP address, such as "127.0.0.1:0".
func Start(addr string, cfg Config) (*BMC, error) {
	sock, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for IPMI: %w", err)
	}
	return Serve(sock, cfg)
}

// Serve runs a BMC on sock. Close closes the socket.
func Serve(sock net.PacketConn, cfg Config) (*BMC, error) {
	if len(cfg.Suites) == 0 {
		cfg.Suites = []int{3, 17}
	}
	b := &BMC{cfg: cfg, sock: sock, on: !cfg.Off, was: !cfg.Off, guid: cfg.GUID, done: make(chan struct{})}
	b.sensors, b.Repository = cfg.Sensors, &Repository{Sensors: b.currentSensors, Chunk: cfg.RecordChunk}
	if err := b.boot(); err != nil {
		_ = sock.Close()
		return nil, err
	}
	b.wg.Go(b.receive)
	return b, nil
}

// boot starts the IPMI server with the current GUID and accounts, and no sessions.
func (b *BMC) boot() error {
	b.mu.Lock()
	guid, accounts := b.guid, b.cfg.Accounts
	b.mu.Unlock()
	controller, err := b.newController(guid, accounts)
	if err != nil {
		return err
	}
	c := &conn{b: b, in: make(chan datagram, inboundMax), closed: make(chan struct{})}
	suites := make([]types.CipherSuiteID, 0, len(b.cfg.Suites))
	for _, s := range b.cfg.Suites {
		suites = append(suites, types.CipherSuiteID(s))
	}
	commands := handlers.NewRegistry()
	commands.Use(b.recordRequests)
	handlers.RegisterAllHandlers(commands)
	b.Repository.Register(commands)
	srv := server.NewServer(controller, c, server.WithCipherSuites(suites), server.WithHandlerRegistry(commands))
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return net.ErrClosed
	}
	b.conn, b.srv = c, srv
	b.wg.Go(func() { _ = srv.Serve(context.Background()) })
	return nil
}

func (b *BMC) newController(guid [16]byte, accounts []Account) (*bmc.BMC, error) {
	sim := mock.New()
	h := &hardware{HAL: sim, chassis: &chassis{ChassisHAL: sim.Chassis(), b: b}}
	info := bmc.DeviceInfo{DeviceID: 0x20, FirmwareMajor: 1, IPMIVersion: 0x20}
	m := bmc.New(info, guid, h, bmc.WithKG(b.cfg.KG))
	for i, a := range accounts {
		u, err := m.Users.Add(uint8(i+2), a.Name)
		if err != nil {
			return nil, fmt.Errorf("add account %q: %w", a.Name, err)
		}
		u.SetPassword([]byte(a.Password))
		u.Enabled = true
		u.ChannelAccess[1] = bmc.UserChannelAccess{MaxPrivilege: bmc.PrivilegeLevel(a.Privilege), Enabled: true}
	}
	return m, nil
}

func (b *BMC) recordRequests(next handlers.Handler) handlers.Handler {
	return handlers.HandlerFunc(func(ctx context.Context, h *handlers.HandlerContext, data []byte) ([]byte, types.CompletionCode, error) {
		b.mu.Lock()
		b.requests = append(b.requests[max(0, len(b.requests)-requestsMax+1):], h.Command.Name)
		b.mu.Unlock()
		return next.Handle(ctx, h, data)
	})
}

// TakeRequests returns the names of the latest commands in sessions since the last call.
func (b *BMC) TakeRequests() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := b.requests
	b.requests = nil
	return taken
}

// SetSensors replaces the sensors.
func (b *BMC) SetSensors(sensors ...Sensor) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sensors = slices.Clone(sensors)
}

func (b *BMC) currentSensors() []Sensor {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sensors
}

// Addr returns the listening address.
func (b *BMC) Addr() string { return b.sock.LocalAddr().String() }

// Restart simulates a firmware restart, which drops all sessions. The power state
// does not change.
func (b *BMC) Restart() error {
	b.mu.Lock()
	srv := b.srv
	b.mu.Unlock()
	_ = srv.Close()
	return b.boot()
}

// SetGUID changes the GUID and restarts the BMC.
func (b *BMC) SetGUID(guid [16]byte) error {
	b.mu.Lock()
	b.guid = guid
	b.mu.Unlock()
	return b.Restart()
}

// SetPassword changes an account's password and restarts the BMC.
func (b *BMC) SetPassword(account, password string) error {
	b.mu.Lock()
	accounts := slices.Clone(b.cfg.Accounts)
	for i := range accounts {
		if accounts[i].Name == account {
			accounts[i].Password = password
		}
	}
	b.cfg.Accounts = accounts
	b.mu.Unlock()
	return b.Restart()
}

// SetFaults changes the injected faults.
func (b *BMC) SetFaults(change func(*Faults)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.faults)
}

// SetPower changes the chassis from outside, as a power button or a failing
// supply does. OnPower is not called.
func (b *BMC) SetPower(on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.set(on)
}

// On returns the real power state, regardless of faults.
func (b *BMC) On() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.on
}

// Commands returns the chassis commands received, in order, including ignored ones.
func (b *BMC) Commands() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]string(nil), b.commands...)
}

// Logins returns the number of Open Session requests received.
func (b *BMC) Logins() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.logins
}

// Close stops the BMC and waits for its goroutines. It is idempotent.
func (b *BMC) Close() error {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return nil
	}
	b.closed = true
	srv := b.srv
	close(b.done)
	b.mu.Unlock()
	_ = b.sock.Close()
	_ = srv.Close()
	b.wg.Wait()
	return nil
}

func (b *BMC) set(on bool) {
	if b.on != on {
		b.was, b.on, b.changed = b.on, on, time.Now()
	}
}

// receive passes incoming datagrams to the IPMI server.
func (b *BMC) receive() {
	buf := make([]byte, 4096)
	for {
		n, from, err := b.sock.ReadFrom(buf)
		select {
		case <-b.done:
			return
		default:
		}
		if err != nil {
			continue // A client's port was closed, which must not stop the BMC.
		}
		data := append([]byte(nil), buf[:n]...)
		b.mu.Lock()
		c, dead, refuse := b.conn, b.faults.Dead, b.faults.RefuseSessions
		opening := payloadType(data) == types.PayloadTypeRmcpOpenSessionRequest
		if opening {
			b.logins++
		}
		b.mu.Unlock()
		switch {
		case dead:
		case opening && refuse:
			b.refuse(data, from)
		default:
			select {
			case c.in <- datagram{data, from}:
			default: // The queue is full: drop the datagram.
			}
		}
	}
}

func payloadType(p []byte) types.PayloadType {
	if len(p) < 16 || p[4] != 0x06 {
		return types.PayloadTypeIPMI
	}
	return types.PayloadType(p[5] & 0x3f)
}

func (b *BMC) refuse(data []byte, from net.Addr) {
	var req rmcpplus.OpenSessionRequest
	if req.Unpack(data[16:]) != nil {
		return
	}
	res := rmcpplus.OpenSessionResponse{
		MessageTag:             req.MessageTag,
		RmcpStatusCode:         types.RmcpStatusCodeNoResToCreateSess,
		RemoteConsoleSessionID: req.RemoteConsoleSessionID,
	}
	payload := res.Pack()
	head := []byte{6, 0, 0xff, 7, 6, uint8(types.PayloadTypeRmcpOpenSessionResponse), 0, 0, 0, 0, 0, 0, 0, 0, uint8(len(payload)), 0}
	b.send(append(head, payload...), from)
}

// send applies the injected faults to a response and sends the result.
func (b *BMC) send(data []byte, to net.Addr) {
	b.mu.Lock()
	f := b.faults
	lose := f.Lose > 0
	if lose {
		b.faults.Lose--
	}
	if f.Dead || lose || b.closed {
		b.mu.Unlock()
		return
	}
	b.wg.Add(1) // under the mutex: Close waits for it
	b.mu.Unlock()
	out := [][]byte{append([]byte(nil), data...)}
	if f.Rewrite != nil {
		out = f.Rewrite(out[0])
	}
	if f.Delay == 0 {
		defer b.wg.Done()
		b.write(out, to)
		return
	}
	go func() {
		defer b.wg.Done()
		t := time.NewTimer(f.Delay)
		defer t.Stop()
		select {
		case <-t.C:
			b.write(out, to)
		case <-b.done:
		}
	}()
}

func (b *BMC) write(out [][]byte, to net.Addr) {
	for _, p := range out {
		_, _ = b.sock.WriteTo(p, to)
	}
}

type datagram struct {
	data []byte
	from net.Addr
}

// conn connects the IPMI server to the socket. A restart closes the conn and
// leaves the socket open.
type conn struct {
	b      *BMC
	in     chan datagram
	once   sync.Once
	closed chan struct{}
}

func (c *conn) ReadFrom(buf []byte) (int, net.Addr, error) {
	select {
	case d := <-c.in:
		return copy(buf, d.data), d.from, nil
	case <-c.closed:
		return 0, nil, net.ErrClosed
	}
}

func (c *conn) WriteTo(data []byte, to net.Addr) (int, error) {
	select {
	case <-c.closed:
	default:
		c.b.send(data, to)
	}
	return len(data), nil
}

func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

type hardware struct {
	*mock.HAL
	chassis hal.ChassisHAL
}

func (b *hardware) Chassis() hal.ChassisHAL { return b.chassis }

type chassis struct {
	hal.ChassisHAL
	b *BMC
}

func (c *chassis) PowerState(context.Context) (bool, error) {
	b := c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.faults.StatusBusy:
		return false, types.CodeNodeBusy
	case b.faults.Stuck == haven.PowerOn:
		return true, nil
	case b.faults.Stuck == haven.PowerOff:
		return false, nil
	case time.Since(b.changed) < b.faults.Lag:
		return b.was, nil
	}
	return b.on, nil
}

func (c *chassis) SetPower(_ context.Context, on bool) error {
	name := "off"
	if on {
		name = "on"
	}
	return c.do(name, on)
}

// do records a power command under the given name and executes it.
func (c *chassis) do(name string, on bool) error {
	b := c.b
	b.mu.Lock()
	b.commands = append(b.commands, name)
	reject := !on && !b.on && b.faults.RejectOff
	ignore := b.faults.Ignore > 0
	if ignore {
		b.faults.Ignore--
	}
	if b.faults.LoseCommandReply {
		b.faults.Lose++ // the next answer is the one to this command
	}
	hook := b.cfg.OnPower
	change := b.on != on
	b.mu.Unlock()
	switch {
	case reject:
		return types.CodeNotSupported
	case ignore:
		return nil
	case hook != nil && change:
		// The mutex is not held, because the hook may be slow or call the BMC's methods.
		if err := hook(on); err != nil {
			return err
		}
	}
	b.SetPower(on)
	return nil
}

func (c *chassis) PowerCycle(context.Context) error { return c.do("cycle", true) }

func (c *chassis) ColdReset(context.Context) error { return c.do("reset", true) }

// WarmReset is what the server calls for a soft shutdown.
func (c *chassis) WarmReset(context.Context) error { return c.do("soft", false) }

func (c *chassis) Identify(_ context.Context, seconds uint8) error {
	b := c.b
	name := "blink"
	switch seconds {
	case 15: // the driver's default duration
	case 0:
		name = "dark"
	default:
		name = fmt.Sprintf("blink %d s", seconds)
	}
	b.mu.Lock()
	b.commands = append(b.commands, name)
	b.mu.Unlock()
	if b.cfg.OnIdentify != nil {
		b.cfg.OnIdentify()
	}
	return nil
}
