package webhook

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/notify"
)

// Format is the form of a request's body.
type Format string

// The formats.
const (
	JSON  Format = "json"  // a Document
	Slack Format = "slack" // also for Mattermost and Discord
	Teams Format = "teams"
	Text  Format = "text" // for ntfy
)

func (f Format) isChat() bool { return f != JSON && f != "" }

// ChatGap is the time between two messages to a chat. Slack allows one a second, and Teams four.
const ChatGap = time.Second

// Limits of a message's text after escaping, in bytes.
const (
	maxMarkdown     = 2000 // Discord refuses more characters.
	maxSlackSection = 3000
	maxTeamsText    = 2000 // Teams accepts 28 KB. One byte can become six JSON characters of two bytes each in UTF-16.
	maxPlainText    = 4000 // From 4096 bytes, ntfy makes an attachment.
)

// zeroWidthSpace breaks up a sequence that a service would interpret, and for which it has no escape.
const zeroWidthSpace = "\u200b"

type object = map[string]any

// encode returns the body of a request, and the headers that describe it.
func (f Format) encode(m notify.Message) ([]byte, http.Header, error) {
	var doc any
	switch f {
	case JSON, "":
		doc = document(m)
	case Slack:
		doc = slackMessage(m)
	case Teams:
		doc = teamsMessage(m)
	case Text:
		header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}}
		if m.Severity == notify.Critical {
			header.Set("X-Priority", "high")
		}
		return []byte(strings.Join(chatLines(m, maxPlainText, linkBreaker(m)), "\n")), header, nil
	default:
		return nil, nil, fmt.Errorf("unknown format %q", f)
	}
	body, err := json.Marshal(doc)
	return body, http.Header{"Content-Type": {"application/json"}}, err
}

// slackMessage returns a payload with the message in two forms. Slack shows the plain-text block.
// Mattermost and Discord show the text field, which they always parse as Markdown.
func slackMessage(m notify.Message) object {
	entities := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	lines := chatLines(m, maxSlackSection, func(w word) string { return entities.Replace(w.text) })
	section := object{"type": "plain_text", "emoji": false, "text": strings.Join(lines, "\n")}
	return object{
		"text":         strings.Join(chatLines(m, maxMarkdown, quoteMarkdown), "\n"),
		"blocks":       []object{{"type": "section", "text": section}},
		"unfurl_links": false,
		"unfurl_media": false,
	}
}

var (
	// ordinaryWord matches a word that no dialect of Markdown takes for markup, a link or an emoji.
	ordinaryWord = regexp.MustCompile(`^[\pL\pM\pN'"(),/=%+-]*(\d((\.\d+){1,2}|(:\d\d){1,2})\)?)?[.,:;?…]*$`)
	// linkPart matches the punctuation by which clients recognise a domain, a URL or an IP address.
	linkPart = regexp.MustCompile(`\.\pL{2}|:/|\.\d+\.`)
	// setting matches an argument of 'haven config set'.
	setting        = regexp.MustCompile(`^[a-z_]+(\.[\w-]+)+=[\w:-]+$`)
	discordWebhook = regexp.MustCompile(`^(\w+\.)?discord(app)?\.com/api(/v\d+)?/webhooks/\d+/[^/]+/?$`)
)

// quoteMarkdown wraps a word that could be markup in a code span, because Slack, Mattermost and
// Discord have no escape character in common. Characters that are special even inside a code span are
// replaced with look-alikes, or in a command with what a shell reads as the same character.
func quoteMarkdown(w word) string {
	if ordinaryWord.MatchString(w.text) {
		return w.text
	}
	lookAlikes := map[rune]string{'`': "ˋ", '<': "‹", '>': "›", '@': "＠"}
	var span strings.Builder
	for i, r := range w.text {
		lookAlike, special := lookAlikes[r]
		switch {
		case !special:
			span.WriteRune(r)
		case w.inCommand && r == '@':
			span.WriteString("@" + w.separator())
		case w.inCommand && quotedAfter(w.quoted, w.text[:i]):
			fmt.Fprintf(&span, `'$'\x%02x''`, r)
		default:
			span.WriteString(lookAlike)
		}
	}
	return "`" + span.String() + "`"
}

// linkBreaker returns an escape that keeps ntfy's apps from making a link of a word. In a command, it leaves the
// event's host and a fence device's setting readable, because only an admin chooses those names. In other
// events, a VM's name could imitate a setting.
func linkBreaker(m notify.Message) func(word) string {
	aboutDevice := m.Kind == notify.KindDeviceBad
	return func(w word) string {
		fromAdmin := w.text == string(m.Host) || (aboutDevice && setting.MatchString(w.text))
		if w.inCommand && fromAdmin {
			return w.text
		}
		return linkPart.ReplaceAllStringFunc(w.text, func(part string) string { return part[:1] + w.separator() + part[1:] })
	}
}

// slackEndpoint returns the URL that accepts Slack's format. Discord needs "/slack" appended to its webhook URL.
func slackEndpoint(u *url.URL) *url.URL {
	if discordWebhook.MatchString(u.Host + u.Path) {
		return u.JoinPath("slack")
	}
	return u
}

func breakBraces(w word) string { return strings.ReplaceAll(w.text, "{", "{"+w.separator()) }

// teamsMessage returns an Adaptive Card. Unlike a TextBlock, a TextRun has no Markdown. It only
// expands {{DATE()}} and {{TIME()}}.
func teamsMessage(m notify.Message) object {
	var body []object
	for i, line := range chatLines(m, maxTeamsText, breakBraces) {
		run := object{"type": "TextRun", "text": line}
		if i == 0 {
			run["weight"] = "Bolder"
		}
		body = append(body, object{"type": "RichTextBlock", "inlines": []object{run}})
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": body}
	return object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}}}
}
