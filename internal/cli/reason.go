package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// promptAnnotation is the annotation of a flag whose value is prompted for on a terminal. The annotation holds the prompt.
const promptAnnotation = "haven-ask"

// actWithReasonPrompt is like addActionFlags, but the command prompts for the reason on a terminal. Without a terminal only a risky
// command requires --reason, so that suggested commands work as printed.
func (a *app) actWithReasonPrompt(cmd *cobra.Command, question string, risky bool) *actFlags {
	f := a.addActionFlags(cmd, "the reason, for the audit log (asked for on a terminal)")
	must(cmd.Flags().SetAnnotation("reason", promptAnnotation, []string{question}))
	if risky {
		cmd.Flag("reason").Usage = "the reason, for the audit log (required without a terminal)"
		must(cmd.MarkFlagRequired("reason"))
	}
	return f
}

// completeAuditFlags rejects placeholders in --reason and --by. For a command that has a prompt for
// its reason, it also asks for a missing reason and rejects an empty one.
func (a *app) completeAuditFlags(c *cobra.Command) error {
	reason, by := c.Flag("reason"), c.Flag("by")
	if reason == nil || by == nil {
		return nil
	}
	if question := reason.Annotations[promptAnnotation]; question != nil {
		text := strings.TrimSpace(reason.Value.String())
		q := questions{ctx: c.Context(), a: a, interactive: !reason.Changed && a.Terminal != nil}
		if reason.Changed || q.interactive {
			if q.askIfEmpty(&text, question[0], "--reason is empty; say why, for the audit log"); q.err != nil {
				return q.err
			}
			must(c.Flags().Set("reason", text))
		}
	}
	if err := refusePlaceholder("reason", reason.Value.String()); err != nil {
		return err
	}
	return refusePlaceholder("by", by.Value.String())
}

// refusePlaceholder rejects a placeholder that was copied from a usage line.
func refusePlaceholder(flag, value string) error {
	if slices.Contains([]string{"why", "how you know", "what you found", "what you checked", "name", "your name", "text", "...", "…"},
		strings.ToLower(strings.Trim(value, " <>"))) || value == "REASON" {
		return usagef("--%s %q is a placeholder; replace it with %s", flag, value, map[string]string{"by": "your name", "reason": "the real reason"}[flag])
	}
	return nil
}

// askName prompts for the operator's name, for actions that must be recorded under a person's name.
// It does not ask if sudo or a remote login already identifies the operator.
func (f *actFlags) askName(c *cobra.Command) error {
	if f.a.Terminal == nil || f.server != "" || f.a.Getenv("SUDO_USER") != "" {
		return nil
	}
	q := questions{ctx: c.Context(), a: f.a, interactive: true}
	if q.askIfEmpty(&f.by, "Your name, for the audit log", "no name was given; nothing was done"); q.err != nil {
		return q.err
	}
	return refusePlaceholder("by", f.by)
}
