//go:build lab

package packages

import (
	"debug/elf"
	"path/filepath"
	"strings"
	"testing"
)

// releaseMachine has a copy of the unsigned release in /release, and no other package source.
func releaseMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t, "kvm-01")
	mustRun(t, "cp", "-r", "../../../build/release", m.path("/release"))
	m.run("rm /etc/apt/sources.list; mkdir -p /etc/yum.repos.d")
	return m
}

// signRelease signs the machine's copy with a new key.
func signRelease(m *machine) {
	m.t.Helper()
	mustRun(m.t, "env", "GNUPGHOME="+m.t.TempDir(), "sh", "-ec", `trap 'gpgconf --kill all' EXIT
		gpg --batch --passphrase '' --quick-generate-key test@example.org rsa3072
		../../../packaging/sign.sh "$0" test@example.org
		gpg --verify "$0/SHA256SUMS.asc" "$0/SHA256SUMS"`, m.path("/release"))
}

// repositoryCommands returns the manual's commands for a package manager. The machine has no curl.
// They get a PID namespace, because dnf leaves a GPG daemon running.
func repositoryCommands(t *testing.T, manager string) string {
	t.Helper()
	const prelude = `URL=file:///release; curl() { cp "${2#file://}" "$4"; }; `
	return "unshare --pid --fork sh -ec '" + prelude + blocks(t, "reference/repositories.md", manager)[0].text + "'\n"
}

func TestReleaseRepositories(t *testing.T) {
	for manager, tt := range map[string]struct {
		unsigned       *strings.Replacer
		index, refusal string
		fetchARM       string
	}{
		"apt": {
			strings.NewReplacer("curl -", ": -", "signed-by=/usr/share/keyrings/haven.asc", "trusted=yes"), "InRelease", "is not signed",
			"dpkg --add-architecture arm64; apt-get update; apt-get download haven:arm64 haven-cli:arm64; ls haven*_arm64.deb",
		},
		"dnf": {
			strings.NewReplacer("repo_gpgcheck=1", "repo_gpgcheck=0"), "repodata/repomd.xml", "signature",
			"dnf install -y --forcearch aarch64 --installroot /arm --releasever 9 --downloadonly --destdir . haven; ls haven*.aarch64.rpm",
		},
	} {
		commands := repositoryCommands(t, manager)
		const runs = "havend --version; haven-helper --version; haven version"
		t.Run(manager+" signed", func(t *testing.T) {
			m := releaseMachine(t)
			signRelease(m)
			m.run(commands + runs)
		})
		t.Run(manager+" unsigned", func(t *testing.T) {
			m := releaseMachine(t)
			m.run(tt.unsigned.Replace(commands) + runs)
			m.run("cd /tmp; " + tt.fetchARM)
		})
		t.Run(manager+" damaged", func(t *testing.T) {
			m := releaseMachine(t)
			signRelease(m)
			m.run("sed -i 's/Origin: /&x/; s/<revision>/&1/' /release/" + tt.index)
			m.refuses(commands, tt.refusal)
		})
	}
}

func TestReleaseFiles(t *testing.T) {
	m := releaseMachine(t)
	if out := m.run("cd /release; sha256sum --check SHA256SUMS"); strings.Count(out, ": OK") != 10 {
		t.Errorf("want four packages and an archive for each architecture:\n%s", out)
	}
	for arch, want := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		m.run("mkdir /" + arch + "; cd /" + arch + "; tar -xf /release/haven_*_linux_" + arch + ".tar.gz --strip-components 1")
		m.run("cd /" + arch + "/usr; ls lib/systemd/system/havend.service share/doc/haven/copyright share/doc/haven/docs/guide/tutorial.md")
		for _, program := range []string{"bin/haven", "sbin/havend", "sbin/haven-helper"} {
			file, err := elf.Open(m.path(filepath.Join(arch, "usr", program)))
			if err != nil {
				t.Fatal(err)
			}
			if file.Machine != want || file.Section(".interp") != nil {
				t.Errorf("%s is for %v, want a static program for %v", program, file.Machine, want)
			}
			file.Close()
		}
	}
}
