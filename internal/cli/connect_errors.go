package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// explainError turns the error of a request into a message for the operator, with its exit code.
func (s *session) explainError(err error) error {
	err = client.ExplainOlderAgent(err, "the agent on "+string(s.host))
	if answer, ok := errors.AsType[*client.Error](err); ok {
		switch answer.Status {
		case http.StatusUnauthorized, http.StatusForbidden, http.StatusConflict, http.StatusPreconditionFailed:
			return exitError{ExitRefused, rewordedError{problemText(answer), answer}}
		case http.StatusServiceUnavailable, http.StatusMisdirectedRequest:
			return exitError{ExitUnreachable, rewordedError{problemText(answer), answer}}
		}
		return rewordedError{problemText(answer), answer}
	}
	if _, bad := errors.AsType[*json.SyntaxError](err); bad {
		return rewordedError{fmt.Sprintf("the server at %s is not a Haven agent: its answer is not JSON", s.addr), err}
	}
	return exitError{ExitUnreachable, rewordedError{s.describeFailure(err), err}}
}

// problemText is an agent's error without the name of its HTTP status, which tells an operator nothing.
func problemText(e *client.Error) string {
	if e.Status == http.StatusMisdirectedRequest && e.Detail == "" && e.Master == "" {
		return "this command needs a master, and the agent knows of none. Repeat it in a few seconds; if that fails too, 'haven status' says why"
	}
	text := strings.TrimSuffix(e.Error(), ": "+haven.ErrUnavailable.Error())
	if e.Status == http.StatusNotFound || e.Detail == "" {
		return text
	}
	return strings.TrimPrefix(text, strings.ToLower(http.StatusText(e.Status))+": ")
}

// describeFailure says why a request got no answer, and what to do.
func (s *session) describeFailure(err error) string {
	agent, check := fmt.Sprintf("the agent on %s (%s)", s.host, s.addr), "check 'systemctl status havend' there, or ask another host with --server"
	if s.local {
		agent, check = "the agent on this host", "check 'systemctl status havend', or ask another host with --server"
	}
	dns, _ := errors.AsType[*net.DNSError](err)
	timeout, _ := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, context.Canceled) && !errors.Is(err, client.ErrStreamIdle):
		return "interrupted"
	case s.unconfigured && errors.Is(err, fs.ErrNotExist):
		return "this host is not set up yet. Run 'haven init' to create a cluster, or 'haven host add' on one of its hosts to join one; or ask a host with --server"
	case s.local && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)):
		return fmt.Sprintf("%s is not running (nothing listens at %s); run 'systemctl start havend', or ask another host with --server", agent, s.addr)
	case s.local && errors.Is(err, fs.ErrPermission):
		return "only root may talk to the agent on this host; use sudo, or --server with a certificate"
	case dns != nil:
		return fmt.Sprintf("cannot resolve the name %q; check it, or give the address with --server %s@ADDRESS%s", dns.Name, s.host, s.hint)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Sprintf("%s refused the connection; %s", agent, check)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return fmt.Sprintf("there is no route to %s (%s); check the network, or ask another host with --server", s.host, s.addr)
	case errors.Is(err, client.ErrStreamIdle):
		return fmt.Sprintf("%s stopped sending; %s", agent, check)
	case errors.Is(err, context.DeadlineExceeded), timeout != nil && timeout.Timeout():
		return fmt.Sprintf("%s did not answer in time; %s", agent, check)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return fmt.Sprintf("%s closed the connection; %s", agent, check)
	}
	if text := s.tlsFailure(err); text != "" {
		return text
	}
	return fmt.Sprintf("cannot reach %s: %s; %s", agent, rootCause(err), check)
}

// tlsFailure explains a failed TLS handshake. It returns "" for any other error.
func (s *session) tlsFailure(err error) string {
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	other, wrongName := errors.AsType[x509.HostnameError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	switch {
	case errors.Is(err, pki.ErrWrongIdentity):
		_, who, _ := strings.Cut(err.Error(), pki.ErrWrongIdentity.Error())
		return fmt.Sprintf("the server at %s is not %s%s; check --server", s.addr, s.host, who)
	case wrongName:
		return fmt.Sprintf("the server at %s is not %s: its certificate is for %s; check --server", s.addr, s.host, other.Certificate.Subject.CommonName)
	case unknownCA:
		return fmt.Sprintf("the certificate of %s (%s) is not signed by the CA in --ca; use this cluster's ca.pem", s.host, s.addr)
	case isInvalid && invalid.Reason == x509.Expired:
		return fmt.Sprintf("the certificate of %s has expired or is not valid yet; check both clocks, and run 'haven doctor' on %[1]s", s.host)
	case notTLS:
		return fmt.Sprintf("the server at %s does not speak TLS; check the port in --server", s.addr)
	case strings.Contains(alert, "certificate"):
		return fmt.Sprintf("%s rejected your certificate (%s); check it with 'haven pki show', or create one with 'haven pki client'", s.host, alert)
	}
	return ""
}

// rootCause returns the text of the innermost error.
func rootCause(err error) string {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err.Error()
}
