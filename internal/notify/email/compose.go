package email

import (
	"bytes"
	"cmp"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net/mail"
	"strings"
	"time"

	template "github.com/DataDog/datadog-agent/pkg/template/text"

	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	defaultSubject = `[{{.Cluster}}] {{.Title}}{{if .Reminder}} (reminder){{end}}`
	defaultBody    = `{{.Text}}
{{if .Do}}
What to do:
  {{.Do}}
{{end}}{{if .Summary}}
{{.Summary}}{{end}}
Cluster:  {{.Cluster}}
Event:    {{.Kind}} ({{.Severity}})
{{- if .Host}}
Host:     {{.Host}}{{end}}
{{- if .VM}}
VM:       {{if .VMName}}{{.VMName}}{{else}}{{.VM}}{{end}}{{end}}
{{- if .Incident}}
Incident: {{.Incident}}{{end}}
Time:     {{.Time}}
Sent by:  {{.By}}
{{- if .Count}}
Count:    {{.Count}} times since the last mail{{end}}
{{- if .Dropped}}
Dropped:  {{.Dropped}} (older or less urgent events that were not sent){{end}}
ID:       {{.ID}}
`
)

// Fields returns the values that templates may use. A field that does not apply is empty.
func Fields(m notify.Message) map[string]string {
	f := map[string]string{
		"ID": m.ID, "Kind": m.Kind, "Severity": m.Severity.String(), "Cluster": m.Cluster, "By": string(m.By),
		"Host": string(m.Host), "VM": string(m.VM), "Incident": string(m.Incident), "Time": m.Time.UTC().Format(time.RFC3339),
		"Title": cmp.Or(m.Title, m.Kind), "VMName": m.VMName, "Text": m.Text, "Do": m.Do, "Reminder": "", "Count": "", "Dropped": "", "Summary": summary(m),
	}
	for _, also := range m.Also {
		f["Do"] += "\n  Also: " + also
	}
	if m.Reminder {
		f["Reminder"] = "reminder"
	}
	if m.Count > 1 {
		f["Count"] = fmt.Sprint(m.Count)
	}
	if m.Dropped > 0 {
		f["Dropped"] = fmt.Sprint(m.Dropped)
	}
	return f
}

func summary(m notify.Message) string {
	if len(m.Summary) == 0 {
		return ""
	}
	var b strings.Builder
	for _, k := range m.Summary {
		fmt.Fprintf(&b, "%6d  %s\n", k.Count, k.Kind)
	}
	b.WriteString("\nThe most severe:\n")
	for _, e := range m.First {
		fmt.Fprintf(&b, "  %s %s: %s\n", e.Time.UTC().Format(time.RFC3339), e.Severity, e.Text)
	}
	return b.String()
}

func parse(name, text, preset string) (*template.Template, error) {
	if text == "" {
		text = preset
	}
	t, err := template.New(name).Option("missingkey=error").Parse(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if err := t.Execute(&bytes.Buffer{}, Fields(notify.Message{})); err != nil {
		return nil, fmt.Errorf("try %s: %w", name, err)
	}
	return t, nil
}

// Size limits of a mail, in bytes. An encoded header line may have at most 998.
const (
	maxSubject = 250
	maxBody    = 64 << 10
)

// compose returns the complete mail. An event cannot inject a header, because line breaks are removed
// from header values, and the subject is truncated and encoded.
func (s *Sender) compose(m notify.Message) ([]byte, error) {
	var subject, body bytes.Buffer
	if err := s.subject.Execute(&subject, Fields(m)); err != nil {
		return nil, err
	}
	if err := s.body.Execute(&body, Fields(m)); err != nil {
		return nil, err
	}
	thread := s.id(m.Cluster, m.Thread())
	var out bytes.Buffer
	header := func(name, value string) { fmt.Fprintf(&out, "%s: %s\r\n", name, singleLine(value)) }
	header("From", s.cfg.From)
	fmt.Fprintf(&out, "To: %s\r\n", strings.Join(s.cfg.To, ",\r\n "))
	header("Subject", mime.QEncoding.Encode("utf-8", plain.Abbreviate(singleLine(subject.String()), maxSubject)))
	header("Date", m.Time.UTC().Format(time.RFC1123Z))
	header("Message-ID", s.messageID(m))
	header("In-Reply-To", thread)
	header("References", thread)
	header("Auto-Submitted", "auto-generated")
	header("MIME-Version", "1.0")
	header("Content-Type", "text/plain; charset=utf-8")
	header("Content-Transfer-Encoding", "quoted-printable")
	header("X-Haven-Event", mime.QEncoding.Encode("utf-8", m.ID))
	header("X-Haven-Severity", m.Severity.String())
	out.WriteString("\r\n")
	w := quotedprintable.NewWriter(&out)
	text := strings.ReplaceAll(plain.Abbreviate(body.String(), maxBody), "\r\n", "\n")
	if _, err := w.Write([]byte(strings.ReplaceAll(text, "\n", "\r\n"))); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// singleLine replaces line breaks and other ASCII control characters with spaces.
func singleLine(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s)
}

// bareAddress reports whether a is an ASCII address without a display name, as SMTP commands require.
func bareAddress(a string) bool {
	got, err := mail.ParseAddress(a)
	return err == nil && got.Name == "" && got.Address == a && !strings.ContainsFunc(a, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("<>\"", r) })
}
