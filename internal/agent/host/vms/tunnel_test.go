package vms

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// FuzzMigrationHello checks both ends of the greeting. The target answers any hello for an unknown
// migration with at most one short line, and closes the tunnel. The source accepts only an empty line
// as the answer.
func FuzzMigrationHello(f *testing.F) {
	f.Add(`{"vm":"00000000-0000-4000-8000-000000000001","n":3}` + "\n")
	f.Add("\nrest")
	f.Add("{}\n")
	f.Add(strings.Repeat("x", maxHello+1))
	f.Fuzz(func(t *testing.T, input string) {
		received := make(chan error, 1)
		ours, theirs := net.Pipe()
		go func() {
			err := newParts(Deps{}).Migrations.receive(t.Context(), theirs, "kvm-2")
			_ = theirs.Close()
			received <- err
		}()
		go func() { _, _ = io.WriteString(ours, input+"\n") }()
		_ = ours.SetReadDeadline(time.Now().Add(time.Minute))
		answer, _ := io.ReadAll(ours) // A closed pipe is expected here.
		if line, rest, _ := strings.Cut(string(answer), "\n"); rest != "" || len(line) > maxHello {
			t.Errorf("the answer to %q is %q", input, answer)
		}
		if err := <-received; err == nil {
			t.Errorf("%q opened the tunnel", input)
		}
		_ = ours.Close()

		ours, theirs = net.Pipe()
		go func() {
			_, _ = readLine(theirs)
			_, _ = io.WriteString(theirs, input)
			_ = theirs.Close()
		}()
		if err := sendHello(ours, hello{VM: haven.VMID("a"), N: 1}); err == nil && !strings.HasPrefix(input, "\n") {
			t.Errorf("the answer %q opened the tunnel: %v", input, err)
		}
		_ = ours.Close()
	})
}
