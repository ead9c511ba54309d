package obs

import (
	"fmt"
	"strings"
	"testing"
)

func TestGossipMessages(t *testing.T) {
	for line, want := range map[string]string{
		"[ERR] memberlist: Decrypt packet failed: no key from=10.0.0.9:7946":        `WARN msg="cannot decrypt a gossip message`,
		`[ERR] memberlist: discarding stream with unacceptable label "x": from=a:1`: `WARN msg="ignored a gossip message that is not for this cluster`,
		`[ERR] memberlist: discarding stream with unacceptable label "": from=a:1`:  `INFO msg="ignored a connection to the gossip port`,
		"[WARN] memberlist: Was able to connect to h1 over TCP but UDP probes":      `WARN msg="a host answers gossip over TCP but not over UDP`,
		"[WARN] memberlist: Refuting an alive message for 'h1'":                     `INFO msg="gossip has outdated details of this host`,
		"[ERR] memberlist: failed to receive: EOF from=10.0.0.9:1":                  `WARN msg="memberlist message"`,
	} {
		var out strings.Builder
		_, _ = fmt.Fprintln(NewGossipLogger(NewLog(&out, LogOptions{})), line)
		_, text := ParseLine(line)
		if !strings.Contains(out.String(), want) || !strings.Contains(out.String(), fmt.Sprintf("text=%q", text)) {
			t.Errorf("%s: want %s and the library's text, got %s", line, want, &out)
		}
	}
}
