package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

// A connection error says what happened and what to do, and keeps its cause and exit code.
func TestConnectionErrors(t *testing.T) {
	remote, local := &session{host: "kvm-02", addr: "kvm-02:7947"}, &session{local: true, addr: "/run/s"}
	for _, tt := range []struct {
		s     *session
		cause error
		want  string
	}{
		{local, syscall.ENOENT, "the agent on this host is not running (nothing listens at /run/s); run 'systemctl start havend'"},
		{local, syscall.EACCES, "only root may talk to the agent on this host; use sudo"},
		{local, io.EOF, "the agent on this host closed the connection; check 'systemctl status havend'"},
		{remote, &net.DNSError{Name: "kvm-02", IsTimeout: true}, `cannot resolve the name "kvm-02"; check it, or give the address with --server kvm-02@ADDRESS`},
		{remote, syscall.EHOSTUNREACH, "there is no route to kvm-02 (kvm-02:7947); check the network"},
		{remote, context.DeadlineExceeded, "the agent on kvm-02 (kvm-02:7947) did not answer in time; check"},
		{remote, os.ErrDeadlineExceeded, "the agent on kvm-02 (kvm-02:7947) did not answer in time; check"},
		{remote, errors.Join(client.ErrStreamIdle, context.Canceled), "the agent on kvm-02 (kvm-02:7947) stopped sending; check"},
		{remote, tls.RecordHeaderError{}, "the server at kvm-02:7947 does not speak TLS; check the port"},
		{remote, errors.New("remote error: tls: expired certificate"), "kvm-02 rejected your certificate (expired certificate); check it with 'haven pki show'"},
		{remote, syscall.EMFILE, "cannot reach the agent on kvm-02 (kvm-02:7947): too many open files; check"},
	} {
		cause := fmt.Errorf("GET /v1/status at kvm-02: %w", &net.OpError{Op: "dial", Net: "tcp", Err: tt.cause})
		err := tt.s.explainError(cause)
		if text := err.Error(); !strings.HasPrefix(text, tt.want) || strings.Contains(text, "GET") || strings.Contains(text, "dial") {
			t.Errorf("%v: got %q, want %q", tt.cause, text, tt.want)
		}
		if code := (&app{ran: true}).exitCode(err); !errors.Is(err, cause) || code != ExitUnreachable {
			t.Errorf("%v: exit code %d, or the cause is lost", tt.cause, code)
		}
	}
}
