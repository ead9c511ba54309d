package notify

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
)

type senderFunc func(Message) error

func (f senderFunc) Send(_ context.Context, m Message) error { return f(m) }

func TestReconfiguredTargetKeepsItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := map[string][]string{}
		works := func(name string) Target {
			return Target{Name: name, Sender: senderFunc(func(m Message) error { got[name] = append(got[name], m.Text); return nil })}
		}
		wrong := Target{Name: "ops", Sender: senderFunc(func(Message) error { return errors.New("no such server") })}
		n := New(Config{Limits: DefaultLimits(), Log: slog.New(slog.DiscardHandler)})
		for _, step := range []struct {
			text    string
			targets []Target
		}{{"first", []Target{wrong, works("old")}}, {"", []Target{works("ops"), works("new")}}} {
			n.SetTargets(step.targets, DefaultLimits())
			if step.text != "" {
				n.Notify(Event{Kind: KindDeviceBad, Text: step.text})
			}
			ctx, stop := context.WithCancel(t.Context())
			go n.Run(ctx)
			synctest.Wait()
			stop()
			synctest.Wait()
		}
		if len(got["ops"]) != 1 || len(got["old"]) != 1 || len(got["new"]) != 0 {
			t.Errorf("delivered: %v", got)
		}
	})
}
