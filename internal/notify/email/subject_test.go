package email

import (
	"bytes"
	"io"
	"mime"
	"net/mail"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/notify"
)

func TestSubjectsAreSentences(t *testing.T) {
	s, err := New(Config{Addr: "mail:25", From: "haven@example.org", To: []string{"ops@example.org"}})
	if err != nil {
		t.Fatal(err)
	}
	for want, e := range map[string]notify.Event{
		"Failover paused: shared storage is down":        {Kind: "brake-holds", Hold: haven.HoldStorageOutage},
		"Fencing of h2 failed (reminder)":                {Kind: "fence-blocked", Host: "h2", Reminder: true},
		"web: a. b is being restarted on h1":             {Kind: "vm-ordered", Host: "h1", VM: "v", VMName: "web: a. b", Text: "Any text."},
		"Action required: 2 VMs are down: db, web":       {Kind: "action-required", Title: "Action required: 2 VMs are down: db, web"},
		"a  Bcc: x@example.org is running twice":         {Kind: "runs-twice", VM: "v", VMName: "a\r\nBcc: x@example.org"},
		"{host} is on hold: no host has enough capacity": {Kind: "vm-held", Host: "h1", VM: "v", VMName: "{host}", Hold: haven.HoldCapacity},
	} {
		e.Cluster = "lab"
		data, err := s.compose(notify.Message{Event: notify.NewCatalogue().Lookup(e.Kind).Complete(e)})
		if err != nil {
			t.Fatal(err)
		}
		m, err := mail.ReadMessage(bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		got, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		if err != nil || got != "[lab] "+want || m.Header.Get("Bcc") != "" {
			t.Errorf("subject %q (%v), want %q; headers %v", got, err, want, m.Header)
		}
		if body, _ := io.ReadAll(m.Body); e.Kind != "vm-ordered" && !strings.Contains(string(body), "What to do:") {
			t.Errorf("%s has no advice:\n%s", e.Kind, body)
		}
	}
}

func TestTemplatesGetAllAdvice(t *testing.T) {
	m := notify.Message{Do: "Run: haven arm", Also: []string{"h3 is off. Run: haven fence on h3"}}
	if got := Fields(m)["Do"]; got != "Run: haven arm\n  Also: h3 is off. Run: haven fence on h3" {
		t.Errorf("%q", got)
	}
}
