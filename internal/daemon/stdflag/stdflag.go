// Package stdflag parses the command line of a program that has flags but no commands.
package stdflag

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/haven-ha/haven/internal/plain/suggest"
)

const exitUsage = 2

// Parse parses args. If the program should exit instead of running, because the command line
// is wrong or asks for help, Parse prints the error or the help and returns false with the exit code.
func Parse(flags *flag.FlagSet, about string, args []string, stdout, stderr io.Writer) (code int, ok bool) {
	flags.SetOutput(io.Discard)
	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		printHelp(flags, about, stdout)
		return 0, false
	case err == nil && flags.NArg() == 0:
		return 0, true
	}
	fmt.Fprintf(stderr, "%s: %s\nSee '%[1]s --help'.\n", flags.Name(), explain(flags, err))
	return exitUsage, false
}

// explain describes a parse error or, if there is none, the first argument.
func explain(flags *flag.FlagSet, err error) string {
	if err == nil {
		return fmt.Sprintf("unexpected argument %q%s", flags.Arg(0), hint(flags, flags.Arg(0)))
	}
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		return fmt.Sprintf("unknown flag %q%s", "--"+name, hint(flags, name))
	}
	if name, ok := strings.CutPrefix(err.Error(), "flag needs an argument: -"); ok {
		return "--" + name + " needs a value"
	}
	return strings.TrimSuffix(strings.Replace(err.Error(), " -", " --", 1), ": parse error")
}

func hint(flags *flag.FlagSet, word string) string {
	names := []string{"help"}
	flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if near := suggest.Nearest(word, names); near != "" {
		return "; did you mean --" + near + "?"
	}
	return ""
}

func printHelp(flags *flag.FlagSet, about string, to io.Writer) {
	fmt.Fprintf(to, "%s\n\nUsage:\n  %s [flags]\n\nFlags:\n", about, flags.Name())
	flags.VisitAll(func(f *flag.Flag) {
		value, usage := flag.UnquoteUsage(f)
		if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0" {
			usage += " (default " + f.DefValue + ")"
		}
		fmt.Fprintln(to, "  "+strings.TrimSpace("--"+f.Name+" "+value))
		const indent, width = "    \t", 72 // The tab ends in column 8.
		line := ""
		for word := range strings.FieldsSeq(usage) {
			if line != "" && len(line)+1+len(word) > width {
				fmt.Fprintln(to, indent+line)
				line = ""
			}
			line = strings.TrimSpace(line + " " + word)
		}
		fmt.Fprintln(to, indent+line)
	})
}
