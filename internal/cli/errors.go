package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/suggest"
)

// usageError is returned when the command line is wrong.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// exitError is returned when an error has an exit code of its own.
type exitError struct {
	code int
	error
}

func (e exitError) Unwrap() error { return e.error }

// rewordedError replaces the text of an error, which errors.Is and errors.As still find.
type rewordedError struct {
	text  string
	cause error
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.cause }

// errorText is an error as the operator reads it, without the names of system calls and Go's terms.
func errorText(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*fs.PathError](err); ok && !strings.Contains(text, "cannot "+e.Error()) {
		text = strings.Replace(text, e.Error(), e.Path+": "+e.Err.Error(), 1)
		text = strings.Replace(text, e.Path+": "+e.Path+": ", e.Path+": ", 1)
	}
	return strings.NewReplacer(context.Canceled.Error(), "interrupted", context.DeadlineExceeded.Error(), "timed out").Replace(text)
}

// notFound is the error for a name that is not among the candidates.
func notFound(noun, name string, candidates []string) error {
	return rewordedError{fmt.Sprintf("there is no %s %q%s", noun, name, suggest.Hint(name, candidates)), haven.ErrNotFound}
}

// hostArg parses a host name on the command line.
func hostArg(name string) (haven.HostID, error) {
	host, err := haven.ParseHostID(name)
	if err == nil {
		return host, nil
	}
	if near, err := haven.ParseHostID(strings.ToLower(strings.ReplaceAll(name, "_", "-"))); err == nil {
		return "", usagef("%q is not a valid host name; did you mean %q?", name, near)
	}
	return "", usagef("%q is not a valid host name: use 1 to 63 of a-z, 0-9, '.' and '-', starting and ending with a letter or digit", name)
}

// namedObject is a host, VM or token that the command line names.
type namedObject struct{ noun, name string }

// namesIn finds the hosts, VMs and tokens on a command line, by the placeholders HOST and VM of its
// usage line and the flags whose value is a `host`.
func namesIn(c *cobra.Command, args []string) []namedObject {
	var all []namedObject
	nouns := map[string]string{"HOST": "host", "VM": "VM"}
	if c.CommandPath() == "haven token revoke" {
		nouns["NAME"] = "token"
	}
	usage := placeholders(c)
	if slices.Equal(usage, []string{"VM…", "[HOST]"}) && len(args) > 1 { // The command has checked the last argument.
		usage, args = usage[:1], args[:len(args)-1]
	}
	for i, p := range usage {
		noun := nouns[regexp.MustCompile(`^[\[{]|(\.\.\.|…| \| --.*)?[]}]?$`).ReplaceAllString(p, "")]
		for j := i; noun != "" && j < len(args) && (j == i || strings.HasSuffix(p, "…") || strings.Contains(p, "...")); j++ {
			all = append(all, namedObject{noun, args[j]})
		}
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		if value, _ := pflag.UnquoteUsage(f); f.Name != "server" && (value == "host" || value == "hosts") {
			for name := range strings.SplitSeq(strings.Trim(f.Value.String(), "[]"), ",") {
				all = append(all, namedObject{"host", name})
			}
		}
	})
	return all
}

// explainNames adds a suggestion when the agent has rejected a command that has an unknown name.
// The exit code stays the same.
func (a *app) explainNames(c *cobra.Command, args []string, err error) error {
	answer, ok := errors.AsType[*client.Error](err)
	to := a.targets[c]
	if !ok || to == nil || !slices.Contains([]int{http.StatusNotFound, http.StatusBadRequest, http.StatusConflict}, answer.Status) {
		return err
	}
	for _, n := range namesIn(c, args) {
		known := to.names(c.Context(), n.noun)
		if len(known) == 0 || slices.Contains(known, n.name) || strings.Contains(err.Error(), "did you mean") {
			continue
		}
		hint := suggest.Hint(n.name, known)
		bare := strings.HasSuffix(err.Error(), haven.ErrNotFound.Error()) // The agent says no more than that.
		if (hint != "" || bare) && answer.Status == http.StatusNotFound && !strings.Contains(err.Error(), "\n") {
			return rewordedError{notFound(n.noun, n.name, known).Error(), err}
		}
		return rewordedError{err.Error() + hint, err}
	}
	return err
}

// names returns the names of the cluster's hosts, tokens or VMs, as noun selects. For VMs it also
// returns their UUIDs. It returns nil if the agent does not answer.
func (t *target) names(ctx context.Context, noun string) []string {
	path, hasNames := map[string]string{"host": "/v1/hosts", "VM": pathVMNames, "token": client.PathTokens}[noun]
	if !hasNames {
		return nil
	}
	entries, err := fetch[[]struct{ Host, Name, VM string }](ctx, t, path)
	if err != nil {
		return nil
	}
	var names []string
	for _, e := range entries {
		if noun == "host" {
			names = append(names, e.Host)
		} else {
			names = append(names, e.Name, e.VM)
		}
	}
	return names
}
