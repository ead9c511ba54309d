package config

import (
	"bytes"
	"fmt"
	"io"
	"net/mail"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	template "github.com/DataDog/datadog-agent/pkg/template/text"
	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// Notify configures notifications and their targets.
type Notify struct {
	MinSeverity string // info, warning or critical
	PerMinute   int
	RemindEvery time.Duration
	Queue       int
	Email       []Email
	SNMP        []SNMP
	Webhook     []Webhook
}

// Email is a mail server and the recipients of notifications sent through it.
type Email struct {
	Name         string
	Server       string // name or address
	Port         int
	TLS          string // starttls, tls or none
	ServerName   string
	CAFile       string
	Auth         string // auto, plain or login
	Username     string
	PasswordFile string
	From         string
	To           []string
	Subject      string // template; empty for the default
	BodyFile     string // file with a template; empty for the default
	MinSeverity  string // empty for Notify.MinSeverity
	Events       string `json:",omitempty"` // brief or all; empty for the default
}

// SNMP is an SNMP manager that receives traps or informs.
type SNMP struct {
	Name                string
	Address             string // name or address
	Port                int
	Version             string // v2c or v3
	Inform              bool
	CommunityFile       string
	Username            string
	Auth                string // sha256, sha384 or sha512
	AuthPasswordFile    string
	Privacy             string // aes128, aes192 or aes256
	PrivacyPasswordFile string
	MinSeverity         string
	Events              string `json:",omitempty"` // brief or all; empty for the default
}

// Webhook is an HTTP endpoint that receives notifications.
type Webhook struct {
	Name        string
	URL         string
	URLFile     string
	SecretFile  string
	CAFile      string
	MinSeverity string
	Events      string `json:",omitempty"` // brief or all; empty for the default
	Format      string `json:",omitempty"` // json, slack, teams or text; empty for json
	ProxyFile   string `json:",omitempty"` // empty for a direct connection
}

// IsChat reports whether the webhook's messages are for people, and not for a program.
func (w *Webhook) IsChat() bool { return w.Format != "" && w.Format != "json" }

// Limits of the notify section.
const (
	maxTargets    = 6 // of each kind; each is a goroutine and a queue
	maxRecipients = 20
	maxBodyFile   = 64 << 10
)

func defaultNotify() Notify {
	return Notify{MinSeverity: "info", PerMinute: 10, RemindEvery: time.Hour, Queue: 500}
}

var severities = []string{"info", "warning", "critical"}

// HasTarget reports whether notifications go anywhere.
func (n *Notify) HasTarget() bool { return len(n.Email)+len(n.SNMP)+len(n.Webhook) > 0 }

func (n *Notify) keys() []field {
	return []field{
		enum("min_severity", &n.MinSeverity, severities, nil, "Lowest severity that is sent. critical means that a VM is down or that a person must act. Each target can override it."),
		integer("messages_per_minute", &n.PerMinute, 1, 600, "Maximum number of messages per minute to one target. Further events are combined into one summary. For a critical message, only other critical messages count."),
		duration("remind_every", &n.RemindEvery, time.Minute, 7*24*time.Hour, "Minimum time before a lasting condition, such as a hold, is reported again."),
		integer("queue", &n.Queue, 10, 10_000, "Maximum number of events queued for one target. Beyond it the oldest of the least severe events are dropped, and the next message says how many."),
		list("email", "list of mail servers", "Mail servers to send events to.", maxTargets, func() ([]field, func()) {
			e := Email{Port: 587, TLS: "starttls", Auth: "auto"}
			return e.keys(), func() { n.Email = append(n.Email, e) }
		}),
		list("snmp", "list of SNMP managers", "SNMP managers to send events to, in the format of HAVEN-MIB.txt.", maxTargets, func() ([]field, func()) {
			s := SNMP{Port: 162, Version: "v3", Auth: "sha256", Privacy: "aes128"}
			return s.keys(), func() { n.SNMP = append(n.SNMP, s) }
		}),
		list("webhook", "list of webhooks", "Chats and other HTTP servers to send events to.", maxTargets, func() ([]field, func()) {
			var w Webhook
			return w.keys(), func() { n.Webhook = append(n.Webhook, w) }
		}),
	}
}

func ownSeverity(dst *string) field {
	return enum("min_severity", dst, severities, nil, "Lowest severity that is sent to this target. The default is notify.min_severity.")
}

func ownEvents(dst *string, preset string) field {
	return enum("events", dst, []string{"brief", "all"}, nil, "brief: a message when a problem in the status begins, needs a person or ends. all: every step. The default is "+preset+".")
}

const targetName = "Name of the target, in the log, in metrics and for \"haven notify test\"."

func (e *Email) keys() []field {
	return []field{
		requiredKey(name("name", &e.Name, targetName)),
		requiredKey(server("server", &e.Server, &e.Port, "The mail server.")),
		port(&e.Port, "TCP port; usually 465 with tls: tls."),
		enum("tls", &e.TLS, []string{"starttls", "tls", "none"}, nil, "starttls: require STARTTLS, and send nothing to a server without it. tls: use TLS from the start. none: no encryption, and no password is sent."),
		nameOrAddress("server_name", &e.ServerName, "Name that the server's certificate must have. The default is server."),
		file("ca_file", &e.CAFile, "CA that signed the server's certificate. The default is the system's CAs."),
		enum("auth", &e.Auth, []string{"auto", "plain", "login"}, nil, "SMTP authentication method. auto uses PLAIN if the server offers it, otherwise LOGIN."),
		username(&e.Username, "SMTP user name. If it is not set, Haven does not authenticate."),
		secretFile("password_file", &e.PasswordFile, "File with that user's password. Required if username is set."),
		requiredKey(mailbox("from", &e.From, "Address of the sender.")),
		requiredKey(mailboxes("to", &e.To, maxRecipients, "Addresses of the recipients.")),
		line("subject", &e.Subject, "Template of the subject (Go's text/template). "+fieldsDoc),
		file("body_file", &e.BodyFile, "File with a template for the message body. It has the same fields as subject."),
		ownSeverity(&e.MinSeverity),
		ownEvents(&e.Events, "brief"),
	}
}

func (s *SNMP) keys() []field {
	return []field{
		requiredKey(name("name", &s.Name, targetName)),
		requiredKey(server("address", &s.Address, &s.Port, "Address of the SNMP manager.")),
		port(&s.Port, "UDP port."),
		enum("version", &s.Version, []string{"v2c", "v3"}, nil, "SNMP version. v3 always uses authentication and privacy."),
		boolean("inform", &s.Inform, "Send informs, which are repeated until the manager acknowledges them. Traps are sent once and can be lost."),
		secretFile("community_file", &s.CommunityFile, "File with the community string. Required for v2c, which sends it unencrypted."),
		username(&s.Username, "User name. Required for v3."),
		enum("auth", &s.Auth, []string{"sha256", "sha384", "sha512"}, nil, "Authentication protocol for v3 (RFC 7860)."),
		secretFile("auth_password_file", &s.AuthPasswordFile, "File with the authentication password, at least 8 characters. Required for v3."),
		enum("privacy", &s.Privacy, []string{"aes128", "aes192", "aes256"}, nil, "Privacy protocol for v3. Only aes128 is standardised (RFC 3826); the others follow the variant that most managers use."),
		secretFile("privacy_password_file", &s.PrivacyPasswordFile, "File with the privacy password, at least 8 characters. Required for v3."),
		ownSeverity(&s.MinSeverity),
		ownEvents(&s.Events, "all"),
	}
}

func (w *Webhook) keys() []field {
	return []field{
		requiredKey(name("name", &w.Name, targetName)),
		enum("format", &w.Format, []string{"json", "slack", "teams", "text"},
			map[string]string{"discord": "takes the format slack", "mattermost": "takes the format slack", "ntfy": "takes the format text"},
			"json: a document for programs. slack: a message for Slack, Mattermost or Discord. teams: a card for Microsoft Teams. text: plain text, as for ntfy. The default is json."),
		publicURL("url", &w.URL, "URL to post events to. Set either this or url_file. Formats other than json need url_file."),
		secretFile("url_file", &w.URLFile, "File with the URL, for a URL that contains a secret."),
		secretFile("secret_file", &w.SecretFile, "File with the HMAC-SHA256 key for signing requests. If it is not set, requests are not signed."),
		secretFile("proxy_file", &w.ProxyFile, "File with the URL of an HTTP proxy, as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT. If it is not set, the hosts connect directly."),
		file("ca_file", &w.CAFile, "CA that signed the server's certificate. The default is the system's CAs."),
		ownSeverity(&w.MinSeverity),
		ownEvents(&w.Events, "all for the format json, otherwise brief"),
	}
}

// dnsNamePattern matches a DNS name.
var dnsNamePattern = regexp.MustCompile(`^[a-zA-Z0-9_]([a-zA-Z0-9_.-]*[a-zA-Z0-9])?$`)

// nameOrAddress declares a key for a DNS name or an IP address. Names are allowed here because they
// are resolved at each send, where a slow name server delays only that target.
func nameOrAddress(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "name or IP address", limits: "without port", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			if _, err := netip.ParseAddr(text); err != nil && (len(text) > 253 || !dnsNamePattern.MatchString(text)) {
				d.reject(n, path, "is neither a name nor an address", "write it in ASCII, without port, brackets or final dot, such as mail.example.org or 10.0.0.25")
				return
			}
			*dst = text
		},
	}
}

func mailbox(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "mail address", limits: "ASCII; NAME <ADDRESS> is accepted", defaultText: *dst, doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			a, err := mail.ParseAddress(text)
			if err == nil {
				text = a.Address
			}
			if err != nil || len(text) > 254 || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`<>"`, r) }) {
				d.reject(n, path, "is not a mail address", "write the bare address, such as ops@example.org")
				return
			}
			*dst = text
		},
	}
}

func mailboxes(key string, dst *[]string, most int, doc string) field {
	return field{
		name: key, kind: "list of mail addresses", limits: fmt.Sprintf("1 to %d", most), doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			if all, err := mail.ParseAddressList(strings.ReplaceAll(n.Value, ";", ",")); err == nil && len(all) > 1 {
				n = asList(n, len(all), func(i int) string { return all[i].Address })
			}
			if n = oneOrList(n); !d.isKind(path, n, yaml.SequenceNode, "a list of mail addresses", "write it as [ops@example.org]") {
				return
			}
			if len(n.Content) == 0 || len(n.Content) > most {
				d.reject(n, path, fmt.Sprintf("has %d entries", len(n.Content)), fmt.Sprintf("name 1 to %d", most))
				return
			}
			all := make([]string, len(n.Content))
			for i, item := range n.Content {
				at := fmt.Sprintf("%s.%d", path, i)
				d.src.positions[at] = pos{item.Line, item.Column}
				mailbox(key, &all[i], doc).set(d, at, item)
			}
			*dst = all
		},
	}
}

// publicURL declares a key for a URL without user information or a query, which could hold a secret.
// As a precaution, messages do not quote the value.
func publicURL(key string, dst *string, doc string) field {
	return field{
		name: key, kind: "URL", limits: "https:// or http://, without user name and query", doc: doc,
		set: func(d *decoder, path string, n *yaml.Node) {
			text, ok := d.scalar(path, n)
			if !ok {
				return
			}
			switch u := webURL(text); {
			case u == nil:
				d.reject(n, path, "is not a URL", "begin it with https:// or http:// and a name or address")
			case u.User != nil || u.RawQuery != "" || u.ForceQuery:
				d.reject(n, path, "may hold a secret", "put the URL into a file that only root can read, and name the file in url_file")
				d.problems[len(d.problems)-1].Instead = path + "_file"
			default:
				*dst = text
			}
		},
	}
}

// webURL parses an HTTP or HTTPS URL. It returns nil for anything else.
func webURL(text string) *url.URL {
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Hostname() == "" || u.Fragment != "" {
		return nil
	}
	return u
}

// checkSecret rejects the value of a named secret if a webhook uses it as its proxy, or a chat as its URL, and
// it is not valid as that.
func (n *Notify) checkSecret(name, text string) error {
	if i := slices.IndexFunc(n.Webhook, func(w Webhook) bool { return w.ProxyFile == SecretPrefix+name }); i >= 0 {
		if _, err := netx.ParseProxyURL(text); err != nil {
			return fmt.Errorf("%w: the proxy of webhook %s is not valid; %w", ErrSecret, n.Webhook[i].Name, err)
		}
	}
	if u := webURL(text); u != nil && u.User == nil && !strings.Contains(text, " ") {
		return nil
	}
	for _, w := range n.Webhook {
		if w.IsChat() && w.URLFile == SecretPrefix+name {
			return fmt.Errorf("%w: the URL of webhook %s must begin with https:// or http://, and have no spaces and no user name", ErrSecret, w.Name)
		}
	}
	return nil
}

// MailFields returns the names of the fields that mail templates may use. All are strings.
func MailFields() []string {
	return []string{"Cluster", "Severity", "Kind", "Host", "VM", "VMName", "Incident", "Title", "Text", "Do", "Time", "By", "ID", "Reminder", "Count", "Dropped", "Summary"}
}

const fieldsDoc = "The fields are .Cluster, .Severity, .Kind, .Host, .VM (its UUID), .VMName, .Incident, .Title, .Text, .Do (what to do), .Time, .By, .ID, .Reminder, .Count, .Dropped and .Summary. Each is a string, which is empty if it does not apply."

// CheckMailTemplate returns an error if a template does not parse or uses an unknown field.
func CheckMailTemplate(text string) error {
	t, err := template.New("template").Option("missingkey=error").Parse(text)
	if err == nil {
		fields := map[string]string{}
		for _, f := range MailFields() {
			fields[f] = ""
		}
		err = t.Execute(&bytes.Buffer{}, fields)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("broken template: %s", strings.TrimPrefix(err.Error(), "template: "))
}

// LoadMailBody reads and validates the template file for the mail body.
func LoadMailBody(path string) (string, error) {
	f, _, err := openRegular(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // opened for reading
	data, err := io.ReadAll(io.LimitReader(f, maxBodyFile+1))
	if err != nil {
		return "", fmt.Errorf("cannot read %s: %w", path, err)
	}
	if len(data) > maxBodyFile {
		return "", fmt.Errorf("%s is larger than 64 KiB", path)
	}
	if data, err = fileform.Text(data); err != nil {
		return "", fmt.Errorf("%s is %w", path, err)
	}
	if err := CheckMailTemplate(string(data)); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(data), nil
}

// notify checks that every target has what it needs.
func (k *checker) notify() {
	names := map[string]bool{}
	named := func(key, name string) {
		if name != "" && names[name] {
			k.reject(fmt.Sprintf("another target is called %q", name), "give each target a unique name, even across kinds", key+".name")
		}
		names[name] = true
	}
	need := func(key, name, value, why string) {
		if value == "" && !k.isSet(key+"."+name) {
			k.reject("is missing", "add it"+why, key+"."+name, key)
		}
	}
	for i, e := range k.c.Notify.Email {
		key := fmt.Sprintf("notify.email.%d", i)
		named(key, e.Name)
		if err := CheckMailTemplate(e.Subject); err != nil {
			k.reject(err.Error(), "fix the template. "+fieldsDoc, key+".subject")
		}
		switch {
		case e.TLS == "none" && e.Username != "":
			k.reject("a password is not sent without TLS", "remove username, or write starttls", key+".tls", key+".username")
		case e.TLS == "none":
			k.warn("mail is sent unencrypted, and the server's identity is not verified", "write starttls if the server supports it", key+".tls")
		}
		if e.Username != "" {
			need(key, "password_file", e.PasswordFile, ", or remove username")
		} else if e.PasswordFile != "" {
			k.reject("has no effect without a user name", "add username, or remove it", key+".password_file")
		}
	}
	for i, s := range k.c.Notify.SNMP {
		key := fmt.Sprintf("notify.snmp.%d", i)
		named(key, s.Name)
		k.snmp(key, s, need)
	}
	for i, w := range k.c.Notify.Webhook {
		key := fmt.Sprintf("notify.webhook.%d", i)
		named(key, w.Name)
		switch secret := key + ".url_file"; {
		case w.IsChat() && w.URLFile == "" && !k.isSet(secret):
			k.rejectInFavourOf(secret, "is that of a chat, whose URL must be given as a secret",
				fmt.Sprintf("leave url out, and name a file in url_file, or add --secret notify.webhook.%s.url_file to 'haven config set'", w.Name), key+".format")
		case w.URL == "" && w.URLFile == "" && !k.isSet(key+".url") && !k.isSet(secret):
			k.rejectInFavourOf(secret, "is missing", "add it, or url_file", key+".url", key)
		case w.URL != "" && w.URLFile != "":
			k.rejectInFavourOf(secret, "cannot be set together with a secret URL", "keep either url or url_file", key+".url")
		case strings.HasPrefix(w.URL, "http:"):
			k.warn("events are sent unencrypted", "use https if the server supports it", key+".url")
		}
	}
}

// snmp checks that a target has the keys that its SNMP version needs, and none of the other version.
func (k *checker) snmp(key string, s SNMP, need func(key, name, value, why string)) {
	for _, part := range []struct{ name, value, version string }{
		{"community_file", s.CommunityFile, "v2c"},
		{"username", s.Username, "v3"},
		{"auth_password_file", s.AuthPasswordFile, "v3"},
		{"privacy_password_file", s.PrivacyPasswordFile, "v3"},
	} {
		switch {
		case part.version == s.Version:
			need(key, part.name, part.value, ": version "+s.Version+" needs it")
		case part.value != "":
			k.reject("has no effect with version "+s.Version, "remove it, or write version: "+part.version, key+"."+part.name)
		}
	}
	if s.Version == "v2c" {
		k.warn("v2c has no authentication or encryption: anyone on the network can read and forge events", "use v3 if the manager supports it", key+".version")
	}
}

// files lists the files that targets name.
func (n *Notify) files(add func(path string, kind fileKind, keys ...string)) {
	for i, e := range n.Email {
		key := fmt.Sprintf("notify.email.%d.", i)
		add(e.CAFile, caBundle, key+"ca_file")
		add(e.PasswordFile, secretLine, key+"password_file")
		add(e.BodyFile, mailBody, key+"body_file")
	}
	for i, s := range n.SNMP {
		key := fmt.Sprintf("notify.snmp.%d.", i)
		add(s.CommunityFile, secretLine, key+"community_file")
		add(s.AuthPasswordFile, secretLine, key+"auth_password_file")
		add(s.PrivacyPasswordFile, secretLine, key+"privacy_password_file")
	}
	for i, w := range n.Webhook {
		key := fmt.Sprintf("notify.webhook.%d.", i)
		add(w.URLFile, secretLine, key+"url_file")
		add(w.SecretFile, secretLine, key+"secret_file")
		add(w.ProxyFile, secretLine, key+"proxy_file")
		add(w.CAFile, caBundle, key+"ca_file")
	}
}
