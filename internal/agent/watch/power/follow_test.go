package power

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// closable is a driver that reports "on", and knows whether its session was closed.
type closable struct {
	fencing.Driver
	closed bool
}

func (c *closable) Close() error { c.closed = true; return nil }

func (*closable) Power(context.Context) (fencing.Reading, error) {
	return fencing.Reading{State: haven.PowerOn, Start: time.Now(), Finish: time.Now()}, nil
}

func (*closable) Set(ctx context.Context, _ haven.FenceAction, permit fencing.Permit) error {
	return permit.Check(ctx)
}

func withPDUs(a, b config.Device) *config.Config {
	c := config.Default(config.ProfileNormal)
	for id, d := range map[haven.HostID]config.Device{"a": a, "b": b} {
		if d.Driver != "" {
			c.Hosts[id] = config.Host{Fencing: config.HostFencing{Levels: [][]string{{"pdu"}}, Devices: map[string]config.Device{"pdu": d}}}
		}
	}
	return c
}

// P2: a device whose address changes inherits no trust and no readings, although its key stays the same.
func TestDeviceWithNewAddressInheritsNothing(t *testing.T) {
	pdu := config.Device{Driver: "command", Address: netip.MustParseAddr("10.1.0.1"), Username: "old"}
	login, moved := pdu, pdu
	login.Username, moved.Address = "new", netip.MustParseAddr("10.1.0.2")
	for name, tt := range map[string]struct {
		next             config.Device
		closed, replaced bool
	}{"unchanged": {next: pdu}, "login": {next: login, closed: true}, "address": {moved, true, true}, "removed": {closed: true, replaced: true}} {
		synctest.Test(t, func(t *testing.T) {
			build := Builder(func(_ *config.Config, _ *config.Secrets, id haven.HostID) (HostDevices, error) {
				d := &closable{}
				return HostDevices{Levels: [][]Device{{{Name: "pdu", Key: string(id), Address: string(id), Driver: d, Sessions: d}}}}, nil
			})
			cfg := withPDUs(pdu, config.Device{})
			fences, _, _ := build.All(cfg, nil)
			pw := New(Deps{Config: config.NewLive(cfg), Fences: fences, Build: build, Log: slog.New(slog.DiscardHandler), Tasks: new(sync.WaitGroup)})
			old := pw.Levels("a")[0][0]
			on, _ := old.Driver.Power(t.Context())
			pw.Readings.RecordAlive("a", pw.DeviceKeys("a"), "boot", time.Now())
			pw.Readings.Add("a", old.Key, on)
			<-time.After(time.Second)

			pw.rebuild(t.Context(), withPDUs(tt.next, pdu))
			pw.d.Tasks.Wait()
			pw.Readings.Add("a", old.Key, on) // This reading was in progress during the rebuild.
			trusted, _ := pw.Readings.Trusted(old.Key, fencing.Reading{Start: time.Now()}, "")
			if kept := pw.Readings.lastReading("a", old.Key).State == haven.PowerOn; trusted == tt.replaced || kept == tt.replaced {
				t.Errorf("%s: trusted %v, reading kept %v", name, trusted, kept)
			}
			_, read := old.Driver.Power(t.Context())
			sent := old.Driver.Set(t.Context(), haven.ActionOff, func(context.Context) error { return nil })
			if errors.Is(read, ErrReplaced) != tt.replaced || errors.Is(sent, fencing.ErrNotPermitted) != tt.replaced {
				t.Errorf("%s: the old driver reads with %v, and sends with %v", name, read, sent)
			}
			if d, _ := old.Sessions.(*closable); d.closed != tt.closed || len(pw.Levels("b")) != 1 {
				t.Errorf("%s: session closed %v; the new host has %v", name, d.closed, pw.Levels("b"))
			}
		})
	}
}

func TestNewHostOfAnOldNameCanBeCleared(t *testing.T) {
	with := map[haven.HostID][][]Device{"a": {{{Key: "bmc"}}}}
	p := NewReadings(with)
	p.ApplyLedgerTrust("a", []string{"bmc"}, ledger.PowerTrust{ClearCount: 1})
	if p.setDevices(with, nil); p.cleared["a"] != 1 {
		t.Error("a listed host lost its count of clears")
	}
	if p.setDevices(nil, []hostDevice{{"a", "bmc"}}); p.cleared["a"] != 0 {
		t.Error("the first clear of the next host of that name would be ignored")
	}
}
