package nfsd

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

const nobody = 65534

func TestKeyChangeKeepsOwnerGroupAndMode(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file away")
	}
	home := t.TempDir()
	file := home + "/keys"
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Chmod(file, 0o640), os.Chown(file, nobody, 33)); err != nil {
		t.Fatal(err)
	}
	change, err := parseSSHD("authorizedkeysfile keys", home).PlanKey("KEY", "haven")
	var st syscall.Stat_t
	if err := errors.Join(err, change.Apply(), syscall.Stat(file, &st)); err != nil {
		t.Fatal(err)
	}
	if st.Uid != nobody || st.Gid != 33 || st.Mode&0o777 != 0o640 || st.Size == 0 {
		t.Errorf("owner %d:%d, mode %o, %d bytes", st.Uid, st.Gid, st.Mode, st.Size)
	}
}

// It runs the real sshd, which with -T only prints its configuration.
func TestSSHDIsAskedAboutTheServersAddressAndPort(t *testing.T) {
	program, err := exec.LookPath("sshd")
	if err != nil {
		t.Skip("sshd is not installed")
	}
	const config = `PermitRootLogin no
Match LocalPort 2222 LocalAddress 10.2.0.5
	PermitRootLogin forced-commands-only
`
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", dir+"/key").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for to, want := range map[string]string{"10.2.0.5:2222": "forced-commands-only", "10.2.0.5:22": "no", "10.0.0.5:2222": "no", "0.0.0.0:22": "no"} {
		cmd := exec.CommandContext(t.Context(), program, "-f", "config", "-h", "key")
		cmd.Dir = dir
		if os.Geteuid() == 0 { // As root, sshd needs a directory that only its service creates.
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
			err = errors.Join(os.Chmod(dir+"/..", 0o755), os.Chmod(dir, 0o755), os.Chown(dir+"/key", nobody, nobody))
		}
		if err := errors.Join(err, os.WriteFile(dir+"/config", []byte(config), 0o644)); err != nil {
			t.Fatal(err)
		}
		sshd, err := readSSHD(cmd, netip.MustParseAddr("10.2.0.11"), netip.MustParseAddrPort(to))
		if got := sshd.value("permitrootlogin"); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", to, got, err, want)
		}
	}
}

func TestOnlyAMissingSSHDIsToBeInstalled(t *testing.T) {
	for program, advises := range map[string]bool{t.TempDir() + "/sshd": true, "false": false} {
		_, err := readSSHD(exec.CommandContext(t.Context(), program), netip.IPv6Loopback(), netip.MustParseAddrPort("[::1]:22"))
		if err == nil || strings.Contains(fmt.Sprint(err), "; install") != advises {
			t.Errorf("%s: %v", program, err)
		}
	}
}
