package nfsd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/haven-ha/haven/internal/netx/sshcall"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// keyComment ends the lines that Haven writes to authorized_keys.
const keyComment = "haven-nfs-fencing"

// SSHD is the configuration of this machine's sshd for a login of root.
type SSHD struct {
	values map[string][]string
	home   string
}

// ReadSSHD asks sshd for the configuration that applies to a client's connection to the server's address.
func ReadSSHD(ctx context.Context, from netip.Addr, to netip.AddrPort) (SSHD, error) {
	return readSSHD(exec.CommandContext(ctx, "/usr/sbin/sshd"), from, to)
}

func readSSHD(cmd *exec.Cmd, from netip.Addr, to netip.AddrPort) (SSHD, error) {
	root, err := user.Lookup("root")
	if err != nil {
		return SSHD{}, fmt.Errorf("find root's home directory: %w", err)
	}
	// sshd can fail if a Match line tests something that is not given here.
	cmd.Args = append(cmd.Args, "-T", "-C", fmt.Sprintf("user=root,host=%s,addr=%[1]s,laddr=%s,lport=%d", from, to.Addr(), to.Port()))
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return SSHD{}, fmt.Errorf("%s does not exist; install and start OpenSSH's server", cmd.Path)
	case err != nil:
		return SSHD{}, fmt.Errorf("'sshd -T' failed: %s; run this command as root, while sshd runs and accepts its configuration", cmp.Or(strings.TrimSpace(string(out)), err.Error()))
	}
	return parseSSHD(string(out), root.HomeDir), nil
}

func parseSSHD(text, home string) SSHD {
	d := SSHD{map[string][]string{}, home}
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 {
			key := strings.ToLower(words[0])
			d.values[key] = append(d.values[key], words[1:]...)
		}
	}
	return d
}

func (d SSHD) value(key string) string { return cmp.Or(cmp.Or(d.values[key]...), "none") }

// Check fails if a key of root could not run its forced command.
func (d SSHD) Check() error {
	var fix string
	switch {
	case d.value("permitrootlogin") == "no":
		fix = "PermitRootLogin forced-commands-only"
	case d.value("pubkeyauthentication") == "no":
		fix = "PubkeyAuthentication yes"
	case d.value("forcecommand") != "none":
		fix = "ForceCommand none"
	case d.value("authorizedkeysfile") == "none":
		fix = "AuthorizedKeysFile .ssh/authorized_keys"
	default:
		return nil
	}
	return fmt.Errorf("sshd would not let the hosts run Haven's command; set '%s' for root in /etc/ssh/sshd_config, and reload sshd", fix)
}

// Fingerprint returns the fingerprint of the SSH host key that the agents see, or "" if no public key file is readable.
func (d SSHD) Fingerprint() string {
	var keys []string
	for _, file := range d.values["hostkey"] {
		if text, err := os.ReadFile(file + ".pub"); err == nil {
			keys = append(keys, string(text))
		}
	}
	return sshcall.PreferredFingerprint(keys)
}

// KeyChange is a change of root's authorized_keys.
type KeyChange struct {
	File    string   `json:"file"`
	Removed []string `json:"removed,omitempty"`
	Added   []string `json:"added,omitempty"`

	before, after string
}

// PlanKey returns the change after which a key can run only the given shell command, or, if that is
// empty, cannot log in. Lines with other keys stay as they are.
func (d SSHD) PlanKey(key, command string) (c KeyChange, err error) {
	if strings.ContainsAny(command, "\"\\\n\r") {
		return c, fmt.Errorf("the command %q has a quote, backslash or line break, which authorized_keys cannot hold", command)
	}
	c.File = strings.NewReplacer("%%", "%", "%h", d.home, "%u", "root", "%U", "0").Replace(d.value("authorizedkeysfile"))
	if !filepath.IsAbs(c.File) {
		c.File = filepath.Join(d.home, c.File)
	}
	if target, err := filepath.EvalSymlinks(c.File); err == nil {
		c.File = target
	}
	if c.before, err = readKeys(c.File); err != nil {
		return c, err
	}
	var kept []string
	for line := range strings.Lines(c.before) {
		line = strings.TrimSuffix(line, "\n")
		switch words := strings.Fields(line); {
		case !slices.Contains(words, key) || strings.HasPrefix(words[0], "#"):
			kept = append(kept, line+"\n")
		case words[len(words)-1] != keyComment:
			return c, fmt.Errorf("%s has this key in a line that Haven did not write; check the key, or remove that line", c.File)
		default:
			c.Removed = append(c.Removed, line)
		}
	}
	if command != "" {
		c.Added = []string{`restrict,command="` + command + `" ` + sshcall.KeyType + " " + key + " " + keyComment}
		kept = append(kept, c.Added[0]+"\n")
		if err := checkNotNarrower(c.Removed, command); err != nil {
			return c, err
		}
	}
	if slices.Equal(c.Added, c.Removed) {
		return KeyChange{File: c.File}, nil
	}
	c.after = strings.Join(kept, "")
	return c, nil
}

// checkNotNarrower refuses a command that leaves out an export of the key's present lines. A host
// that mounts that export could no longer be denied.
func checkNotNarrower(lines []string, command string) error {
	const risk = "which can stop NFS fencing from working"
	flag := regexp.MustCompile(` --export (?:'[^']*'|[^\s"]+)`)
	given := flag.FindAllString(command, -1)
	if len(given) == 0 {
		return nil
	}
	needed := slices.Clone(given)
	for _, line := range lines {
		present := flag.FindAllString(line, -1)
		if len(present) == 0 {
			return fmt.Errorf("the key covers all exports now and would cover fewer, %s; leave out --export, or first turn NFS fencing off and use --undo", risk)
		}
		needed = append(needed, slices.DeleteFunc(present, func(f string) bool { return slices.Contains(needed, f) })...)
	}
	if len(needed) > len(given) {
		return fmt.Errorf("the key would lose an export, %s; repeat the command with%s", risk, strings.Join(needed, ""))
	}
	return nil
}

// CheckProgram fails if a user other than root could replace a program. Its path must be absolute and
// free of symbolic links.
func CheckProgram(program string) error {
	for path := program; ; path = filepath.Dir(path) {
		var st syscall.Stat_t
		if err := syscall.Lstat(path, &st); err != nil {
			return fmt.Errorf("check the owner of %s: %w", path, err)
		}
		if st.Uid != 0 || st.Mode&0o022 != 0 {
			return fmt.Errorf("the key would run %s as root, but other users can change %s; install the package haven-cli, and run /usr/bin/haven", program, path)
		}
		if path == filepath.Dir(path) {
			return nil
		}
	}
}

func readKeys(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read root's keys: %w", err)
	}
	return string(text), nil
}

// Empty reports whether the file is already as wanted.
func (c KeyChange) Empty() bool { return len(c.Added)+len(c.Removed) == 0 }

// Apply makes a change that is not empty, unless the file was edited since it was planned.
func (c KeyChange) Apply() error {
	if now, err := readKeys(c.File); err != nil || now != c.before {
		return cmp.Or(err, fmt.Errorf("%s was edited in the meantime; run the command again", c.File))
	}
	if err := os.MkdirAll(filepath.Dir(c.File), 0o700); err != nil {
		return err
	}
	options := atomicfile.Options{TempPrefix: ".haven-"}
	if old, err := os.Stat(c.File); err == nil {
		options.Prepare = func(f *os.File) error {
			owner := old.Sys().(*syscall.Stat_t) //nolint:forcetypeassert // It has this type on Linux.
			return cmp.Or(f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(old.Mode().Perm()))
		}
	}
	return atomicfile.WriteWith(c.File, []byte(c.after), options)
}
