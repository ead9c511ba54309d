package detect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestAnswerOf guards P5: what went wrong on the asker's side is not the silence
// of who was asked, and an answer that refuses is an answer.
func TestAnswerOf(t *testing.T) {
	dial := func(err error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", err)}
	}
	tests := []struct {
		name string
		err  error
		want haven.Tri
	}{
		{"no answer in time", context.DeadlineExceeded, haven.No},
		{"no answer in time, by the kernel", dial(syscall.ETIMEDOUT), haven.No},
		{"nobody has that address", dial(syscall.EHOSTUNREACH), haven.No},
		{"refused", dial(syscall.ECONNREFUSED), haven.No},
		{"the asker gave up", context.Canceled, haven.Unknown},
		{"no network here", dial(syscall.ENETUNREACH), haven.Unknown},
		{"no files left here", dial(syscall.EMFILE), haven.Unknown},
		{"the asker's own firewall", dial(syscall.EPERM), haven.Unknown},
		{"the asker's own security module", dial(syscall.EACCES), haven.Unknown},
		{"no buffers left here", dial(syscall.ENOBUFS), haven.Unknown},
		{"no memory left here", dial(syscall.ENOMEM), haven.Unknown},
		{"somebody answers without TLS", tls.RecordHeaderError{Msg: "x"}, haven.Unknown},
		{"an error by HTTP", &client.Error{Problem: client.Problem{Title: "x", Status: 503}}, haven.Yes},
		{"another's certificate", &tls.CertificateVerificationError{Err: errors.New("x")}, haven.Unknown},
		{"a TLS alert", &net.OpError{Op: "remote error", Err: errors.New("tls: expired certificate")}, haven.Yes},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := LivenessFromError(fmt.Errorf("ask: %w", tt.err)); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		})
	}
}
