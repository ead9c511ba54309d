// Package logind watches systemd-logind for a shutdown of this host, and delays the shutdown briefly
// so that the cluster can be notified.
package logind

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// DefaultAddress is the address of the D-Bus system bus.
const DefaultAddress = "unix:path=/run/dbus/system_bus_socket"

// Watcher listens to logind. Its fields are set before Run.
type Watcher struct {
	Address string // of the bus; empty means DefaultAddress
	// OnShutdown is called when a shutdown begins (true) or is cancelled (false), in order and never
	// concurrently. Its context ends after Limit. The shutdown waits until it returns, but at most for
	// logind's InhibitDelayMaxSec, which defaults to 5 s.
	OnShutdown func(ctx context.Context, coming bool)
	Limit      time.Duration // the zero value means 4 s
	// Retry is how long to wait before the bus is tried again; the zero value
	// means 5 s.
	Retry time.Duration
	Log   *slog.Logger
}

const (
	service          = "org.freedesktop.login1"
	object           = dbus.ObjectPath("/org/freedesktop/login1")
	manager          = "org.freedesktop.login1.Manager"
	signal           = manager + ".PrepareForShutdown"
	nameOwnerChanged = "org.freedesktop.DBus.NameOwnerChanged"
	// callLimit bounds one D-Bus call.
	callLimit = 5 * time.Second
)

// Run listens until ctx ends. If the bus or logind is unavailable, it logs that once and keeps retrying.
func (w *Watcher) Run(ctx context.Context) {
	var failing string
	coming := false
	for ctx.Err() == nil {
		err := w.listen(ctx, &coming, func() {
			if failing != "" {
				w.Log.Info("reconnected to logind")
			}
			failing = ""
		})
		if ctx.Err() != nil {
			return
		}
		if why := cause(err); why != failing {
			w.Log.Warn("cannot connect to logind: a shutdown of this host will be noticed only when the agent is stopped", "error", err)
			failing = why
		}
		sleep.For(ctx, cmp.Or(w.Retry, 5*time.Second))
	}
}

// cause returns the kind of a failure, without its details.
func cause(err error) string {
	for _, known := range []error{errBus, errService, errEnded} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "unknown"
}

var (
	errBus     = errors.New("no bus")
	errService = errors.New("no logind on the bus")
	errEnded   = errors.New("the bus closed the connection")
)

// session is one connection to the bus.
type session struct {
	w            *Watcher
	conn         *dbus.Conn
	owner        string // logind's unique name on the bus
	lock         *os.File
	shuttingDown *bool // the last value reported
	refused      bool  // a lock was refused, and that was logged
}

// listen connects and handles signals until the connection or ctx ends. It calls up once logind has answered.
func (w *Watcher) listen(ctx context.Context, coming *bool, up func()) error {
	conn, err := dial(ctx, cmp.Or(w.Address, DefaultAddress))
	if err != nil {
		return errors.Join(errBus, err)
	}
	defer func() { _ = conn.Close() }()
	s := &session{w: w, conn: conn, shuttingDown: coming}
	defer s.releaseInhibitor()
	signals := make(chan *dbus.Signal, 64)
	conn.Signal(signals)
	for _, match := range [][]dbus.MatchOption{
		{dbus.WithMatchSender(service), dbus.WithMatchInterface(manager), dbus.WithMatchMember("PrepareForShutdown"), dbus.WithMatchObjectPath(object)},
		{dbus.WithMatchSender("org.freedesktop.DBus"), dbus.WithMatchInterface("org.freedesktop.DBus"), dbus.WithMatchMember("NameOwnerChanged"), dbus.WithMatchArg(0, service)},
	} {
		limited, cancel := context.WithTimeout(ctx, callLimit)
		err := conn.AddMatchSignalContext(limited, match...)
		cancel()
		if err != nil {
			return fmt.Errorf("subscribe to signals: %w", err)
		}
	}
	if err := s.begin(ctx); err != nil {
		return errors.Join(errService, err)
	}
	up()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-conn.Context().Done():
			return errEnded
		case sig, ok := <-signals:
			if !ok {
				return errEnded
			}
			if err := s.handleSignal(ctx, sig); err != nil {
				return err
			}
		}
	}
}

// dial connects to the bus and authenticates, within callLimit.
func dial(ctx context.Context, address string) (*dbus.Conn, error) {
	conn, err := dbus.Dial(address, dbus.WithContext(ctx), dbus.WithSignalHandler(dbus.NewSequentialSignalHandler()))
	if err != nil {
		return nil, fmt.Errorf("connect to the bus: %w", err)
	}
	// Auth and Hello take no context, so close the connection to interrupt them.
	stop := time.AfterFunc(callLimit, func() { _ = conn.Close() })
	err = conn.Auth(nil)
	if err == nil {
		err = conn.Hello()
	}
	if !stop.Stop() {
		return nil, errors.New("the bus did not answer in time")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("register on the bus: %w", err), conn.Close())
	}
	return conn, nil
}

// begin finds logind and takes the inhibitor lock. It also checks whether a shutdown is in progress,
// because the signal may have been missed while disconnected.
func (s *session) begin(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	bus := s.conn.BusObject()
	// logind may need to be activated. If it is not running afterwards, the next call fails.
	_ = bus.CallWithContext(limited, "org.freedesktop.DBus.StartServiceByName", 0, service, uint32(0)).Err
	if err := bus.CallWithContext(limited, "org.freedesktop.DBus.GetNameOwner", 0, service).Store(&s.owner); err != nil {
		return fmt.Errorf("find logind: %w", err)
	}
	s.inhibit(limited)
	var v dbus.Variant
	err := s.conn.Object(service, object).CallWithContext(limited, "org.freedesktop.DBus.Properties.Get", 0, manager, "PreparingForShutdown").Store(&v)
	if err != nil {
		return fmt.Errorf("ask whether a shutdown is under way: %w", err)
	}
	coming, ok := v.Value().(bool)
	if !ok {
		return fmt.Errorf("ask whether a shutdown is under way: logind answered with %s", v.Signature())
	}
	s.notify(ctx, coming)
	return nil
}

// inhibit takes the lock that delays a shutdown. Without it the signal still arrives, but notifying
// the cluster races with the shutdown.
func (s *session) inhibit(ctx context.Context) {
	s.releaseInhibitor()
	var fd dbus.UnixFD
	err := s.conn.Object(service, object).CallWithContext(ctx, manager+".Inhibit", 0,
		"shutdown", "havend", "Notifying the cluster that this host is shutting down", "delay").Store(&fd)
	if err != nil {
		var busErr dbus.Error // Any other error means that the connection has ended.
		if errors.As(err, &busErr) && !s.refused {
			s.w.Log.Warn("logind refused an inhibitor lock: a shutdown will not wait until the cluster is notified", "error", err)
		}
		s.refused = s.refused || busErr.Name != ""
		return
	}
	s.lock = os.NewFile(uintptr(fd), "logind lock")
}

// releaseInhibitor drops the inhibitor lock, so that a shutdown can proceed.
func (s *session) releaseInhibitor() {
	if s.lock != nil {
		_ = s.lock.Close() // Closing the descriptor releases the lock.
		s.lock = nil
	}
}

func (s *session) handleSignal(ctx context.Context, sig *dbus.Signal) error {
	switch sig.Name {
	case signal:
		// Check the sender, because any client of the bus can send such a signal.
		var coming bool
		if sig.Sender != s.owner || dbus.Store(sig.Body, &coming) != nil {
			return nil
		}
		s.notify(ctx, coming)
		if !coming {
			limited, cancel := context.WithTimeout(ctx, callLimit)
			defer cancel()
			s.inhibit(limited)
		}
	case nameOwnerChanged:
		var name, old, owner string
		if sig.Sender != "org.freedesktop.DBus" || dbus.Store(sig.Body, &name, &old, &owner) != nil || name != service || owner == s.owner {
			return nil
		}
		if owner == "" {
			s.releaseInhibitor()
			return nil // logind is restarting, and will get a new unique name.
		}
		if err := s.begin(ctx); err != nil {
			return errors.Join(errService, err)
		}
	}
	return nil
}

// notify reports a change to Watcher.OnShutdown, and then lets a shutdown proceed.
func (s *session) notify(ctx context.Context, coming bool) {
	if coming != *s.shuttingDown {
		*s.shuttingDown = coming
		s.w.Log.Info("logind reported a change of this host's shutdown state", "coming", coming)
		limited, cancel := context.WithTimeout(ctx, cmp.Or(s.w.Limit, 4*time.Second))
		s.w.OnShutdown(limited, coming)
		cancel()
	}
	if coming {
		s.releaseInhibitor()
	}
}
