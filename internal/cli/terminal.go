package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Terminal prompts the user for input.
type Terminal interface {
	// Line shows a prompt and returns the answer without its line break.
	Line(ctx context.Context, prompt string) (string, error)
	// Password is Line without echo.
	Password(ctx context.Context, prompt string) (string, error)
}

// NewTerminal returns nil unless in is a terminal. Prompts go to out.
func NewTerminal(in *os.File, out io.Writer) Terminal {
	if !term.IsTerminal(int(in.Fd())) {
		return nil
	}
	return tty{in, out}
}

// TerminalWidth returns the number of columns of a terminal, or 0 for a pipe or file.
func TerminalWidth(out *os.File) int {
	width, _, err := term.GetSize(int(out.Fd()))
	if err != nil {
		return 0
	}
	return max(width, lineWidth) // A serial console reports no size.
}

// confirmYes returns an error unless the person at the terminal answers "yes".
func (a *app) confirmYes(ctx context.Context, question string) error {
	answer, err := a.Terminal.Line(ctx, question+" Type yes: ")
	if err != nil || !strings.EqualFold(strings.TrimSpace(answer), "yes") {
		return errors.Join(errors.New("not confirmed; nothing was changed"), err)
	}
	return nil
}

type tty struct {
	in  *os.File
	out io.Writer
}

// maxAnswer is the longest line that a Linux terminal delivers.
const maxAnswer = 4096

func (t tty) Line(ctx context.Context, prompt string) (string, error) {
	return t.ask(ctx, prompt, func() ([]byte, error) {
		line := make([]byte, maxAnswer) // A terminal returns one line for each read.
		n, err := t.in.Read(line)
		return line[:n], err
	})
}

func (t tty) Password(ctx context.Context, prompt string) (string, error) {
	fd := int(t.in.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", fmt.Errorf("cannot read from the terminal: %w", err)
	}
	defer term.Restore(fd, state) //nolint:errcheck // After an interrupt the echo must come back, if it can.
	answer, err := t.ask(ctx, prompt, func() ([]byte, error) { return term.ReadPassword(fd) })
	if err == nil {
		fmt.Fprintln(t.out)
	}
	return answer, err
}

// ask prints the prompt and returns the line from read. If ctx ends first, the blocked read is abandoned, and
// its goroutine ends with the process.
func (t tty) ask(ctx context.Context, prompt string, read func() ([]byte, error)) (string, error) {
	type answer struct {
		line []byte
		err  error
	}
	done := make(chan answer, 1)
	fmt.Fprint(t.out, sanitizeText(prompt))
	go func() {
		line, err := read()
		done <- answer{line, err}
	}()
	select {
	case got := <-done:
		if got.err == nil {
			return strings.TrimRight(string(got.line), "\r\n"), nil
		}
	case <-ctx.Done():
	}
	fmt.Fprintln(t.out)
	return "", errors.New("cancelled: the question was not answered")
}
