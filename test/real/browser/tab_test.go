package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// tab is a page that is open. It takes down all that the browser complains of: errors of
// scripts, breaches of the content-security policy, and requests that failed.
type tab struct {
	t   testing.TB
	ctx context.Context

	mu         sync.Mutex
	complaints []string
	allowed    *regexp.Regexp
}

// open opens the page in a tab of its own. When the test is over, nothing but what is
// allowed may have been complained of.
func (s *suite) open(t testing.TB, url string) *tab {
	t.Helper()
	ctx, end := chromedp.NewContext(s.browser)
	p := &tab{t: t, ctx: ctx}
	t.Cleanup(func() {
		if t.Failed() {
			p.picture("failed " + t.Name())
		}
		end()
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, c := range p.complaints {
			if p.allowed == nil || !p.allowed.MatchString(c) {
				t.Errorf("the browser complains: %s", c)
			}
		}
	})
	if err := chromedp.Listen(ctx, p.hear); err != nil {
		t.Fatal(err)
	}
	p.size(1280, 800)
	p.do(chromedp.Navigate(url))
	return p
}

func (p *tab) hear(event any) {
	text := ""
	switch e := event.(type) {
	case *cdplog.EventEntryAdded:
		if e.Entry.Level == "error" || e.Entry.Level == "warning" {
			text = fmt.Sprintf("%s: %s %s", e.Entry.Source, e.Entry.Text, e.Entry.URL)
		}
	case *runtime.EventExceptionThrown:
		text = "exception: " + e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			text += " " + x.Description
		}
	case *runtime.EventConsoleAPICalled:
		text = "console: " + string(e.Type)
		for _, a := range e.Args {
			text += " " + string(a.Value) + a.Description
		}
	}
	if text != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.complaints = append(p.complaints, text)
	}
}

// allow names what the browser may complain of in this test.
func (p *tab) allow(pattern string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.allowed = regexp.MustCompile(pattern)
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("%v; the page says:\n%s", err, p.text())
	}
}

// text is what the page says, for messages.
func (p *tab) text() string {
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.body.innerText`))
	if err != nil {
		return err.Error()
	}
	return text
}

func eval[T any](p *tab, script string) T {
	p.t.Helper()
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%s: %v", script, err)
	}
	return v
}

// until waits until an expression is true in the page.
func (p *tab) until(what, expression string) {
	p.t.Helper()
	limit, tick := time.NewTimer(patience), time.NewTicker(50*time.Millisecond)
	defer limit.Stop()
	defer tick.Stop()
	for !eval[bool](p, "Boolean("+expression+")") {
		select {
		case <-limit.C:
			p.t.Fatalf("waited %s in vain until %s; the page says:\n%s", patience, what, p.text())
		case <-tick.C:
		}
	}
}

// says is an expression for what a part of the page says.
func says(selector, words string) string {
	return fmt.Sprintf(`(document.querySelector(%q)?.innerText ?? "").replace(/\s+/g, " ").includes(%q)`, selector, words)
}

// view goes to a view by its address and waits for it.
func (p *tab) view(address, title string) {
	p.t.Helper()
	eval[chromedp.Void](p, fmt.Sprintf(`location.hash = %q`, address))
	p.until("the view "+address+" is there", fmt.Sprintf(`document.querySelector("#title")?.innerText === %q && !/(Asking|Loading) …/.test(document.querySelector("#view").innerText)`, title))
}

func (p *tab) click(selector string) {
	p.t.Helper()
	p.until(selector+" is there", fmt.Sprintf(`document.querySelector(%q)`, selector))
	p.do(chromedp.Click(chromedp.CSS(selector)))
}

func (p *tab) write(selector, text string) {
	p.t.Helper()
	p.do(chromedp.SendKeys(chromedp.CSS(selector), text))
}

func (p *tab) size(width, height int64) {
	p.t.Helper()
	p.do(chromedp.EmulateViewport(width, height))
}

// dark has the page shown as on a dark desktop, or on a light one.
func (p *tab) dark(dark bool) {
	p.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	p.prefer("prefers-color-scheme", scheme)
}

// prefer sets one of the user's preferences, and resets the others.
func (p *tab) prefer(feature, value string) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: feature, Value: value}}})
		return err
	}))
}

// onLoad runs a script at the start of every later page load.
func (p *tab) onLoad(script string) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
		return err
	}))
}

// picture keeps a picture of what is seen, if pictures are wanted.
func (p *tab) picture(name string) {
	if *pictures == "" {
		return
	}
	data, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	if err == nil {
		data, err = withPalette(data)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(*pictures, regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(name), "-")+".png"), data, 0o644)
	}
	if err != nil {
		p.t.Errorf("take picture %s: %v", name, err)
	}
}

// fits checks that nothing is wider than the page, which people would have to scroll
// sideways for.
func (p *tab) fits() {
	p.t.Helper()
	wide := eval[[]string](p, `[...document.querySelectorAll("body *")].filter((e) => e.checkVisibility() && !e.closest(".unseen, .skip, thead") && e.getBoundingClientRect().right > innerWidth + 1).map((e) => e.tagName + "." + e.className + " " + e.innerText.slice(0, 40)).slice(0, 5)`)
	if scrolls := eval[bool](p, `document.documentElement.scrollWidth > innerWidth`); scrolls || len(wide) > 0 {
		p.t.Errorf("%s is wider than its page: %q", eval[string](p, `location.hash`), wide)
	}
}

// named lists the roles of what a person can use or go to.
var named = map[string]bool{
	"button": true, "link": true, "textbox": true, "searchbox": true, "combobox": true, "checkbox": true, "spinbutton": true, "table": true, "dialog": true,
	"navigation": true, "region": true, "columnheader": true, "rowheader": true, "article": true,
}

// accessible checks that all that can be used has a name that is read aloud, that ids are
// unique, and that headings leave out no level.
func (p *tab) accessible() {
	p.t.Helper()
	here := eval[string](p, `location.hash`)
	tree, err := chromedp.Run(p.ctx, func(ctx context.Context, t *chromedp.Target) (accessibility.GetFullAXTreeResult, error) {
		return cdp.Call(ctx, t, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	})
	if err != nil {
		p.t.Fatalf("read accessibility tree: %v", err)
	}
	seen := 0
	for _, n := range tree.Nodes {
		if n.Ignored || !named[axText(n.Role)] {
			continue
		}
		seen++
		if strings.TrimSpace(axText(n.Name)) == "" {
			p.t.Errorf("%s: a %s has no name", here, axText(n.Role))
		}
	}
	if seen < 4 { // as a small dialog has
		p.t.Errorf("%s: only %d named things in the accessibility tree", here, seen)
	}
	if twice := eval[[]string](p, `[...document.querySelectorAll("[id]")].map((e) => e.id).filter((id, i, all) => all.indexOf(id) !== i)`); len(twice) > 0 {
		p.t.Errorf("%s: ids are there twice: %q", here, twice)
	}
	levels := eval[[]int](p, `[...document.querySelectorAll("h1, h2, h3, h4")].filter((e) => e.checkVisibility()).map((e) => Number(e.tagName[1]))`)
	for i, level := range levels {
		if i > 0 && level > levels[i-1]+1 {
			p.t.Errorf("%s: headings leave out a level: %v", here, levels)
		}
	}
}

func axText(v *accessibility.Value) string {
	text := ""
	if v != nil && json.Unmarshal(v.Value, &text) != nil {
		return ""
	}
	return text
}
