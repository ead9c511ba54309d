package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/haven-ha/haven/internal/plain/suggest"
)

// addUsageChecks gives a command and all below it the same checks of the command line, and the
// same handling of the output format and of unknown names.
func (a *app) addUsageChecks(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		a.addUsageChecks(c)
	}
	if cmd.HasSubCommands() && !cmd.Runnable() {
		cmd.Args, cmd.RunE = cobra.NoArgs, func(c *cobra.Command, _ []string) error { return c.Help() }
	}
	if cmd.Args != nil {
		cmd.Args = explainArgs(cmd.Args)
	}
	cmd.PreRunE = func(c *cobra.Command, _ []string) error {
		if err := a.completeAuditFlags(c); err != nil {
			return err
		}
		return checkFlags(c)
	}
	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error {
		if a.output = strings.ToLower(a.output); a.output == "yaml" {
			a.Stdout = &yamlWriter{to: a.Stdout}
		}
		a.ran = true
		return a.explainNames(c, args, run(c, args))
	}
}

// addUsageChecksToBuiltins does the same for the commands that cobra adds. Call it once the output is set.
func (a *app) addUsageChecksToBuiltins(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, c := range root.Commands() {
		switch c.Name() {
		case "completion":
			a.addUsageChecks(c)
		case "help":
			c.Args = func(_ *cobra.Command, args []string) error {
				found, rest, _ := root.Find(args) // An unknown command is left in rest.
				if found.HasSubCommands() && len(rest) > 0 {
					return unknownCommand(found, rest[0])
				}
				return nil
			}
		}
	}
}

// placeholders returns the arguments in a command's usage line, such as VM and [HOST].
func placeholders(c *cobra.Command) []string {
	words := regexp.MustCompile(`\[[^]]*]|\{[^}]*}|\([^)]*\)|\S+`).FindAllString(c.Use, -1)[1:]
	if i := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(strings.TrimPrefix(w, "["), "-") }); i >= 0 {
		return words[:i]
	}
	return words
}

// explainArgs makes a check of the arguments name what is missing or superfluous.
func explainArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if _, explained := errors.AsType[usageError](err); err == nil || explained {
			return err
		}
		if c.HasSubCommands() && len(args) > 0 {
			return unknownCommand(c, args[0])
		}
		if len(c.ValidArgs) > 0 && len(args) > 0 && !slices.Contains(c.ValidArgs, args[0]) {
			return notOneOf("argument", args[0], c.ValidArgs)
		}
		usage := "usage: " + strings.TrimSuffix(c.UseLine(), " [flags]")
		for n, arg := range slices.Backward(args) {
			if check(c, args[:n]) == nil {
				return usagef("unexpected argument %q; %s", arg, usage)
			}
		}
		wanted := slices.DeleteFunc(placeholders(c), func(w string) bool { return strings.HasPrefix(w, "[") })
		if len(args) >= len(wanted) {
			return err
		}
		missing := strings.NewReplacer("|", " or ", "...", "", "…", "").Replace(strings.Join(wanted[len(args):], " and "))
		return usagef("missing %s; %s", missing, usage)
	}
}

// explainFlag rewrites an error of the flag parser.
func explainFlag(c *cobra.Command, err error) error {
	if args := c.Flags().Args(); c.HasSubCommands() && len(args) > 0 {
		return unknownCommand(c, args[0]) // The flag probably belongs to the mistyped command.
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if short := e.GetSpecifiedShortnames(); short != "" {
			return unknownFlag(c, "-", short)
		}
		return unknownFlag(c, "--", e.GetSpecifiedName())
	}
	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		_, usage := pflag.UnquoteUsage(e.GetFlag())
		return usagef("--%s needs a value: %s", e.GetFlag().Name, usage)
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		kind := e.GetFlag().Value.Type()
		switch {
		case kind == "duration":
			return usagef("--%s: %q is not a duration, such as 30s, 5m or 2h", e.GetFlag().Name, e.GetValue())
		case kind == "bool" && !errors.Is(err, strconv.ErrSyntax): // It also takes other words.
			return usagef("--%s: %q is not known; %v", e.GetFlag().Name, e.GetValue(), e.Unwrap())
		case kind == "bool":
			return usagef("--%s: %q is not true or false", e.GetFlag().Name, e.GetValue())
		case errors.Is(err, strconv.ErrRange):
			return usagef("--%s: %s is out of range", e.GetFlag().Name, e.GetValue())
		case strings.HasPrefix(kind, "int"):
			return usagef("--%s: %q is not a whole number", e.GetFlag().Name, e.GetValue())
		case strings.HasPrefix(kind, "uint"):
			return usagef("--%s: %q is not a whole number of 0 or more", e.GetFlag().Name, e.GetValue())
		}
	}
	return err
}

func unknownFlag(c *cobra.Command, dashes, name string) error {
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	near := safeSuggestions(name, names, destructiveFlag)
	for i := range near {
		near[i] = "--" + near[i]
	}
	if slices.Contains(outputFormats(), name) && !slices.Contains(names, name) {
		near = []string{"-o " + name}
	}
	if len(near) == 0 {
		return usagef("unknown flag %s%s", dashes, name)
	}
	return usagef("unknown flag %s%s; did you mean %s?", dashes, name, suggest.Or(near))
}

// valuesKey is the annotation in which oneOf keeps a flag's values.
const valuesKey = "haven-values"

// oneOf restricts a flag to the values, and offers them for completion.
func oneOf(cmd *cobra.Command, flag string, values ...string) {
	f := cmd.Flag(flag)
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[valuesKey] = values
	must(cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)))
}

// notOneOf is the error for a word that is not among a fixed set of values.
func notOneOf(what, word string, values []string) error {
	return usagef("%s must be %s, not %q%s", what, suggest.Or(values), word, suggest.Hint(word, values))
}

// checkFlags reports the first flag that is missing, has a value outside its set, or conflicts with another.
func checkFlags(c *cobra.Command) error {
	var problems []error
	c.Flags().VisitAll(func(f *pflag.Flag) {
		values, value := f.Annotations[valuesKey], f.Value.String()
		switch {
		case !f.Changed && len(f.Annotations[cobra.BashCompOneRequiredFlag]) > 0:
			_, usage := pflag.UnquoteUsage(f)
			problems = append(problems, usagef("missing --%s: %s", f.Name, strings.Split(usage, " (required")[0]))
		case f.Changed && values != nil && value != f.DefValue && !slices.Contains(values, strings.ToLower(value)):
			problems = append(problems, notOneOf("--"+f.Name, value, values))
		}
	})
	if len(problems) > 0 {
		return problems[0]
	}
	err := c.ValidateFlagGroups()
	if m := regexp.MustCompile(`\[([^]]+)] were all set$`).FindStringSubmatch(fmt.Sprint(err)); m != nil {
		return usagef("--%s cannot be used together", strings.ReplaceAll(m[1], " ", " and --"))
	}
	return err
}
