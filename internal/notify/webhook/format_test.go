package webhook

import (
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// chatService reads a request as the service's documentation describes it.
type chatService struct {
	format Format
	// read returns the text that is shown, and false if the request is refused.
	read func(body []byte) (shown string, ok bool)
	// interpreted returns a part of that text which would not be shown as it is.
	interpreted func(shown string) string
}

func chatServices() map[string]chatService {
	return map[string]chatService{
		"Slack":                  {Slack, readSlack, regexp.MustCompile(`[<>]`).FindString},
		"Discord and Mattermost": {Slack, readDiscord, markdownIn},
		"Teams":                  {Teams, readTeams, regexp.MustCompile(`\{\{(DATE|TIME)`).FindString},
		"ntfy":                   {Text, readNtfy, regexp.MustCompile(`://|\w\.[a-z]{2}|(\d+\.){3}\d`).FindString},
	}
}

type element struct{ Type, Text string }

func readSlack(body []byte) (string, bool) {
	var m struct{ Blocks []struct{ Text element } }
	if json.Unmarshal(body, &m) != nil || len(m.Blocks) != 1 {
		return "", false
	}
	text := m.Blocks[0].Text
	return text.Text, text.Type == "plain_text" && utf8.RuneCountInString(text.Text) <= 3000
}

func readDiscord(body []byte) (string, bool) {
	var m element
	err := json.Unmarshal(body, &m)
	return m.Text, err == nil && utf8.RuneCountInString(m.Text) <= 2000
}

func readNtfy(body []byte) (string, bool) { return string(body), len(body) < 4096 && utf8.Valid(body) }

func readTeams(body []byte) (string, bool) {
	var m struct {
		Type        string
		Attachments []struct {
			ContentType string
			Content     struct{ Body []struct{ Inlines []element } }
		}
	}
	if json.Unmarshal(body, &m) != nil || m.Type != "message" || len(m.Attachments) != 1 {
		return "", false
	}
	var lines []string
	for _, block := range m.Attachments[0].Content.Body {
		if len(block.Inlines) != 1 || block.Inlines[0].Type != "TextRun" {
			return "", false
		}
		lines = append(lines, block.Inlines[0].Text)
	}
	return strings.Join(lines, "\n"), 2*len(body) <= 28000 && m.Attachments[0].ContentType == "application/vnd.microsoft.card.adaptive"
}

// markdownIn finds mentions and Slack's links anywhere, and other markup outside code spans. No user's or
// group's name begins with a quote.
func markdownIn(text string) string {
	outside := regexp.MustCompile(" `[^`\n]+`").ReplaceAllString(text, " code")
	return regexp.MustCompile(`[<>]|@($|[^'])`).FindString(text) + regexp.MustCompile("(?m)[`*_~|#$&[\\\\]|^[^A-Z]|[.:][a-z/]|:\\d{3,}:").FindString(outside)
}

// show posts a message to a local stand-in for the service.
func (c chatService) show(t *testing.T, m notify.Message) (shown string) {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var ok bool
		if shown, ok = c.read(body); !ok || (c.format == Text) == (r.Header.Get("Content-Type") == "application/json") {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer srv.Close()
	s := to(srv.URL)
	s.cfg.Format = c.format
	if err := s.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	return shown
}

func aboutVM(name string) notify.Message {
	m := blocked()
	m.Title, m.Text, m.Do = name+" stopped", name+" crashed.", "Run: haven vms "+name
	return m
}

func TestChatSaysWhatHappenedAndWhatToDo(t *testing.T) {
	const want = `CRITICAL in prod-a: db-1 stopped (reminder)
What happened: db-1 crashed. Also: web is on hold.
What to do: Run: haven vms db-1
Reported by kvm-01 at 2026-11-22 05:00:00 UTC. 2 other events could not be sent.`
	m := aboutVM("db-1")
	m.Dropped, m.First = 2, []notify.Event{m.Event, {Title: "web is on hold"}}
	for name, service := range chatServices() {
		if got := service.show(t, m); got != want {
			t.Errorf("%s shows:\n%s", name, got)
		}
	}
}

func TestFurtherAdviceHasLinesOfItsOwn(t *testing.T) {
	m := aboutVM("db-1")
	m.Text = strings.Repeat("Much has happened. ", 200)
	m.Also = []string{"h2 has failed. Run: haven fence confirm h2", "h3 is off. Run: haven fence on h3"}
	for name, service := range chatServices() {
		if got := service.show(t, m); !strings.Contains(got, "haven vms db-1\nAlso: "+m.Also[0]+"\nAlso: "+m.Also[1]+"\n") {
			t.Errorf("%s shows:\n%s", name, got)
		}
	}
}

func TestVMNamesStayText(t *testing.T) {
	undo := strings.NewReplacer("`", "", "ˋ", "", "‹", "<", "›", ">", "＠", "@", zeroWidthSpace, "")
	for _, vm := range hostileNames() {
		for name, service := range chatServices() {
			shown := service.show(t, aboutVM(vm))
			if part := service.interpreted(shown); part != "" {
				t.Errorf("%s interprets %q in:\n%s", name, part, shown)
			}
			if !strings.Contains(undo.Replace(html.UnescapeString(shown)), undo.Replace("What happened: "+vm+" crashed")) {
				t.Errorf("%s does not show the name %q:\n%s", name, vm, shown)
			}
		}
	}
}

func hostileNames() []string {
	return []string{
		"@everyone", "<!channel>", "<@123>", "<https://a.example|here>", "[here](https://a.example)", "www.example.org", "192.0.2.1",
		"*a b*", "_a_", "~town-square", "||a||", "# a", "- a", "1. a", "> a", ":fire:", "$x$", "a` *b* `c", "```", `a\ *b*`, "a&b",
		"{{{DATE(2026-01-01T00:00:00Z)}}", "数据库", "vm1:100:",
	}
}

// pasted returns the arguments that bash reads if the shown command after "run: " is pasted into it.
func pasted(t *testing.T, service, shown string) []string {
	t.Helper()
	_, advice, _ := strings.Cut(shown, "\nWhat to do: ")
	advice, _, _ = strings.Cut(advice, "\n")
	_, command, _ := strings.Cut(advice, "run: ")
	switch service {
	case "Slack":
		command = html.UnescapeString(command)
	case "Discord and Mattermost": // They show a code span without its backticks.
		command = strings.ReplaceAll(command, "`", "")
	}
	bash := exec.CommandContext(t.Context(), "bash", "-c", `printf '%s\n' `+command)
	bash.Dir = t.TempDir()
	out, err := bash.Output()
	if err != nil {
		t.Errorf("%s: bash cannot read %s: %v", service, command, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func TestCommandsCanBePasted(t *testing.T) {
	for _, vm := range append(hostileNames(), "db@prod", "it's <b>", "a. b,  c.de", "haven config set a.example=x") {
		m := aboutVM(vm)
		m.Do = "Try 'haven rebalance', which doesn't stop it. Then run: haven vm start " + plain.ShellQuote(vm) + " --to kvm-2.example.org"
		for name, service := range chatServices() {
			shown := service.show(t, m)
			if got := pasted(t, name, shown); !slices.Equal(got, []string{"haven", "vm", "start", vm, "--to", "kvm-2.example.org"}) {
				t.Errorf("%s: the command for %q becomes %q", name, vm, got)
			}
			if part := service.interpreted(shown); part != "" {
				t.Errorf("%s interprets %q in:\n%s", name, part, shown)
			}
		}
	}
}

func TestCommandForANewBMCKeyIsShownAsItIs(t *testing.T) {
	m := blocked()
	m.Kind, m.Host = notify.KindDeviceBad, "kvm-03.example.org"
	m.Do = strings.ReplaceAll(fencing.NewKeyAdvice("bmc", strings.Repeat("0f", 32), false), "{host}", string(m.Host))
	_, command, _ := strings.Cut(m.Do, "run: ")
	for name, service := range chatServices() {
		shown := service.show(t, m)
		if !strings.Contains(strings.ReplaceAll(shown, "`", ""), command) || !slices.Equal(pasted(t, name, shown), strings.Fields(command)) {
			t.Errorf("%s shows:\n%s", name, shown)
		}
	}
}

func TestLongMessagesFitAndKeepTheAdvice(t *testing.T) {
	for _, filler := range []string{"a ", "& ", "<<<<<<<<<<<<<<< ", "` ", "ü.de ", "x"} {
		for name, service := range chatServices() {
			m := aboutVM(strings.Repeat(filler, 4096))
			m.Also = []string{m.Do, m.Do, m.Do}
			shown := service.show(t, m)
			if !strings.Contains(shown, "…\nWhat to do: Run: haven vms") || service.interpreted(shown) != "" {
				t.Errorf("%s shows:\n%s", name, shown)
			}
		}
	}
}

// The requests are only built.
func TestOnlyDiscordURLsGetTheSlackSuffix(t *testing.T) {
	for where, want := range map[string]string{
		"https://discord.com/api/webhooks/1/t?thread_id=2": "/api/webhooks/1/t/slack?thread_id=2",
		"https://discord.com/api/webhooks/1/t/slack":       "/api/webhooks/1/t/slack",
		"https://chat.example/api/webhooks/1/t":            "/api/webhooks/1/t",
	} {
		s := to(where)
		s.cfg.Format = Slack
		if req, _, err := s.request(t.Context(), blocked()); err != nil || req.URL.RequestURI() != want {
			t.Errorf("%s: %v, %v", where, req, err)
		}
	}
}
