package cli

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

func testTree() *cobra.Command {
	a := &app{
		Stdin: strings.NewReader(""), Stdout: &bytes.Buffer{}, Stderr: &bytes.Buffer{}, Getenv: func(string) string { return "" }, Now: time.Now,
	}
	root := a.tree()
	root.InitDefaultHelpCmd()
	return root
}

func walk(c *cobra.Command, visit func(*cobra.Command)) {
	if c.Name() == "help" {
		return
	}
	visit(c)
	for _, sub := range c.Commands() {
		walk(sub, visit)
	}
}

// Every verb says what it is for, shows how it is used, and fits a terminal.
func TestEveryVerbIsExplained(t *testing.T) {
	n := 0
	walk(testTree(), func(c *cobra.Command) {
		n++
		if c.Short == "" || c.Example == "" || !strings.Contains(c.Example, "haven") {
			t.Errorf("%s lacks a summary or an example", c.CommandPath())
		}
		for line := range strings.SplitSeq(c.Long+"\n"+c.Example+"\n  completion  "+c.Short, "\n") {
			if utf8.RuneCountInString(line) > 100 || utf8.RuneCountInString(line) > lineWidth && !strings.HasPrefix(line, "  ") {
				t.Errorf("%s: %q is too long", c.CommandPath(), line)
			}
		}
	})
	if n < 25 {
		t.Errorf("only %d verbs were found", n)
	}
}

// The examples are command lines that the tool understands.
func TestExamplesParse(t *testing.T) {
	shell := regexp.MustCompile(`^git [^|]* \| | (\|\||>) .*`) // What the shell reads before and after the command.
	walk(testTree(), func(c *cobra.Command) {
		for line := range strings.SplitSeq(c.Example, "\n") {
			line = shell.ReplaceAllString(strings.TrimSpace(line), "")
			if err := parses(line); err != nil {
				t.Errorf("%s: example %q: %v", c.CommandPath(), line, err)
			}
		}
	})
}

// parses says what is wrong with a command line.
func parses(line string) error {
	words := regexp.MustCompile(`"[^"]*"|\S+`).FindAllString(line, -1)
	found, rest, err := testTree().Find(words[1:])
	if err != nil {
		return err
	}
	if err := found.ParseFlags(rest); err != nil {
		return err
	}
	if reason := found.Flag("reason"); reason != nil && reason.Annotations[promptAnnotation] != nil {
		reason.Changed = true // A terminal asks for it.
	}
	return errors.Join(found.ValidateArgs(found.Flags().Args()), found.ValidateRequiredFlags())
}
