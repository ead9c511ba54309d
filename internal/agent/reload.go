package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/notify"
)

// Reload reads the secrets, gossip keys and certificates again. If one is unusable, the old value stays in
// use; the problem is returned, logged and sent as a notification. configuration is the caller's error
// from checking the configuration file, or nil, and is reported in the same way. Reload takes a few
// seconds at most, unless the file system hangs.
func (a *Agent) Reload(configuration error) (problems []error) {
	if configuration != nil {
		problems = append(problems, fmt.Errorf("configuration: %w", configuration))
	}
	changed := 0
	if a.d.Secrets != nil {
		for _, f := range a.d.Secrets.Reload() {
			switch {
			case f.Err != nil:
				problems = append(problems, fmt.Errorf("secret in %s: %w", f.Path, f.Err))
			case f.Changed:
				changed++
				a.log.Info("reloaded a changed secret", "file", f.Path)
			}
		}
	}
	if changed > 0 { // Trying an unchanged password again could lock the account.
		a.power.Retest()
	}
	if a.d.RereadGossipKeys != nil {
		other, err := a.keyring.Reload()
		if other {
			changed++
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("gossip keys: %w", err))
		}
	}
	if err := a.settings.RereadAllowed(context.Background()); err != nil && configuration == nil {
		problems = append(problems, fmt.Errorf("allowed_programs: %w", err))
	}
	if err := a.d.Credentials.Reload(); err != nil {
		problems = append(problems, fmt.Errorf("certificates: %w", err))
	}
	a.join.Wake()
	for _, p := range problems {
		a.log.Error("reload failed; the previous value stays in use", "error", p)
	}
	a.log.Info("reloaded", "changed", changed, "problems", len(problems))
	a.notifyReload(problems)
	return problems
}

// maxReloadProblems is how many problems of one reload the notification lists.
const maxReloadProblems = 3

func (a *Agent) notifyReload(problems []error) {
	if len(problems) == 0 {
		return
	}
	var words []string
	for _, p := range problems[:min(len(problems), maxReloadProblems)] {
		words = append(words, strings.ReplaceAll(p.Error(), "\n", " "))
	}
	text := fmt.Sprintf("the reload on %s failed, and the previous values stay in use: %s", a.d.Host, strings.Join(words, "; "))
	if more := len(problems) - maxReloadProblems; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	a.notices.Notify(notify.Event{
		Kind: notify.KindReloadBad, Host: a.d.Host, Text: text,
		ID: notify.NewID(notify.KindReloadBad, string(a.d.Host), time.Now().UTC().Format(time.RFC3339)),
	})
}
