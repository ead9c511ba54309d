package ceph

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/obs/redact"
)

// Runner runs a program once, with a time limit. Its errors must not quote the output.
type Runner interface {
	Run(ctx context.Context, args []string, input string) (stdout, stderr []byte, err error)
}

// messageMax limits how much of the program's messages an error quotes, in bytes.
const messageMax = 300

// run sends the commands to the monitors and returns the state after them. One process does
// it all, because starting it takes longer than the commands do.
func (d *Driver) run(ctx context.Context, commands ...string) (clusterState, error) {
	args := []string{"--format=json"}
	for _, option := range [][2]string{{"--conf", d.cfg.Conf}, {"--id", d.cfg.User}, {"--keyring", d.cfg.Keyring}} {
		if option[1] != "" {
			args = append(args, option[0], option[1])
		}
	}
	stdout, stderr, err := d.cfg.Program.Run(ctx, args, strings.Join(append(commands, "mon dump", "osd blocklist ls\n"), "\n"))
	// The program exits with 0 even if a command on its standard input failed.
	if err := failure(string(stderr), err); err != nil {
		return clusterState{}, err
	}
	return parseState(stdout)
}

var (
	// errorLine matches the program's own error messages, and not the library's log.
	errorLine = regexp.MustCompile(`(?m)^(Error |\[errno |Invalid command|no valid command|timed out).*$`)
	// keyText matches a cephx key or a part of one. Ceph quotes a line that it cannot parse.
	keyText = regexp.MustCompile(`(?i:\b(key|val)\s*=\s*)\S+|A[Qg][A-Za-z0-9+/]{16,}=*`)
)

// failure returns the error for a run, or nil if it succeeded.
func failure(stderr string, exit error) error {
	message := errorLine.FindString(stderr)
	if message == "" && exit == nil {
		return nil
	}
	if message == "" {
		lines := strings.Split(strings.TrimSpace(stderr), "\n")
		message = lines[len(lines)-1]
	}
	message = withoutKeys(message)
	switch {
	case errors.Is(exit, fencing.ErrUnreachable):
		return fmt.Errorf("%w; check that this host reaches the monitors and that they have a quorum", exit)
	case strings.HasPrefix(message, "Error EACCES"):
		return fmt.Errorf(`%w: %s; give the Ceph user the capability mon 'allow r, allow command "osd blocklist"'`, fencing.ErrPrivilege, message)
	case strings.Contains(stderr, "keyring"), strings.HasPrefix(message, "[errno 13]"), strings.HasPrefix(message, "[errno 1]"):
		return fmt.Errorf("%w: %s; check ceph.user and its keyring on this host", fencing.ErrAuth, message)
	case strings.Contains(message, "conf_read_file"):
		return fmt.Errorf("%w: ceph cannot read its configuration file on this host; provide /etc/ceph/ceph.conf, or the file that the device names", fencing.ErrUnreachable)
	case exit == nil:
		return errors.New(message)
	case errors.Is(exit, fencing.ErrBusy):
		return exit
	}
	// This host may have no Ceph client, as a witness does. The master then tries another host.
	return fmt.Errorf("%w: %w: %q", fencing.ErrUnreachable, exit, message)
}

// withoutKeys returns a program's message in a form that an error may quote.
func withoutKeys(message string) string {
	return printable(keyText.ReplaceAllString(message, redact.Placeholder))
}

func printable(text string) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return ' '
		}
		return r
	}, text)
	return strings.TrimSpace(text[:min(len(text), messageMax)])
}
