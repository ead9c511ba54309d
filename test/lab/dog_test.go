//go:build lab

package lab_test

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// sitter arms a host's watchdog for 3 s and pets it each second until it ends. Its
// stop is a magic close.
func sitter(t *testing.T) lab.Program {
	return lab.Program{Name: "sitter", Args: []string{must.Value(os.Executable())(t), "sit", lab.HostWatchdog}}
}

// sit is the sitter.
func sit(path string) {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	d, err := watchdog.Finder{}.Open(path, false)
	if err == nil {
		_, err = d.SetTimeout(3 * time.Second)
	}
	for err == nil {
		select {
		case <-time.After(time.Second):
			err = d.Pet()
		case <-stop:
			if err = d.MagicClose(); err == nil {
				os.Exit(0)
			}
		}
	}
	fmt.Println(err)
	os.Exit(1)
}

// A host has a watchdog of its own: it is left in peace while it pets, also by the
// end of a program that closes by magic; hung, killed without one or cut from power
// it gets what a machine gets.
func TestWatchdogDevice(t *testing.T) {
	l := newLab(t, lab.Config{Hosts: 1, Watchdogs: true, Programs: func(lab.HostInfo) ([]lab.Program, error) {
		return []lab.Program{sitter(t)}, nil
	}})
	h := l.Host(1)
	armed := func() { t.Helper(); must.NoError(t, h.WaitWatchdog(within(t, 20*time.Second), true)) }
	armed()
	must.NoError(t, h.Stop(t.Context(), "sitter"))
	must.NoError(t, h.WaitWatchdog(within(t, 10*time.Second), false))
	must.NoError(t, h.Start(t.Context(), "sitter"))
	armed()
	first := must.Value(h.BootID())(t)

	must.NoError(t, h.Hang(t.Context()))
	must.Value(h.WaitWatchdogFired(within(t, 20*time.Second), 1))(t)
	must.NoError(t, h.WaitNewBoot(within(t, 20*time.Second), first))
	must.NoError(t, h.WaitReady(t.Context()))

	armed()
	must.NoError(t, h.CutPower(t.Context()))
	if s := must.Value(h.WatchdogStatus(t.Context()))(t); s.Running || s.Open {
		t.Errorf("a watchdog without power: %+v", s)
	}
	must.NoError(t, h.PowerOn(t.Context()))
	must.NoError(t, h.WaitReady(t.Context()))
	armed()

	must.NoError(t, h.WatchdogDoes(lab.DogPowerOff))
	must.NoError(t, h.Hold(t.Context(), "sitter"))
	must.Value(h.WaitWatchdogFired(within(t, 20*time.Second), 2))(t)
	must.Eventually(t, waitLimit, "the host is off", func() bool { on, err := h.PowerIsOn(); return err == nil && !on })
	if got := must.Value(h.PowerCommands())(t); len(got) != 0 {
		t.Errorf("the BMC got %v", got)
	}
}
