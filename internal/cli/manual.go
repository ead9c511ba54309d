package cli

import (
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Verb describes one command, for generating the reference and the manual pages.
type Verb struct {
	Path    string // such as "haven fence off"
	Use     string // the usage line
	Short   string
	Long    string // paragraphs and indented blocks; may be empty
	Example string
	Flags   []Flag // the command's own flags
	Common  []Flag // the global flags; set only for the root command
	Verbs   []Verb // subcommands
}

// Flag describes one option of a command.
type Flag struct {
	Name, Short string // without dashes; Short may be empty
	Value       string // the name of its argument; empty for a boolean flag
	Usage       string
	Default     string // empty if the default is not shown
}

// Manual returns the description of the root command and all its subcommands.
func Manual() Verb {
	a := &app{Getenv: func(string) string { return "" }, Now: time.Now}
	root := a.tree()
	root.InitDefaultCompletionCmd()
	v := commandDocOf(root)
	v.Common = flagsOf(root.PersistentFlags())
	return v
}

func commandDocOf(c *cobra.Command) Verb {
	v := Verb{Path: c.CommandPath(), Use: c.UseLine(), Short: c.Short, Long: c.Long, Example: c.Example, Flags: flagsOf(c.LocalNonPersistentFlags())}
	for _, sub := range c.Commands() {
		// The shells below "completion" are documented as arguments, not as subcommands.
		if !sub.Hidden && sub.Name() != "help" && c.Name() != "completion" {
			v.Verbs = append(v.Verbs, commandDocOf(sub))
		}
	}
	return v
}

func flagsOf(set *pflag.FlagSet) []Flag {
	var all []Flag
	set.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		flag := Flag{Name: f.Name, Short: f.Shorthand, Value: value, Usage: usage, Default: f.DefValue}
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
			flag.Default = ""
		}
		all = append(all, flag)
	})
	return all
}
