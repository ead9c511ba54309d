package notify

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailingTargetIsReportedUntilItWorks(t *testing.T) {
	for name, ends := range map[string]func(*testing.T, *Notifier){
		"a retry":      func(*testing.T, *Notifier) { synctest.Sleep(DefaultLimits().MaxPause) },
		"a withdrawal": func(_ *testing.T, n *Notifier) { n.Withdraw("e1") },
		"a test": func(t *testing.T, n *Notifier) {
			if _, err := n.Test(t.Context(), "chat", "maria"); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				refused := errors.New("connection refused")
				chat := &sender{fail: func() error { return refused }}
				n := running(t, Config{Targets: []Target{{Name: "chat", Sender: chat}, {Name: "mail", Sender: &sender{}}}})
				begun := time.Now()
				n.Notify(Event{Kind: "vm-started", ID: "e1"})
				synctest.Sleep(failureLasts - time.Second)
				if got := n.Failures(); len(got) > 0 {
					t.Errorf("reported too early: %+v", got)
				}
				synctest.Sleep(time.Second)
				if got := n.Failures(); len(got) != 1 || got[0].Target != "chat" || !got[0].Since.Equal(begun) || !errors.Is(got[0].Err, refused) {
					t.Errorf("got %+v", got)
				}
				chat.set(nil)
				ends(t, n)
				if got := n.Failures(); len(got) > 0 {
					t.Errorf("still reported: %+v", got)
				}
			})
		})
	}
}

func TestFailureOutlastsTheRejectedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		chat := &sender{fail: func() error { return &Error{Err: errors.New("404"), Permanent: true} }}
		n := running(t, Config{Targets: []Target{{Name: "chat", Brief: true, Sender: chat}}})
		n.Notify(Event{Kind: "vm-started", ID: "e1"})
		synctest.Sleep(time.Hour)
		n.Withdraw("e1")
		if got := n.Failures(); n.Waiting("e1") || len(got) != 1 {
			t.Errorf("still queued: %t; failures: %+v", n.Waiting("e1"), got)
		}
	})
}

func TestPartialDeliveryIsReportedAndNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		mail := &sender{fail: func() error {
			attempts++
			return &Error{Err: errors.New("night@example.org is refused"), Partial: true}
		}}
		n := running(t, Config{Targets: []Target{{Name: "mail", Brief: true, Sender: mail}}})
		n.Notify(Event{Kind: "vm-started", ID: "e1"})
		synctest.Sleep(time.Hour)
		if got := n.Failures(); attempts != 1 || !n.Received("e1") || len(got) != 1 || !Delivered(got[0].Err) {
			t.Errorf("%d attempts; received: %t; failures: %+v", attempts, n.Received("e1"), got)
		}
		if out, err := n.Test(t.Context(), "", "maria"); err != nil || out[0].Error != "night@example.org is refused" {
			t.Errorf("the test gives %+v, %v", out, err)
		}
	})
}
