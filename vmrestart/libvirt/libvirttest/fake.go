package libvirttest

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
)

// Procedures of the remote protocol that the fake knows (remote_protocol.x).
const (
	ProcOpen               = 1
	ProcVersion            = 4
	ProcXML                = 14
	ProcReboot             = 27
	ProcResume             = 28
	ProcLookup             = 24
	ProcSetAutostart       = 29
	ProcAuthList           = 66
	ProcIsActive           = 150
	ProcLibVersion         = 157
	ProcAbort              = 164
	ProcSaved              = 183
	ProcCreate             = 196
	ProcState              = 212
	ProcUndefine           = 231
	ProcDestroy            = 234
	ProcShutdown           = 258
	ProcList               = 273
	ProcSnapshots          = 274
	ProcSnapshotXML        = 186
	ProcIsCurrent          = 271
	ProcCheckpoints        = 413
	ProcJob                = 298
	ProcMigrate            = 305
	ProcRegister           = 316
	ProcStats              = 344
	ProcDefine             = 350
	ProcCapabilities       = 7
	ProcNetworks           = 283
	ProcDomainCapabilities = 342
	ProcPoolIsActive       = 154
)

// The framing of messages (virnetprotocol.x), and the one event that the fake sends.
const (
	headerLen       = 28
	remoteProgram   = 0x20008086
	typeMessage     = 2
	procLifecycleEv = 318
)

// Domain is a domain of the fake.
type Domain struct {
	Name          string
	UUID          [16]byte
	XML           string
	Active        bool
	State, Reason int32
	Persistent    bool
	Autostart     bool
	Saved         bool
	Job           int32 // operation; 0 is none
}

func (d *Domain) id() int32 {
	if d.Active {
		return 7
	}
	return -1
}

// Fake speaks libvirt's wire protocol over a socket, and can inject faults. Hooks run before a procedure is
// answered, and may block.
type Fake struct {
	t      *testing.T
	Socket string
	ln     net.Listener

	Mu          sync.Mutex // guards the fields below
	Domains     []*Domain
	Errors      map[uint32]lv.Error // answers of procedures that fail
	Hooks       map[uint32]func()
	Raw         map[uint32][]byte                   // answers that are not well-formed
	More        map[uint32]func(args []byte) []byte // procedures that single tests add
	conns       map[net.Conn]bool
	Opened      int
	inFlight    int
	MaxInFlight int
	NoStats     bool
	Calls       map[uint32]int
	Flags       map[uint32]uint32 // last flags of undefine, shutdown and migrate
	serving     sync.WaitGroup
}

// NewFake starts a Fake with some domains, until the end of the test.
func NewFake(t *testing.T, domains ...*Domain) *Fake {
	t.Helper()
	dir, err := os.MkdirTemp("", "hv") // t.TempDir is too long for a socket's name.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	f := &Fake{
		t: t, Socket: filepath.Join(dir, "s"), Domains: domains,
		Errors: map[uint32]lv.Error{}, Hooks: map[uint32]func(){}, Raw: map[uint32][]byte{},
		conns: map[net.Conn]bool{}, Calls: map[uint32]int{}, Flags: map[uint32]uint32{},
	}
	f.listen()
	t.Cleanup(f.Stop)
	return f
}

func (f *Fake) listen() {
	ln, err := net.Listen("unix", f.Socket)
	if err != nil {
		f.t.Fatal(err)
	}
	f.ln = ln
	f.serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			f.Mu.Lock()
			f.conns[c] = true
			f.Opened++
			f.Mu.Unlock()
			f.serving.Add(1)
			go f.serve(c)
		}
	})
}

// Stop ends the listener and all connections, as the daemon's death would.
func (f *Fake) Stop() {
	_ = f.ln.Close()
	f.Cut()
	f.serving.Wait()
}

// Cut closes all connections.
func (f *Fake) Cut() {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	for c := range f.conns {
		_ = c.Close()
	}
}

// Hang makes a procedure block until the returned function is called.
func (f *Fake) Hang(proc uint32) (entered <-chan struct{}, release func()) {
	gate, in := make(chan struct{}), make(chan struct{}, 100)
	f.Mu.Lock()
	f.Hooks[proc] = func() { in <- struct{}{}; <-gate }
	f.Mu.Unlock()
	release = sync.OnceFunc(func() {
		f.Mu.Lock()
		delete(f.Hooks, proc)
		f.Mu.Unlock()
		close(gate)
	})
	f.t.Cleanup(release)
	return in, release
}

// Fail makes a procedure answer with an error.
func (f *Fake) Fail(proc uint32, code lv.ErrorNumber, message string) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Errors[proc] = lv.Error{Code: uint32(code), Message: message}
}

// Count returns how often a procedure was called.
func (f *Fake) Count(proc uint32) int {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return f.Calls[proc]
}

func (f *Fake) serve(c net.Conn) {
	defer f.serving.Done()
	defer func() {
		f.Mu.Lock()
		delete(f.conns, c)
		f.Mu.Unlock()
		_ = c.Close()
	}()
	for {
		var head [headerLen]byte
		if _, err := io.ReadFull(c, head[:]); err != nil {
			return
		}
		args := make([]byte, binary.BigEndian.Uint32(head[:])-headerLen)
		if _, err := io.ReadFull(c, args); err != nil {
			return
		}
		proc := binary.BigEndian.Uint32(head[12:])
		f.Mu.Lock()
		f.Calls[proc]++
		f.inFlight++
		f.MaxInFlight = max(f.MaxInFlight, f.inFlight)
		hook := f.Hooks[proc]
		f.Mu.Unlock()
		if hook != nil {
			hook()
		}
		f.Mu.Lock()
		status, reply := f.answer(proc, args)
		raw := f.Raw[proc]
		f.inFlight--
		f.Mu.Unlock()
		if raw != nil {
			_, _ = c.Write(raw)
			continue
		}
		if _, err := c.Write(Packet(head, 1, status, reply)); err != nil {
			return
		}
	}
}

// Packet returns a message with the given header, type, status and body.
func Packet(head [headerLen]byte, kind, status uint32, body []byte) []byte {
	binary.BigEndian.PutUint32(head[:], uint32(headerLen+len(body)))
	binary.BigEndian.PutUint32(head[16:], kind)
	binary.BigEndian.PutUint32(head[24:], status)
	return append(head[:], body...)
}

// Event sends a lifecycle event to every connection.
func (f *Fake) Event(d *Domain) {
	var head [headerLen]byte
	for i, w := range []uint32{0, remoteProgram, 1, procLifecycleEv} {
		binary.BigEndian.PutUint32(head[4*i:], w)
	}
	body := PutDomain(Put32(nil, 1), d)
	body = Put32(Put32(body, 2), 0)
	f.Mu.Lock()
	defer f.Mu.Unlock()
	for c := range f.conns {
		_, _ = c.Write(Packet(head, typeMessage, 0, body))
	}
}

// Put32 appends a number in XDR.
func Put32(b []byte, v uint32) []byte { return binary.BigEndian.AppendUint32(b, v) }

// PutString appends a string in XDR.
func PutString(b []byte, s string) []byte {
	b = append(Put32(b, uint32(len(s))), s...)
	for len(b)%4 != 0 {
		b = append(b, 0)
	}
	return b
}

// PutDomain appends a reference to a domain in XDR.
func PutDomain(b []byte, d *Domain) []byte {
	b = append(PutString(b, d.Name), d.UUID[:]...)
	return Put32(b, uint32(d.id()))
}

// GetDomain reads a domain argument, and returns what follows it.
func (f *Fake) GetDomain(args []byte) (*Domain, []byte) {
	n := (binary.BigEndian.Uint32(args) + 3) &^ 3
	args = args[4+n:]
	return f.Find([16]byte(args[:16])), args[20:]
}

// Find returns the domain with a UUID, or nil.
func (f *Fake) Find(uuid [16]byte) *Domain {
	for _, d := range f.Domains {
		if d.UUID == uuid {
			return d
		}
	}
	return nil
}

// answer runs one procedure, with the lock held.
func (f *Fake) answer(proc uint32, args []byte) (status uint32, reply []byte) {
	if e, ok := f.Errors[proc]; ok {
		return f.refuse(lv.ErrorNumber(e.Code), e.Message)
	}
	if answer := f.More[proc]; answer != nil {
		return 0, answer(args)
	}
	switch proc {
	case ProcAuthList:
		return 0, Put32(Put32(nil, 1), 0)
	case ProcOpen:
		return 0, nil
	case ProcRegister:
		return 0, Put32(nil, 1)
	case ProcVersion, ProcLibVersion: // 7.2.0
		return 0, Put32(Put32(nil, 0), 7_002_000)
	case ProcList:
		return 0, f.list(binary.BigEndian.Uint32(args[4:]))
	case ProcStats:
		return f.stats()
	case ProcLookup:
		if d := f.Find([16]byte(args[:16])); d != nil {
			return 0, PutDomain(nil, d)
		}
		return f.refuse(lv.ErrNoDomain, "Domain not found")
	case ProcDefine:
		return f.define(args)
	}
	if len(args) < 24 {
		return f.refuse(lv.ErrNoSupport, fmt.Sprintf("the fake does not know procedure %d", proc))
	}
	d, rest := f.GetDomain(args)
	if d == nil {
		return f.refuse(lv.ErrNoDomain, "Domain not found")
	}
	return f.domainCall(proc, d, rest)
}

func (f *Fake) domainCall(proc uint32, d *Domain, rest []byte) (uint32, []byte) {
	yes := func(b bool) (uint32, []byte) {
		if b {
			return 0, Put32(nil, 1)
		}
		return 0, Put32(nil, 0)
	}
	switch proc {
	case ProcXML:
		return 0, PutString(nil, d.XML)
	case ProcIsActive:
		return yes(d.Active)
	case ProcSaved:
		return yes(d.Saved)
	case ProcState:
		return 0, Put32(Put32(nil, uint32(d.State)), uint32(d.Reason))
	case ProcSetAutostart:
		d.Autostart = rest[3] != 0
		return 0, nil
	case ProcUndefine:
		f.Flags[proc] = binary.BigEndian.Uint32(rest)
		f.Domains = slices.DeleteFunc(f.Domains, func(o *Domain) bool { return o == d })
		return 0, nil
	case ProcDestroy:
		d.Active, d.State, d.Reason = false, int32(lv.DomainShutoff), int32(lv.DomainShutoffDestroyed)
		return 0, nil
	case ProcShutdown, ProcReboot:
		f.Flags[proc] = binary.BigEndian.Uint32(rest)
		return 0, nil // the guest ignores it
	case ProcCreate:
		if d.Active {
			return f.refuse(lv.ErrOperationInvalid, "Requested operation is not valid: domain is already running")
		}
		d.Active, d.State, d.Reason = true, int32(lv.DomainRunning), int32(lv.DomainRunningBooted)
		return 0, PutDomain(nil, d)
	case ProcResume:
		d.State, d.Reason = int32(lv.DomainRunning), int32(lv.DomainRunningUnpaused)
		return 0, nil
	case ProcMigrate:
		f.Flags[proc] = binary.BigEndian.Uint32(rest[len(rest)-4:])
		d.Active, d.State, d.Reason = false, int32(lv.DomainShutoff), int32(lv.DomainShutoffMigrated)
		return 0, Put32(nil, 0) // no cookie
	case ProcAbort:
		return 0, nil
	case ProcJob:
		return f.jobStats(lv.DomainJobOperation(d.Job))
	}
	return f.refuse(lv.ErrNoSupport, "unknown to the fake")
}

func (f *Fake) jobStats(op lv.DomainJobOperation) (uint32, []byte) {
	if op == 0 {
		return 0, Put32(Put32(nil, uint32(lv.DomainJobNone)), 0)
	}
	if op == lv.DomainJobOperationStrMigrationIn {
		return f.refuse(lv.ErrOperationUnsupported, "Operation not supported: migration statistics are available only on the source host")
	}
	b := Put32(Put32(nil, uint32(lv.DomainJobUnbounded)), 3)
	b = Put32(Put32(PutString(b, "operation"), 1), uint32(op))
	for i, name := range []string{"time_elapsed", "data_total"} {
		b = binary.BigEndian.AppendUint64(Put32(PutString(b, name), 4), uint64(i+1)*1000)
	}
	return 0, b
}

func (f *Fake) list(flags uint32) []byte {
	want := func(d *Domain) bool {
		for _, c := range []struct {
			flag lv.ConnectListAllDomainsFlags
			has  bool
		}{
			{lv.ConnectListDomainsActive, d.Active},
			{lv.ConnectListDomainsPersistent, d.Persistent},
			{lv.ConnectListDomainsAutostart, d.Autostart},
			{lv.ConnectListDomainsManagedsave, d.Saved},
		} {
			if flags&uint32(c.flag) != 0 && !c.has {
				return false
			}
		}
		states := flags & uint32(lv.ConnectListDomainsRunning|lv.ConnectListDomainsPaused)
		return states == 0 ||
			states&uint32(lv.ConnectListDomainsRunning) != 0 && d.State == int32(lv.DomainRunning) ||
			states&uint32(lv.ConnectListDomainsPaused) != 0 && d.State == int32(lv.DomainPaused)
	}
	var body []byte
	n := uint32(0)
	for _, d := range f.Domains {
		if want(d) {
			body = PutDomain(body, d)
			n++
		}
	}
	return Put32(append(Put32(nil, n), body...), n)
}

func (f *Fake) stats() (uint32, []byte) {
	if f.NoStats {
		return f.refuse(lv.ErrNoSupport, "this function is not supported by the connection driver")
	}
	b := Put32(nil, uint32(len(f.Domains)))
	for _, d := range f.Domains {
		b = Put32(PutDomain(b, d), 2)
		b = Put32(Put32(PutString(b, "state.state"), 1), uint32(d.State))
		b = Put32(Put32(PutString(b, "state.reason"), 1), uint32(d.Reason))
	}
	return 0, b
}

func (f *Fake) define(args []byte) (uint32, []byte) {
	n := binary.BigEndian.Uint32(args)
	xml := string(args[4 : 4+n])
	var def libvirtxml.Domain
	if err := def.Unmarshal(xml); err != nil {
		return f.refuse(lv.ErrXMLError, err.Error())
	}
	id, err := haven.ParseVMID(def.UUID)
	if err != nil || def.Name == "" {
		return f.refuse(lv.ErrXMLError, "the definition lacks a name or a UUID")
	}
	d := f.Find(UUIDOf(id))
	if d == nil {
		d = &Domain{UUID: UUIDOf(id), State: int32(lv.DomainShutoff)}
		f.Domains = append(f.Domains, d)
	}
	d.Name, d.XML, d.Persistent = def.Name, xml, true
	return 0, PutDomain(nil, d)
}

func (f *Fake) refuse(code lv.ErrorNumber, message string) (uint32, []byte) {
	b := Put32(Put32(Put32(nil, uint32(code)), 10), 1)
	b = Put32(PutString(b, message), 2)
	return 1, append(b, make([]byte, 28)...)
}

// ShutOff makes a persistent domain that is not running.
func ShutOff(n int) *Domain {
	return &Domain{
		Name: fmt.Sprintf("vm%d", n), UUID: UUIDOf(VMNumber(n)), XML: NumberedXML(n),
		State: int32(lv.DomainShutoff), Reason: int32(lv.DomainShutoffDestroyed), Persistent: true,
	}
}

// Running makes a persistent domain that is running.
func Running(n int) *Domain {
	d := ShutOff(n)
	d.Active, d.State, d.Reason = true, int32(lv.DomainRunning), int32(lv.DomainRunningBooted)
	return d
}
