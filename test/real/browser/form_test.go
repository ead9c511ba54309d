package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven/internal/client"
)

// field selects the control of a setting, and row the control with its label and notes.
func field(key string) string { return fmt.Sprintf(`[data-setting=%q]`, key) }
func row(key string) string   { return fmt.Sprintf(`.setting[data-key=%q]`, key) }

// holds is an expression for the value of a setting's control.
func holds(key, text string) string {
	return fmt.Sprintf(`document.querySelector(%q)?.value === %q`, field(key), text)
}

// openSettings opens the Settings view. The page may be refused.
func (s *suite) openSettings(t *testing.T, at *site) *tab {
	t.Helper()
	p := s.open(t, at.URL+"/#/settings")
	p.allow(`status of 40[09]`)
	p.until("the form is there", `document.querySelector("#settings")`)
	return p
}

// fill replaces the text of a field by keyboard. In a list of choices, it picks by the first letters.
func (p *tab) fill(key, text string) {
	p.t.Helper()
	p.until(key+" has the focus", fmt.Sprintf(`((e) => (e?.focus(), e?.select?.(), e && e === document.activeElement))(document.querySelector(%q))`, field(key)))
	p.do(chromedp.KeyEvent(kb.Backspace + text))
}

// press presses a button by keyboard.
func (p *tab) press(selector string) {
	p.t.Helper()
	p.until(selector+" has the focus", fmt.Sprintf(`((e) => (e?.focus(), e && e === document.activeElement))(document.querySelector(%q))`, selector))
	p.do(chromedp.KeyEvent(kb.Enter))
}

// review asks to save, and waits until the preview has these lines.
func (p *tab) review(lines ...string) {
	p.t.Helper()
	p.press("#settings-save")
	for _, line := range lines {
		p.until("the preview has "+line, says("#ask", line))
	}
}

// confirm saves what the preview shows.
func (p *tab) confirm() {
	p.t.Helper()
	p.press("#ask button[type=submit]")
	p.until("it is saved", `!document.querySelector("#ask").open && document.querySelector("#settings-save").disabled && `+says("#told", "Saved as version"))
}

// onPhone checks the page at the size of a phone.
func (p *tab) onPhone(picture string) {
	p.t.Helper()
	p.size(390, 844)
	p.fits()
	p.picture(picture)
	p.size(1280, 800)
}

// post sends a request to the master.
func (s *suite) post(t *testing.T, path string, body, answer any) {
	t.Helper()
	st, err := s.status(t)
	if err == nil {
		err = s.client.Post(t.Context(), st.Master, path, body, answer)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// stored checks values of the cluster's settings; "" means not set.
func (s *suite) stored(t *testing.T, want map[string]string) {
	t.Helper()
	var got client.Settings
	if err := s.client.Get(t.Context(), s.cluster.Hosts()[0].ID, client.PathConfig, &got); err != nil {
		t.Fatal(err)
	}
	for key, value := range want {
		if got.Values[key] != value {
			t.Errorf("%s is %q, want %q", key, got.Values[key], value)
		}
	}
}

// hidden checks that a secret is neither in the page nor in any answer that it was given.
func (s *suite) hidden(p *tab, secret string) {
	p.t.Helper()
	p.view("#/audit", "Audit")
	p.view("#/settings", "Settings")
	for _, path := range []string{client.PathConfig, client.PathConfigHistory} {
		eval[string](p, fmt.Sprintf(`fetch(%q).then((r) => r.text())`, path))
	}
	if !s.admin.answers.contains("secret:") || s.admin.answers.contains(secret) {
		p.t.Errorf("the answers must name secrets, and must not contain %q", secret)
	}
	if eval[bool](p, fmt.Sprintf(`[document.body.outerHTML, ...[...document.querySelectorAll("input")].map((e) => e.value)].join().includes(%q)`, secret)) {
		p.t.Errorf("the page still contains %q", secret)
	}
}
