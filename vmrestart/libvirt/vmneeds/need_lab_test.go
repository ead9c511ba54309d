//go:build lab

package vmneeds

import (
	"context"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// exportedDir identifies real files, and presents those below a directory as on NFS.
type exportedDir string

func (d exportedDir) Identify(_ context.Context, path string) (string, error) {
	id, err := fileid.Of(path)
	if strings.HasPrefix(path, string(d)+"/") {
		id = strings.Replace(id, ":local:", ":nfs4:", 1)
	}
	return id, err
}

// needLab is a VM's home and another host, each a real libvirtd. They see the same files:
// a test changes a file after the home has listed the needs, to give the target another view.
type needLab struct {
	t             *testing.T
	home, target  *daemon
	from, to      Needs
	shared, local string // directories
}

func newNeedLab(t *testing.T, programs ...string) *needLab {
	t.Helper()
	for _, program := range append(programs, "qemu-system-x86_64", "qemu-img", "virsh") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	l := &needLab{t: t, home: startDaemon(t), target: startDaemon(t)}
	l.shared, l.local = filepath.Join(l.home.Dir, "shared"), filepath.Join(l.home.Dir, "local")
	l.run("mkdir", l.shared, l.local)
	l.from = Needs{Client: l.home.client("qemu:///session"), Files: exportedDir(l.shared)}
	l.to = Needs{Client: l.target.client("qemu:///session"), Files: exportedDir(l.shared)}
	return l
}

// sub runs a subtest on the same hosts.
func (l *needLab) sub(name string, test func(l *needLab)) {
	l.t.Run(name, func(t *testing.T) {
		s := *l
		s.t = t
		s.home, s.target = &daemon{l.home.In(t)}, &daemon{l.target.In(t)}
		test(&s)
	})
}

// run runs a program as the user of the daemons.
func (l *needLab) run(argv ...string) string {
	l.t.Helper()
	cmd := exec.CommandContext(l.t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = l.home.Dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + l.home.Dir, "LC_ALL=C"}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: libvirttest.Nobody, Gid: libvirttest.Nobody}}
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		l.t.Fatalf("%v: %v\n%s", argv, err, &stderr)
	}
	return string(out)
}

func (l *needLab) image(dir, name string) string {
	l.t.Helper()
	path := filepath.Join(dir, name)
	l.run("truncate", "-s", "1M", path)
	return path
}

// hide takes a path away until restore is called.
func (l *needLab) hide(path string) (restore func()) {
	l.t.Helper()
	l.run("mv", path, path+".hidden")
	return func() { l.run("mv", "-T", path+".hidden", path) }
}

// define gives a host a libvirt object, such as a "secret".
func (l *needLab) define(d *daemon, command, xml string) {
	l.t.Helper()
	d.Write("object.xml", xml)
	d.Virsh(command, filepath.Join(d.Dir, "object.xml"))
}

// needs starts the VM at home, lists its needs there, and stops it.
func (l *needLab) needs(xml []byte) []haven.Need {
	l.t.Helper()
	stop, err := startForNeeds(l.t, l.from.Client, xml)
	if err != nil {
		l.t.Fatalf("start at home: %v", err)
	}
	defer stop()
	needs := l.listed(xml)
	if problems := unmetNeeds(l.t, l.from, needs, true); problems != "" {
		l.t.Errorf("the host that runs the VM reports: %s", problems)
	}
	return needs
}

// listed lists the needs without a start.
func (l *needLab) listed(xml []byte) []haven.Need {
	l.t.Helper()
	needs, err := l.from.Of(l.t.Context(), xml)
	if err != nil {
		l.t.Fatal(err)
	}
	return needs
}

// startForNeeds starts a VM. stop removes it, also after a failure.
func startForNeeds(t *testing.T, c *libvirt.Client, xml []byte) (stop func(), err error) {
	t.Helper()
	p, err := libvirt.Parse(xml)
	if err != nil {
		t.Fatal(err)
	}
	err = c.Start(t.Context(), p.ID, xml, libvirt.StartOptions{})
	return func() {
		ctx := context.WithoutCancel(t.Context())
		_ = c.Destroy(ctx, p.ID)
		_ = c.SetAside(ctx, p.ID, t.TempDir())
	}, err
}

// unmetNeeds returns the problems that a host reports. None may be Unknown.
func unmetNeeds(t *testing.T, n Needs, needs []haven.Need, home bool) string {
	t.Helper()
	var problems []string
	for i, c := range n.Check(t.Context(), needs, home) {
		if c.Met == haven.Yes {
			continue
		}
		if c.Met != haven.No || c.Fix == "" {
			t.Errorf("%+v: %+v", needs[i], c)
		}
		problems = append(problems, c.Problem)
	}
	return strings.Join(problems, "; ")
}

// checkAgainstStart asserts that the check and a start agree: both succeed if problem is
// empty, and otherwise both fail, the check with that problem.
func checkAgainstStart(t *testing.T, n Needs, xml []byte, needs []haven.Need, problem string) {
	t.Helper()
	got := unmetNeeds(t, n, needs, false)
	stop, err := startForNeeds(t, n.Client, xml)
	stop()
	if (got == "") != (problem == "") || !strings.Contains(got, problem) || (err == nil) != (problem == "") {
		t.Errorf("want problem %q\ncheck: %q\nstart: %v\nneeds: %v", problem, got, err, needs)
	}
}

func (l *needLab) checkAgrees(xml []byte, needs []haven.Need, problem string) {
	l.t.Helper()
	checkAgainstStart(l.t, l.to, xml, needs, problem)
}

// checkRefused asserts that the target refuses what libvirt would start with the wrong data.
func (l *needLab) checkRefused(needs []haven.Need, problem string) {
	l.t.Helper()
	if got := unmetNeeds(l.t, l.to, needs, false); !strings.Contains(got, problem) {
		l.t.Errorf("want problem %q, got %q", problem, got)
	}
}

// withAndWithout checks a VM that runs at home on a target that has a path, and that lacks it.
func (l *needLab) withAndWithout(xml []byte, path string) {
	l.t.Helper()
	needs := l.needs(xml)
	restore := l.hide(path)
	l.checkAgrees(xml, needs, path+" does not exist")
	restore()
	l.checkAgrees(xml, needs, "")
}

func TestLabNeedChecksAgreeWithStarts(t *testing.T) {
	l := newNeedLab(t)
	l.sub("disks", labDiskNeeds)
	l.sub("volumes", labVolumeNeeds)
	l.sub("secrets", labSecretNeeds)
	l.sub("files", labFileNeeds)
	l.sub("host", labHostNeeds)
}

func labDiskNeeds(l *needLab) {
	l.sub("shared", func(l *needLab) {
		path := l.image(l.shared, "plain.img")
		l.withAndWithout(libvirttest.DomainXML("", libvirttest.FileDisk(path, "raw", "")), path)
	})
	l.sub("old copy", func(l *needLab) {
		l.checkRefused(l.needs(libvirttest.DomainXML("", libvirttest.FileDisk(l.image(l.local, "old.img"), "raw", ""))), "local to the VM's host")
	})
	l.sub("backing chain", func(l *needLab) {
		base, mid, top := l.image(l.shared, "base.img"), l.shared+"/mid.qcow2", l.shared+"/top.qcow2"
		l.run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", "base.img", mid)
		l.run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", mid, top)
		xml := libvirttest.DomainXML("", libvirttest.FileDisk(top, "qcow2", ""))
		l.withAndWithout(xml, base)

		running := l.needs(xml)
		l.home.Virsh("pool-create-as", "chain", "dir", "--target", l.shared)
		defer l.home.Virsh("pool-destroy", "chain")
		if stopped := l.listed(xml); !slices.Equal(stopped, running) {
			l.t.Errorf("a pool knows the chain of the stopped VM:\n got %v\nwant %v", stopped, running)
		}
	})
	l.sub("optional", func(l *needLab) {
		path := l.image(l.shared, "optional.img")
		xml := libvirttest.DomainXML("", libvirttest.FileDisk(path, "raw", "startupPolicy='optional'"))
		needs := l.needs(xml)
		l.hide(path)
		l.checkAgrees(xml, needs, "")
		l.image(l.shared, "optional.img")
		l.checkRefused(needs, "is not the one")
	})
	l.sub("medium", func(l *needLab) {
		path := l.image(l.shared, "seed.iso")
		l.withAndWithout(libvirttest.DomainXML("", libvirttest.CDROM(path)), path)
	})
}

func labVolumeNeeds(l *needLab) {
	dir := filepath.Join(l.shared, "pool")
	l.run("mkdir", dir)
	l.home.Virsh("pool-create-as", "shared", "dir", "--target", dir)
	l.home.Virsh("vol-create-as", "shared", "v.img", "1M")
	xml := libvirttest.DomainXML("", libvirttest.VolumeDisk("shared", "v.img"))
	needs := l.needs(xml)
	l.checkAgrees(xml, needs, "storage pool shared is not defined")

	l.target.Virsh("pool-create-as", "shared", "dir", "--target", l.local)
	l.checkAgrees(xml, needs, "v.img does not exist")
	l.image(l.local, "v.img")
	l.checkRefused(needs, "is local here")
	l.target.Virsh("pool-destroy", "shared")

	l.target.Virsh("pool-define-as", "shared", "dir", "--target", dir)
	if problems := unmetNeeds(l.t, l.to, needs, false); problems != "" {
		l.t.Errorf("inactive pool: %s", problems)
	}
	restore := l.hide(dir + "/v.img")
	l.target.Virsh("pool-start", "shared")
	restore()
	if problems := unmetNeeds(l.t, l.to, needs, false); problems != "" {
		l.t.Errorf("stale list of volumes: %s", problems)
	}
	l.target.Virsh("pool-refresh", "shared")
	l.checkAgrees(xml, needs, "")

	// These pools are only defined, never started.
	for _, d := range []*daemon{l.home, l.target} {
		d.Virsh("pool-define-as", "nfs", "netfs", "--source-host", "nas.invalid", "--source-path", "/vm", "--target", d.Dir+"/nfs")
		d.Virsh("pool-define-as", "other", "netfs", "--source-host", "nas.invalid", "--source-path", d.Dir, "--target", d.Dir+"/other")
	}
	if problems := unmetNeeds(l.t, l.to, l.listed(libvirttest.DomainXML("", libvirttest.VolumeDisk("nfs", "v.img"))), false); problems != "" {
		l.t.Errorf("inactive pool with the same export: %s", problems)
	}
	l.checkRefused(l.listed(libvirttest.DomainXML("", libvirttest.VolumeDisk("other", "v.img"))), "storage pool other is not active")
}

func labSecretNeeds(l *needLab) {
	const uuid = "5b1d0c1e-0000-4000-8000-000000000001"
	path := filepath.Join(l.shared, "luks.img")
	// qemu-img times its key derivation, and fails if the first round is too fast to measure.
	l.run("truncate", "-s", "3M", path)
	l.run("sh", "-c", `printf pass | cryptsetup luksFormat -q --type luks1 --pbkdf-force-iterations 1000 "$0" -`, path)
	secret := "<secret private='yes'><uuid>" + uuid + "</uuid><usage type='volume'><volume>data</volume></usage></secret>"
	l.define(l.home, "secret-define", secret)
	l.home.Virsh("secret-set-value", uuid, "--base64", "cGFzcw==")
	for _, reference := range []string{"uuid='" + uuid + "'", "usage='data'"} {
		xml := libvirttest.DomainXML("", strings.Replace(libvirttest.FileDisk(path, "raw", ""), "</disk>",
			"<encryption format='luks'><secret type='passphrase' "+reference+"/></encryption></disk>", 1))
		needs := l.needs(xml)
		l.checkAgrees(xml, needs, "is not defined")
		l.define(l.target, "secret-define", secret)
		l.checkAgrees(xml, needs, "has no value")
		l.target.Virsh("secret-set-value", uuid, "--base64", "cGFzcw==")
		l.checkAgrees(xml, needs, "")
		l.target.Virsh("secret-undefine", uuid)
	}
}

func labFileNeeds(l *needLab) {
	dir := filepath.Join(l.local, "dir")
	l.run("mkdir", dir, l.shared+"/export")
	l.run("mkfifo", l.local+"/pipe")
	l.run("ln", "-s", "/dev/urandom", l.local+"/rng")
	l.run("ln", "-s", "/usr/bin/qemu-system-x86_64", l.local+"/qemu")
	socket, err := net.Listen("unix", l.local+"/socket")
	if err == nil {
		err = os.Chmod(l.local+"/socket", fs.ModePerm)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	defer socket.Close()
	blob := l.image(l.local, "blob")
	for _, c := range []struct{ name, path, top, devices string }{
		{"serial file", dir, "", "<serial type='file'><source path='%s/out'/></serial>"},
		{"listening socket", dir, "", "<serial type='unix'><source mode='bind' path='%s/s'/></serial>"},
		{"log", dir, "", "<serial type='null'><log file='%s/log'/></serial>"},
		{"connecting socket", l.local + "/socket", "", "<serial type='unix'><source mode='connect' path='%s'/></serial>"},
		{"pipe", l.local + "/pipe", "", "<serial type='pipe'><source path='%s'/></serial>"},
		{"rng", l.local + "/rng", "", "<rng model='virtio'><backend model='random'>%s</backend></rng>"},
		{"rom", blob, "", "<interface type='user'><model type='virtio'/><rom file='%s'/></interface>"},
		{"emulator", l.local + "/qemu", "", "<emulator>%s</emulator>"},
		{"passthrough", l.shared + "/export", "", "<filesystem type='mount'><source dir='%s'/><target dir='x'/></filesystem>"},
		{"fw_cfg", blob, "<sysinfo type='fwcfg'><entry name='opt/x/y' file='%s'/></sysinfo>", ""},
	} {
		l.sub(c.name, func(l *needLab) {
			l.withAndWithout(libvirttest.DomainXML(strings.ReplaceAll(c.top, "%s", c.path), strings.ReplaceAll(c.devices, "%s", c.path)), c.path)
		})
	}
	l.sub("kernel", func(l *needLab) {
		kernel, image := l.image(l.local, "kernel"), make([]byte, 64<<10)
		copy(image[0x202:], "HdrS\x02\x02") // the header of Linux's boot protocol 2.02
		if err := os.WriteFile(kernel, image, 0o600); err != nil {
			l.t.Fatal(err)
		}
		l.withAndWithout(libvirttest.WithOS(libvirttest.DomainXML("", ""), "<kernel>"+kernel+"</kernel>"), kernel)
	})
	l.sub("firmware", func(l *needLab) {
		code, vars := l.image(l.local, "code.fd"), l.image(l.local, "vars.fd")
		xml := libvirttest.WithOS(libvirttest.DomainXML("", ""), "<loader readonly='yes' type='pflash'>"+code+"</loader><nvram template='"+vars+"'/>")
		needs := l.listed(xml)
		for _, path := range []string{vars, code} {
			restore := l.hide(path)
			l.checkAgrees(xml, needs, path+" does not exist")
			restore()
		}
		l.checkAgrees(xml, needs, "")
		l.run("truncate", "-s", "2M", code)
		l.checkRefused(needs, "has 2097152 bytes, but the VM's has 1048576")
	})
}

func labHostNeeds(l *needLab) {
	cpu := func(check, feature string) []byte {
		return libvirttest.DomainXML("<cpu mode='custom' check='"+check+"'><model>qemu64</model><feature policy='require' name='"+feature+"'/></cpu>", "")
	}
	edit := func(old, text string) []byte {
		return []byte(strings.Replace(string(libvirttest.DomainXML("", "")), old, text, 1))
	}
	for _, c := range []struct {
		name    string
		xml     []byte
		problem string
	}{
		{"cpu feature", cpu("partial", "sse4.1"), ""},
		{"missing cpu feature", cpu("full", "avx512f"), "does not provide avx512f"},
		{"missing cpu feature, partial check", cpu("partial", "avx512f"), "does not provide avx512f"},
		{"unchecked cpu feature", cpu("none", "avx512f"), ""},
		{"unknown cpu feature", cpu("full", "future"), "does not provide future"},
		{"changed model", libvirttest.DomainXML("<cpu check='partial'><model>qemu64</model><feature policy='disable' name='svm'/></cpu>", ""), ""},
		{"vcpus", libvirttest.DomainXML("<vcpu>4</vcpu>", ""), ""},
		{"too many vcpus", libvirttest.DomainXML("<vcpu current='1'>300</vcpu>", ""), "300 vCPUs"},
		{"architecture", edit("arch='x86_64' machine='pc'", "arch='xtensa'"), "cannot run xtensa guests"},
		{"video", libvirttest.DomainXML("", "<video><model type='vga'/></video>"), ""},
		{"missing video", libvirttest.DomainXML("", "<video><model type='vbox'/></video>"), "video model vbox"},
		{"missing bus", libvirttest.DomainXML("", strings.Replace(libvirttest.FileDisk(l.image(l.shared, "xen.img"), "raw", ""), "virtio", "xen", 1)), "disk bus xen"},
		{"launch security", libvirttest.DomainXML("<launchSecurity type='sev'><policy>0x1</policy></launchSecurity>", ""), "launch security sev"},
		{"security driver", libvirttest.DomainXML("<seclabel type='dynamic' model='selinux'/>", ""), "security driver selinux"},
		{"no security driver", libvirttest.DomainXML("<seclabel type='none' model='none'/>", ""), ""},
		{"huge pages", libvirttest.DomainXML("<memoryBacking><hugepages><page size='16' unit='G'/></hugepages></memoryBacking>", ""), "no hugetlbfs"},
		{"memfd", libvirttest.DomainXML("<memoryBacking><source type='memfd'/></memoryBacking>", ""), ""},
	} {
		l.sub(c.name, func(l *needLab) { l.checkAgrees(c.xml, l.listed(c.xml), c.problem) })
	}
	l.sub("kvm", func(l *needLab) {
		if strings.Contains(l.target.Virsh("capabilities"), "domain type='kvm'") {
			l.t.Skip("the daemon can use KVM")
		}
		xml := edit("type='qemu'", "type='kvm'")
		l.checkAgrees(xml, l.listed(xml), "guests of type kvm")
	})
	l.sub("name", func(l *needLab) {
		xml := libvirttest.DomainXML("", "")
		needs := l.listed(xml)
		for problem, other := range map[string][]byte{
			"has the name guest":        edit(string(libvirttest.VMNumber(1)), string(libvirttest.VMNumber(2))),
			"domain other has the UUID": edit("<name>guest", "<name>other"),
		} {
			l.define(l.target, "define", string(other))
			l.checkAgrees(xml, needs, problem)
			for name := range strings.FieldsSeq(l.target.Virsh("list", "--all", "--name")) {
				l.target.Virsh("undefine", name)
			}
		}
		l.define(l.target, "define", string(xml))
		l.checkAgrees(xml, needs, "")
	})
}

// The guests that virt-install creates by default are not refused.
func TestLabVirtInstallGuestsPassTheNeedChecks(t *testing.T) {
	l := newNeedLab(t, "virt-install", "swtpm")
	for _, firmware := range []string{"bios", "uefi"} {
		l.sub(firmware, func(l *needLab) {
			disk := filepath.Join(l.shared, firmware+".qcow2")
			l.run("qemu-img", "create", "-f", "qcow2", disk, "16M")
			argv := []string{
				"virt-install", "--connect", "qemu+unix:///session?socket=" + l.home.Socket, "--print-xml", "--import",
				"--name", firmware, "--memory", "128", "--osinfo", "debian11", "--disk", disk, "--network", "user", "--graphics", "spice,listen=none",
			}
			if firmware == "uefi" {
				argv = append(argv, "--boot", "uefi")
			}
			l.define(l.home, "define", l.run(argv...))
			xml := []byte(l.home.Virsh("dumpxml", "--inactive", "--migratable", firmware))
			needs := l.needs(xml)
			l.checkAgrees(xml, needs, "")

			facts, err := libvirt.Facts(xml)
			flash := slices.DeleteFunc(slices.Clone(needs), func(n haven.Need) bool { return n.Kind != NeedFirmware })
			if uefi := firmware == "uefi"; err != nil || facts.Needs.FirmwareState != uefi || (len(flash) == 2) != uefi {
				l.t.Errorf("firmware state %v, images %v, error %v", facts.Needs.FirmwareState, flash, err)
			}
			begun := time.Now()
			l.to.Check(l.t.Context(), needs, false)
			l.t.Logf("checked in %v: %v", time.Since(begun), needs)
		})
	}
}
