// Package email sends notifications through an SMTP relay.
package email

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/smtp"
	"net/textproto"
	"slices"
	"strings"
	"time"

	template "github.com/DataDog/datadog-agent/pkg/template/text"

	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/redact"
	"github.com/haven-ha/haven/internal/plain"
)

// Dialer opens connections. netx.Stack implements it.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Mode selects how the connection uses TLS.
type Mode string

// The modes.
const (
	StartTLS Mode = "starttls" // a plain connection that must become TLS before anything is sent
	TLS      Mode = "tls"      // TLS from the beginning
	Plain    Mode = "none"     // no protection; no password is ever sent
)

// Auth is an SMTP authentication mechanism.
type Auth string

// The supported mechanisms.
const (
	AuthAuto  Auth = "auto" // PLAIN when the server offers it, else LOGIN
	AuthPlain Auth = "plain"
	AuthLogin Auth = "login"
)

// Config configures a Sender.
type Config struct {
	Net  Dialer
	Addr string // host:port
	// ServerName is the name that the server's certificate must have. The default is the host of Addr.
	ServerName string
	Mode       Mode
	Roots      *x509.CertPool // nil for the system's
	Auth       Auth
	Username   string                 // empty: no authentication
	Password   func() (string, error) // read for each mail
	// Self is the name that this host sends in EHLO.
	Self string
	From string   // a bare address
	To   []string // bare addresses, at least one
	// Subject and Body are text templates over Fields; empty for the defaults.
	Subject, Body string
}

// Sender sends each mail over a new connection.
type Sender struct {
	cfg           Config
	host          string
	subject, body *template.Template
}

// ErrNoTLS is returned in mode StartTLS if the server does not offer STARTTLS. The mail was not sent.
var ErrNoTLS = errors.New("the server offers no STARTTLS")

// New checks the configuration. It does not connect.
func New(cfg Config) (*Sender, error) {
	host, _, err := net.SplitHostPort(cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("mail server: %w", err)
	}
	switch {
	case cfg.Username != "" && cfg.Mode == Plain:
		return nil, errors.New("a password is not sent without TLS")
	case cfg.Username != "" && cfg.Password == nil:
		return nil, errors.New("a user name needs a password")
	case len(cfg.To) == 0:
		return nil, errors.New("nobody to write to")
	}
	for _, a := range append([]string{cfg.From}, cfg.To...) {
		if !bareAddress(a) {
			return nil, fmt.Errorf("%q is not a mail address", a)
		}
	}
	s := &Sender{cfg: cfg, host: host}
	if s.subject, err = parse("subject", cfg.Subject, defaultSubject); err != nil {
		return nil, err
	}
	if s.body, err = parse("body", cfg.Body, defaultBody); err != nil {
		return nil, err
	}
	if cfg.ServerName != "" {
		s.host = cfg.ServerName
	}
	return s, nil
}

// Send sends one mail to all recipients. If the server accepts it for only some of them, the error names the
// others, and is a notify.Error with Partial set.
func (s *Sender) Send(ctx context.Context, m notify.Message) error {
	text, err := s.compose(m)
	if err != nil {
		return &notify.Error{Err: fmt.Errorf("write mail: %w", err), Permanent: true}
	}
	password := ""
	if s.cfg.Username != "" {
		if password, err = s.cfg.Password(); err != nil {
			return fmt.Errorf("read password: %w", err)
		}
	}
	err = s.deliver(ctx, password, text)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return redactError(err, password)
}

// deliver runs one SMTP session, bounded by ctx.
func (s *Sender) deliver(ctx context.Context, password string, text []byte) error {
	conn, err := s.cfg.Net.DialContext(ctx, "tcp", s.cfg.Addr)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer func() { _ = conn.Close() }() // The result is already known.
	if deadline, ok := ctx.Deadline(); ok {
		if err := conn.SetDeadline(deadline); err != nil {
			return fmt.Errorf("connect: %w", err)
		}
	}
	raw := conn // conn may be wrapped in TLS below.
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	if s.cfg.Mode == TLS {
		secure := tls.Client(conn, s.tls())
		if err := secure.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("TLS: %w", err)
		}
		conn = secure
	}
	c, err := smtp.NewClient(conn, s.host)
	if err != nil {
		return fmt.Errorf("greeting: %w", err)
	}
	if err := c.Hello(s.cfg.Self); err != nil {
		return fmt.Errorf("EHLO: %w", err)
	}
	if s.cfg.Mode == StartTLS {
		if ok, _ := c.Extension("STARTTLS"); !ok {
			return ErrNoTLS
		}
		if err := c.StartTLS(s.tls()); err != nil {
			return fmt.Errorf("STARTTLS: %w", err)
		}
	}
	if s.cfg.Username != "" {
		if err := s.authenticate(c, password); err != nil {
			return err
		}
	}
	refused, err := s.envelope(c)
	if err != nil {
		return err
	}
	if err := data(c, text); err != nil {
		return err
	}
	_ = c.Quit() // The server has accepted the mail, so an error here does not matter.
	if len(refused) > 0 {
		err := fmt.Errorf("sent to only %d of %d addresses; the server refused %s", len(s.cfg.To)-len(refused), len(s.cfg.To), plain.List(refused))
		return &notify.Error{Err: err, Partial: true}
	}
	return nil
}

func (s *Sender) tls() *tls.Config {
	return &tls.Config{ServerName: s.host, RootCAs: s.cfg.Roots, MinVersion: tls.VersionTLS12}
}

// authenticate logs in. It refuses to send the password without TLS.
func (s *Sender) authenticate(c *smtp.Client, password string) error {
	if _, secure := c.TLSConnectionState(); !secure {
		return errors.New("authenticate: a password is not sent without TLS")
	}
	_, words := c.Extension("AUTH")
	offered := strings.Fields(strings.ToUpper(words))
	var auth smtp.Auth = plainAuth{s.cfg.Username, password}
	onlyLogin := !slices.Contains(offered, "PLAIN") && slices.Contains(offered, "LOGIN")
	if s.cfg.Auth == AuthLogin || (s.cfg.Auth == AuthAuto && onlyLogin) {
		auth = &loginAuth{user: s.cfg.Username, password: password}
	}
	if err := c.Auth(auth); err != nil {
		return fmt.Errorf("authenticate as %s: %w", s.cfg.Username, err)
	}
	return nil
}

// envelope sends MAIL FROM and RCPT TO, and returns the refused recipients, each with the server's answer. It fails
// if no recipient is left. A refusal concerns the configured addresses and would hit any other mail too, so it is not
// marked as permanent, and this mail is retried.
func (s *Sender) envelope(c *smtp.Client) (refused []string, err error) {
	if err := c.Mail(s.cfg.From); err != nil {
		return nil, fmt.Errorf("MAIL FROM %s: %w", s.cfg.From, err)
	}
	for _, to := range s.cfg.To {
		err := c.Rcpt(to)
		if answer, answered := errors.AsType[*textproto.Error](err); answered {
			refused = append(refused, fmt.Sprintf("%s (%s)", to, answer))
		} else if err != nil { // The connection is lost.
			return nil, fmt.Errorf("RCPT TO %s: %w", to, err)
		}
	}
	if len(refused) == len(s.cfg.To) {
		return nil, fmt.Errorf("the server refused %s", plain.List(refused))
	}
	return refused, nil
}

func data(c *smtp.Client, text []byte) error {
	w, err := c.Data()
	if err == nil {
		if _, err = w.Write(text); err == nil {
			err = w.Close()
		}
	}
	if err == nil {
		return nil
	}
	answer, _ := errors.AsType[*textproto.Error](err)
	return &notify.Error{Err: fmt.Errorf("DATA: %w", err), Permanent: answer != nil && answer.Code >= 500}
}

// plainAuth implements the PLAIN mechanism of RFC 4616.
type plainAuth struct{ user, password string }

func (a plainAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	if !server.TLS {
		return "", nil, errors.New("no TLS")
	}
	return "PLAIN", []byte("\x00" + a.user + "\x00" + a.password), nil
}

func (plainAuth) Next(_ []byte, more bool) ([]byte, error) {
	if more {
		return nil, errors.New("the server asks for more than PLAIN has")
	}
	return nil, nil
}

// loginAuth implements the older LOGIN mechanism, which sends the user name and then the password.
type loginAuth struct {
	user, password string
	asked          int
}

func (a *loginAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	if !server.TLS {
		return "", nil, errors.New("no TLS")
	}
	return "LOGIN", nil, nil
}

func (a *loginAuth) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	a.asked++
	switch a.asked {
	case 1:
		return []byte(a.user), nil
	case 2:
		return []byte(a.password), nil
	}
	return nil, errors.New("the server asks for more than LOGIN has")
}

// redactError removes the password from an error, including encoded forms that a server could echo.
func redactError(err error, password string) error {
	if err == nil || password == "" {
		return err
	}
	text := redact.Text(err.Error(), password)
	if text == err.Error() {
		return err
	}
	e, _ := errors.AsType[*notify.Error](err)
	if e == nil {
		e = &notify.Error{}
	}
	return &notify.Error{Err: errors.New(text), RetryAfter: e.RetryAfter, Permanent: e.Permanent, Partial: e.Partial}
}

// messageID returns the Message-ID. Every agent derives the same ID for the same event, so that mail
// systems can drop duplicates. A reminder gets a new ID.
func (s *Sender) messageID(m notify.Message) string {
	return s.id(m.Cluster, m.ID, fmt.Sprint(m.Number))
}

func (s *Sender) id(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return fmt.Sprintf("<haven.%x@%s>", sum[:16], s.cfg.From[strings.LastIndexByte(s.cfg.From, '@')+1:])
}
