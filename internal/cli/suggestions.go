package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/plain/suggest"
)

// No suggestion may be more destructive than what was typed, because people paste suggestions. A
// destructive command or flag is therefore offered only for an obvious typo of its own name.

// destructiveCommand reports whether a command stops VMs or hosts, ends their protection, or cannot be undone.
func destructiveCommand(c *cobra.Command) bool {
	names := []string{
		"confirm", "delete", "disarm", "discard", "off", "reboot", "release", "release-locks", "remove", "reset", "restore",
		"revoke", "roll", "rollback", "shutdown", "skip", "trust-bmc", "uninvite", "unprotect", "unset",
	}
	return slices.Contains(names, c.Name()) || c.CommandPath() == "haven nfs fence"
}

// destructiveFlag reports whether a flag overrides a check, or makes a command stop or delete more.
func destructiveFlag(name string) bool {
	names := []string{"apply", "erase", "force", "forget", "ignore", "now", "reboot", "rekey", "replace", "shutdown", "stop", "yes"}
	return slices.Contains(names, name) || strings.HasPrefix(name, "accept-")
}

// safeSuggestions returns the names that are closest to a word. A destructive one must be the only such
// name, and differ by one keystroke.
func safeSuggestions(word string, names []string, destructive func(string) bool) []string {
	near := suggest.Closest(word, names)
	if len(near) == 1 && len(word) > 2 && suggest.Distance(strings.ToLower(word), near[0]) <= 1 {
		return near
	}
	return slices.DeleteFunc(near, destructive)
}

// unknownCommand suggests a similar command of the group, or else one of that name in another group.
func unknownCommand(group *cobra.Command, word string) error {
	var names, synonyms []string
	destructive := map[string]bool{}
	for _, c := range group.Commands() {
		if !c.Hidden {
			names = append(names, c.Name())
			destructive[c.Name()] = destructiveCommand(c)
		}
		if slices.Contains(c.SuggestFor, word) {
			synonyms = append(synonyms, c.Name())
		}
	}
	near := synonyms
	if len(near) == 0 {
		near = safeSuggestions(word, names, func(name string) bool { return destructive[name] })
	}
	for i, name := range near {
		near[i] = "'" + group.CommandPath() + " " + name + "'"
	}
	elsewhere := harmlessCommandsNamed(group.Root(), word)
	if len(elsewhere) > 0 && len(elsewhere) <= 3 && (len(near) == 0 || !group.HasParent()) {
		near = elsewhere
	}
	switch {
	case len(near) > 0:
		return usagef("unknown command %q; did you mean %s?", word, suggest.Or(near))
	case group.HasParent():
		return usagef("unknown command %q; '%s' takes %s", word, group.CommandPath(), suggest.Or(names))
	}
	return usagef("unknown command %q", word)
}

func harmlessCommandsNamed(group *cobra.Command, name string) []string {
	var paths []string
	for _, c := range group.Commands() {
		if c.Name() == name && !c.Hidden && !destructiveCommand(c) {
			paths = append(paths, "'"+c.CommandPath()+"'")
		}
		paths = append(paths, harmlessCommandsNamed(c, name)...)
	}
	return paths
}

// verbAfterList explains a line such as 'haven hosts add', in which a list's name stands for the group 'haven host'.
// It returns nil for any other line.
func verbAfterList(list *cobra.Command) error {
	singular, isPlural := strings.CutSuffix(list.Name(), "s")
	args := list.Flags().Args()
	if !isPlural || !list.HasParent() || len(args) == 0 {
		return nil
	}
	verb, rest, err := list.Parent().Find([]string{singular, args[0]})
	if err == nil && len(rest) == 0 {
		return usagef("'%s' only lists; did you mean '%s'?", list.CommandPath(), verb.CommandPath())
	}
	return nil
}
