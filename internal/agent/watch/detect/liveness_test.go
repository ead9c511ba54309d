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

// P5: an error on the prober's side does not show that the target is silent, and an HTTP error or TLS alert is an
// answer.
func TestLocalErrorIsNotSilenceOfTheTarget(t *testing.T) {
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
		{"the prober gave up", context.Canceled, haven.Unknown},
		{"no network here", dial(syscall.ENETUNREACH), haven.Unknown},
		{"no files left here", dial(syscall.EMFILE), haven.Unknown},
		{"the prober's own firewall", dial(syscall.EPERM), haven.Unknown},
		{"the prober's own security module", dial(syscall.EACCES), haven.Unknown},
		{"no buffers left here", dial(syscall.ENOBUFS), haven.Unknown},
		{"no memory left here", dial(syscall.ENOMEM), haven.Unknown},
		{"somebody answers without TLS", tls.RecordHeaderError{Msg: "x"}, haven.Unknown},
		{"an error by HTTP", &client.Error{Title: "x", Status: 503}, haven.Yes},
		{"another host's certificate", &tls.CertificateVerificationError{Err: errors.New("x")}, haven.Unknown},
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
