package system

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"strconv"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/notify/email"
	"github.com/haven-ha/haven/internal/notify/snmp"
	"github.com/haven-ha/haven/internal/notify/webhook"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
)

// NewNotifier returns a notifier for the configured targets, if any. It uses the agent's network
// stack, except for SNMP, which uses the machine's.
func NewNotifier(cfg *config.Config, host haven.HostID, inc haven.Incarnation, stack netx.Stack, secrets *config.Secrets, m *prom.Metrics, log *slog.Logger) (notices.Notifier, error) {
	n := notifier{
		notify.New(notify.Config{Cluster: cfg.Cluster, Self: host, Meter: notices.NewMeter(m), Log: log}),
		targetBuilder{host: host, incarnation: inc, stack: stack, secrets: secrets, started: time.Now()},
	}
	// Settings may name a file that only other hosts have. That must not keep this agent from starting.
	if err := n.Configure(cfg.Notify); err != nil && !cfg.Managed() {
		return nil, err
	}
	return n, nil
}

type notifier struct {
	*notify.Notifier
	build targetBuilder
}

// Configure replaces the targets. Those that cannot be built are returned as an error, and fail every delivery with it.
func (n notifier) Configure(c config.Notify) error {
	limits := notify.DefaultLimits()
	limits.PerMinute, limits.MaxQueued, limits.ReminderInterval = c.PerMinute, c.Queue, c.RemindEvery
	var targets []notify.Target
	var errs []error
	add := func(t notify.Target, least, events string, s notify.Sender, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("notification target %s: %w", t.Name, err))
			s = unusableSender{err}
		}
		t.MinSeverity, _ = notify.ParseSeverity(cmp.Or(least, c.MinSeverity))
		t.Brief, t.Sender = events == "brief", s
		targets = append(targets, t)
	}
	for _, e := range c.Email {
		s, err := n.build.email(e)
		add(notify.Target{Name: e.Name, Type: "email"}, e.MinSeverity, cmp.Or(e.Events, "brief"), s, err)
	}
	for _, p := range c.SNMP {
		s, err := n.build.snmp(p)
		add(notify.Target{Name: p.Name, Type: "snmp"}, p.MinSeverity, p.Events, s, err)
	}
	for _, w := range c.Webhook {
		s, err := n.build.webhook(w)
		t, events := notify.Target{Name: w.Name, Type: "webhook"}, w.Events
		if w.IsChat() {
			events, t.Gap = cmp.Or(events, "brief"), webhook.ChatGap
		}
		add(t, w.MinSeverity, events, s, err)
	}
	n.SetTargets(targets, limits)
	return errors.Join(errs...)
}

// unusableSender stands for a target that cannot be built, so that a test and the status show why.
type unusableSender struct{ cause error }

// Send fails.
func (s unusableSender) Send(context.Context, notify.Message) error {
	return fmt.Errorf("its settings cannot be used on this host: %w", s.cause)
}

type targetBuilder struct {
	host        haven.HostID
	incarnation haven.Incarnation
	stack       netx.Stack
	secrets     *config.Secrets
	started     time.Time
}

// withSecretReload wraps a sender so that these secret files are read again after each failure. Empty paths
// are ignored.
func (b targetBuilder) withSecretReload(s notify.Sender, err error, paths ...string) (notify.Sender, error) {
	if err != nil {
		return nil, err
	}
	r := rereadingSender{Sender: s}
	for _, p := range paths {
		if p != "" {
			r.secrets = append(r.secrets, b.secrets.File(p))
		}
	}
	return r, nil
}

// rootsOf returns the certificates of a CA file, or nil for the system's.
func rootsOf(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	return pki.Roots(path)
}

func (b targetBuilder) email(e config.Email) (notify.Sender, error) {
	roots, err := rootsOf(e.CAFile)
	if err != nil {
		return nil, err
	}
	body := ""
	if e.BodyFile != "" {
		if body, err = config.LoadMailBody(e.BodyFile); err != nil {
			return nil, err
		}
	}
	c := email.Config{
		Net: b.stack, Addr: net.JoinHostPort(e.Server, strconv.Itoa(e.Port)), ServerName: e.ServerName, Mode: email.Mode(e.TLS), Roots: roots,
		Auth: email.Auth(e.Auth), Username: e.Username, Self: string(b.host), From: e.From, To: e.To, Subject: e.Subject, Body: body,
	}
	if e.Username != "" {
		c.Password = b.secrets.File(e.PasswordFile).Text
	}
	s, err := email.New(c)
	return b.withSecretReload(s, err, e.PasswordFile)
}

func (b targetBuilder) snmp(p config.SNMP) (notify.Sender, error) {
	c := snmp.Config{
		Addr: net.JoinHostPort(p.Address, strconv.Itoa(p.Port)), Version: snmp.Version(p.Version), Inform: p.Inform,
		Username: p.Username, Auth: p.Auth, Privacy: p.Privacy,
		Host: b.host, Boots: uint32(min(uint64(b.incarnation), math.MaxInt32)), Started: b.started,
	}
	var paths []string
	if c.Version == snmp.V3 {
		c.AuthSecret, c.PrivacyPass = b.secrets.File(p.AuthPasswordFile).Text, b.secrets.File(p.PrivacyPasswordFile).Text
		paths = []string{p.AuthPasswordFile, p.PrivacyPasswordFile}
	} else {
		c.Community = b.secrets.File(p.CommunityFile).Text
		paths = []string{p.CommunityFile}
	}
	s, err := snmp.New(c)
	return b.withSecretReload(s, err, paths...)
}

func (b targetBuilder) webhook(w config.Webhook) (notify.Sender, error) {
	roots, err := rootsOf(w.CAFile)
	if err != nil {
		return nil, err
	}
	c := webhook.Config{Net: b.stack, Roots: roots, Format: webhook.Format(w.Format), URL: func() (string, error) { return w.URL, nil }}
	section := "notify.webhook." + w.Name
	c.URLKey = section + ".url"
	if w.URLFile != "" {
		c.URL, c.URLKey = b.secrets.File(w.URLFile).Text, section+".url_file"
	}
	if w.SecretFile != "" {
		c.Secret = b.secrets.File(w.SecretFile).Text
	}
	if w.ProxyFile != "" {
		c.Proxy, c.ProxyKey = b.secrets.File(w.ProxyFile).Text, section+".proxy_file"
	}
	return b.withSecretReload(webhook.New(c), nil, w.URLFile, w.SecretFile, w.ProxyFile)
}
