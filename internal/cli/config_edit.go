package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

const (
	editPrefix = "haven-edit-"
	editHeader = `# The cluster's settings. Save and quit to apply them; an empty file cancels.
# A key that you delete gets its default. Comments are not stored.
# Never type a password here: write "secret:NAME", and you are asked for it.
`
)

func (a *app) configEdit() *cobra.Command {
	cmd := &cobra.Command{
		Use: "edit", Short: "Change the settings in a text editor", Args: cobra.NoArgs,
		Long: `Open the settings in $VISUAL or $EDITOR, and apply what you change as one
change. What others change meanwhile is kept. If you both change one key,
nothing is applied, and the file shows both values.

After a mistake you can edit again. An edit that was not applied stays in a file
that only you can read, and --resume continues with it. The file has no secrets:
write secret:NAME for a new one, and it is asked for.`,
		Example: "  haven config edit\n  haven config edit --resume /var/tmp/haven-edit-1234/settings.yaml",
	}
	e := &settingsEdit{changeFlags: a.changeFlags(cmd), secrets: secretFlag(cmd)}
	cmd.Flags().StringVar(&e.path, "resume", "", "continue with the `file` of an edit that was not applied")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if e.editor = a.env("VISUAL", a.Getenv("EDITOR")); e.editor == "" {
			if a.Terminal == nil {
				return usagef("there is no terminal for an editor; in a script, use 'haven config set' or 'haven config apply'")
			}
			e.editor = `"$(command -v editor || command -v vi || echo nano)"`
		}
		if err := e.open(cmd.Context()); err != nil {
			return err
		}
		done, err := e.run(cmd.Context())
		if done {
			return errors.Join(err, os.RemoveAll(filepath.Dir(e.path)))
		}
		fmt.Fprintf(a.Stderr, "Your edit is saved. To continue, run: haven config edit --resume %s\n", plain.ShellQuote(e.path))
		return err
	}
	return cmd
}

// settingsEdit is one run of 'haven config edit'. Its file has a private directory, which also takes
// the editor's swap files.
type settingsEdit struct {
	*changeFlags
	secrets      *[]string
	editor, path string
	// base holds the settings from which the file was generated.
	base config.Settings
}

func (e *settingsEdit) basePath() string { return filepath.Join(filepath.Dir(e.path), "base.json") }

// open writes the current settings to a new file, or reads the base of the one that is resumed.
func (e *settingsEdit) open(ctx context.Context) error {
	view, err := e.editableSettings(ctx)
	if err != nil {
		return err
	}
	if e.path == "" {
		dir, err := os.MkdirTemp(e.a.env("TMPDIR", "/var/tmp"), editPrefix)
		if err != nil {
			return fmt.Errorf("cannot create a file for the editor: %w", err)
		}
		e.path = filepath.Join(dir, "settings.yaml")
		return e.write("", view.Values, view.Values)
	}
	if e.path, err = filepath.Abs(e.path); err != nil {
		return err
	}
	if _, err := os.Stat(e.path); err != nil {
		return fmt.Errorf("cannot resume the edit: %w", err)
	}
	data, err := os.ReadFile(e.basePath())
	if err != nil || json.Unmarshal(data, &e.base) != nil || !strings.HasPrefix(filepath.Base(filepath.Dir(e.path)), editPrefix) {
		return fmt.Errorf("%s was not saved by 'haven config edit'; use 'haven config apply' for other files", e.path)
	}
	if was, now := e.base["cluster"], view.Values["cluster"]; was != now {
		return fmt.Errorf("%s is an edit of cluster %s, not %s", e.path, was, now)
	}
	return nil
}

// write replaces the file and its base.
func (e *settingsEdit) write(remarks string, base, edited config.Settings) error {
	e.base = withoutMasked(base)
	data, err := json.Marshal(e.base)
	if err == nil {
		err = atomicfile.Write(e.path, append([]byte(editHeader+remarks), withoutMasked(edited).YAML()...))
	}
	if err != nil {
		return err
	}
	return atomicfile.Write(e.basePath(), data)
}

// withoutMasked leaves out the values that are hidden from the caller's role. An edit keeps them.
func withoutMasked(s config.Settings) config.Settings {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(key, value string) bool { return config.IsMasked(key) && strings.Contains(value, config.Masked) })
	return s
}

// run edits until the change is applied or the operator gives up. done means that the file is not needed any more.
func (e *settingsEdit) run(ctx context.Context) (done bool, err error) {
	a := e.a
	for {
		failed := e.runEditor()
		text, err := a.readSettingsFile(e.path)
		if err != nil {
			return false, errors.Join(failed, err)
		}
		untouched := string(text) == editHeader+string(e.base.YAML())
		if failed != nil {
			return untouched, failed
		}
		if onlyComments(text) {
			return true, errors.New("cancelled: the file is empty, and nothing was changed")
		}
		if err = e.apply(ctx, text); err == nil || untouched {
			return untouched || !e.dryRun, err
		}
		for line := range strings.SplitSeq(strings.TrimSpace(errorText(err)), "\n") {
			fmt.Fprintln(a.Stderr, sanitizeText(line))
		}
		if !e.askEditAgain(ctx) {
			return false, exitError{a.exitCode(err), rewordedError{"", err}} // It is printed already.
		}
	}
}

func onlyComments(text []byte) bool {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}

func (e *settingsEdit) askEditAgain(ctx context.Context) bool {
	if e.a.Terminal == nil || ctx.Err() != nil {
		return false
	}
	answer, err := e.a.Terminal.Line(ctx, "Edit again? [Y/n] ")
	return err == nil && strings.HasPrefix("yes", strings.ToLower(strings.TrimSpace(answer)))
}

// runEditor takes no context: an interrupt must not kill an editor that has unsaved text.
func (e *settingsEdit) runEditor() error {
	cmd := exec.Command("/bin/sh", "-c", e.editor+` "$1"`, "sh", e.path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = e.a.Stdin, e.a.Stderr, e.a.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the editor failed (%w), and nothing was changed; $VISUAL or $EDITOR chooses another", err)
	}
	return nil
}

// apply submits the file's changes on top of the settings as they are now.
func (e *settingsEdit) apply(ctx context.Context, text []byte) error {
	edited, err := config.ParseSettings(e.path, text)
	if err != nil {
		return err
	}
	return e.change(ctx, "", func(d *draft) error {
		merged, conflicts := d.next.Rebase(e.base, edited)
		if len(conflicts) > 0 {
			return e.conflict(d.next, merged, conflicts)
		}
		d.next = merged
		if err := e.a.readSecrets(ctx, d, *e.secrets); err != nil {
			return err
		}
		return e.a.askNewSecrets(ctx, d)
	})
}

// conflict merges concurrent changes by other operators into the file, and returns an error that lists the
// conflicts.
func (e *settingsEdit) conflict(current, merged config.Settings, conflicts []config.Change) error {
	lines := []string{"Somebody else changed the same keys meanwhile, so nothing was applied:"}
	for _, c := range conflicts {
		lines = append(lines, sanitizeText(fmt.Sprintf("  %s is now %s; yours is %s", c.Key, cmp.Or(c.Old, "unset"), cmp.Or(c.New, "unset"))))
	}
	lines = append(lines, "The file has your values, and their other changes. Saving it again applies yours.")
	if err := e.write("#\n# "+strings.Join(lines, "\n# ")+"\n", current, merged); err != nil {
		return err
	}
	return exitError{ExitRefused, errors.New(strings.Join(lines, "\n"))}
}
