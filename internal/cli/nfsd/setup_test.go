package nfsd

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckRefusesWhatADenialWouldMiss(t *testing.T) {
	for _, tt := range []struct{ file, text, want string }{
		{"exports", "# /a kvm-02(rw)\n\n/a 10.0.0.0/24(rw) # kvm-02(rw)\n/b -rw backup(ro)", "<nil>"},
		{"exports", "/a 10.0.0.1(rw) \\\n 10.0.0.2(rw)", "write the client as 10.0.0.2/32"},
		{"exports", `"/my vms/" -rw,sync kvm-02`, "export /my vms: the client kvm-02"},
		{"exports.d/zfs.exports", "/z *(rw,pnfs)", "pnfs"},
		{"etab", "/a 10.9.0.0/24(rw)", "no export lets"},
		{"proc/9/stat", "9 (pacemakerd) S 1 9", "failover pair"},
		{"proc/7/stat", "7 (sh) S 1 7", "container"},
	} {
		s, put := denyServer(t)
		s.ExportsFile = filepath.Dir(s.Etab) + "/exports"
		put(tt.file, tt.text)
		if err := s.Check([]netip.Addr{netip.MustParseAddr("10.0.0.2")}); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%q: got %v, want %q", tt.text, err, tt.want)
		}
	}
}

func TestInspectReportsExportsAndDeniesNobody(t *testing.T) {
	s, put := denyServer(t)
	s.CoveredExports, s.Exportfs = []string{"/a"}, nil
	put("etab", "/a *(rw,async,fsid=0)\n/b *(rw)\n/c 10.9.0.0/24(rw)")
	view, err := s.Inspect(t.Context(), []netip.Addr{netip.MustParseAddr("10.0.0.99")})
	if got := fmt.Sprint(view, s.DeniedAddresses(), err); got != "{false [] [{/a true true false} {/b false false true}]} [] <nil>" {
		t.Errorf("got %s", got)
	}
}

func TestKeyChangeKeepsOtherKeysAndCanBeUndone(t *testing.T) {
	const others = "# mine\n\nssh-ed25519 OWN admin"
	home := t.TempDir()
	if err := errors.Join(os.WriteFile(home+"/real", []byte(others), 0o600), os.Symlink("real", home+"/root.keys")); err != nil {
		t.Fatal(err)
	}
	sshd := parseSSHD("authorizedkeysfile %u.keys other\n", home)
	stale, err := sshd.PlanKey("KEY", "stale")
	if err != nil {
		t.Fatal(err)
	}
	for i, command := range []string{"a", "a", "b", "b", "", ""} {
		change, err := sshd.PlanKey("KEY", command)
		if err == nil && !change.Empty() {
			err = change.Apply()
		}
		want := others + "\n"
		if command != "" {
			want += `restrict,command="` + command + "\" ssh-ed25519 KEY haven-nfs-fencing\n"
		}
		if got, _ := os.ReadFile(home + "/real"); err != nil || string(got) != want || change.Empty() != (i%2 == 1) {
			t.Fatalf("step %d: %+v gave %q, %v", i, change, got, err)
		}
	}
	if stale.Apply() == nil {
		t.Error("a change overwrote a later edit")
	}
	for key, command := range map[string]string{"OWN": "", "KEY": `a"b`} {
		if change, err := sshd.PlanKey(key, command); err == nil {
			t.Errorf("accepted %+v", change)
		}
	}
}

func TestSSHDMustRunTheForcedCommand(t *testing.T) {
	for line, want := range map[string]string{
		"permitrootlogin without-password": "<nil>",
		"permitrootlogin no":               "PermitRootLogin forced-commands-only",
		"pubkeyauthentication no":          "PubkeyAuthentication yes",
		"forcecommand internal-sftp":       "ForceCommand none",
	} {
		if err := parseSSHD("authorizedkeysfile keys\n"+line, "").Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestKeyNeverLosesAnExport(t *testing.T) {
	for _, tt := range []struct{ before, after, want string }{
		{"", " --export /a", "covers all exports"},
		{" --export '/my vms' --export /a", " --export /b", "with --export /b --export '/my vms' --export /a"},
		{" --export /a", " --export /b --export /a", "<nil>"},
		{" --export /a", "", "<nil>"},
	} {
		sshd := parseSSHD("authorizedkeysfile keys", t.TempDir())
		change, err := sshd.PlanKey("KEY", "haven"+tt.before)
		if err := errors.Join(err, change.Apply()); err != nil {
			t.Fatal(err)
		}
		if _, err := sshd.PlanKey("KEY", "haven"+tt.after); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("got %v, want %q", err, tt.want)
		}
	}
}

func TestProgramInAWritableDirectoryIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/haven", nil, 0o600), os.Chmod(dir, 0o770)); err != nil {
		t.Fatal(err)
	}
	if err := CheckProgram(dir + "/haven"); !strings.Contains(fmt.Sprint(err), "can change "+dir) {
		t.Errorf("got %v", err)
	}
}

func TestKeyThatLeavesOutAMountProvesNothing(t *testing.T) {
	const others = "\n/b *(rw)\n/c *(ro)\n/c/below *(rw)\n/a/elsewhere 10.9.0.0/24(rw)\n"
	host := []netip.Addr{netip.MustParseAddr("10.0.0.2")}
	for dir, advice := range map[string]string{"/b": "--export /b", "/b/vms": "--export /b", "/c": "--export /c/below"} {
		covered, put := denyServer(t)
		covered.CoveredExports, covered.MountedDirs = []string{"/a"}, []string{"/a"}
		narrow := covered
		narrow.MountedDirs = []string{"/a", dir}
		put("etab", networkEntry+others)
		if _, err := narrow.Status(t.Context(), host); !strings.Contains(fmt.Sprint(err), advice) {
			t.Errorf("status with %s: %v", dir, err)
		}
		if _, err := narrow.Deny(t.Context(), host); !strings.Contains(fmt.Sprint(err), advice) || len(narrow.DeniedAddresses()) > 0 {
			t.Errorf("deny with %s: %v", dir, err)
		}
		if _, err := covered.Deny(t.Context(), host); err != nil {
			t.Fatal(err)
		}
		put("etab", hostEntry+networkEntry+others)
		wantAccess(t, covered, Denied)
		wantAccess(t, narrow, Partial)
	}
}
