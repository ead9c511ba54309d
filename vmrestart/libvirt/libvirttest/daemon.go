//go:build lab

package libvirttest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// QEMUConf has the exceptions to the distribution's qemu.conf, which sets nothing.
const QEMUConf = `# A test must not load AppArmor profiles into the kernel of the machine that runs it.
security_driver = "none"
# No service manager runs virtlogd, and one that libvirtd starts would outlive the test.
stdio_handler = "file"
# Newer versions of libvirt lift the limit on core files, which needs privileges.
max_core = 0
`

// Nobody is the user and group of a Daemon in a test that runs as root.
const Nobody = 65534

// Daemon is a real libvirtd with configuration, state and sockets of its own.
type Daemon struct {
	T      *testing.T
	Dir    string
	Socket string
	Cmd    *exec.Cmd
}

// StartDaemon starts a session libvirtd, which needs no root. All its files are below one directory.
func StartDaemon(t *testing.T) *Daemon {
	t.Helper()
	path, err := exec.LookPath("libvirtd")
	if err != nil {
		t.Skip("libvirtd is not installed")
	}
	dir, err := os.MkdirTemp("", "hv")
	if err != nil {
		t.Fatal(err)
	}
	d := &Daemon{T: t, Dir: dir, Socket: filepath.Join(dir, "run/libvirt/libvirt-sock")}
	for _, sub := range []string{"run", "config", "cache", "data", "config/libvirt"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	host := fmt.Sprintf("%08x-1111-4222-8333-%012x", time.Now().UnixNano()&0xffffffff, os.Getpid())
	d.Write("config/libvirt/libvirtd.conf", "auth_unix_rw = \"none\"\nunix_sock_rw_perms = \"0700\"\nkeepalive_interval = -1\nhost_uuid = \""+host+"\"\n")
	d.Write("config/libvirt/qemu.conf", QEMUConf)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	d.Run(path)
	t.Cleanup(d.Kill)
	return d
}

// In returns a copy of d that reports its failures to a subtest.
func (d *Daemon) In(t *testing.T) *Daemon {
	sub := *d
	sub.T = t
	return &sub
}

// Write writes a file below the daemon's directory.
func (d *Daemon) Write(name, text string) {
	if err := os.WriteFile(filepath.Join(d.Dir, name), []byte(text), 0o600); err != nil {
		d.T.Fatal(err)
	}
}

// Run starts the program at path as the daemon.
func (d *Daemon) Run(path string) {
	d.Cmd = exec.Command(path, "--config", filepath.Join(d.Dir, "config/libvirt/libvirtd.conf"))
	log, err := os.OpenFile(filepath.Join(d.Dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.T.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	d.Cmd.Stdout, d.Cmd.Stderr = log, log
	d.Cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "HOME=" + d.Dir,
		"XDG_RUNTIME_DIR=" + filepath.Join(d.Dir, "run"), "XDG_CONFIG_HOME=" + filepath.Join(d.Dir, "config"),
		"XDG_CACHE_HOME=" + filepath.Join(d.Dir, "cache"), "XDG_DATA_HOME=" + filepath.Join(d.Dir, "data"),
	}
	if os.Geteuid() == 0 {
		// As root it would be the machine's one system daemon.
		d.Cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: Nobody, Gid: Nobody}}
		if err := filepath.WalkDir(d.Dir, func(p string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(p, Nobody, Nobody))
		}); err != nil {
			d.T.Fatal(err)
		}
	}
	if err := d.Cmd.Start(); err != nil {
		d.T.Fatal(err)
	}
}

// Kill ends the daemon, even a stopped one, and waits for it.
func (d *Daemon) Kill() {
	_ = d.Cmd.Process.Signal(syscall.SIGCONT)
	_ = d.Cmd.Process.Signal(syscall.SIGTERM)
	_ = d.Cmd.Wait()
}

// Signal sends a signal to the daemon.
func (d *Daemon) Signal(s syscall.Signal) {
	if err := d.Cmd.Process.Signal(s); err != nil {
		d.T.Fatal(err)
	}
}

// Lister is a client that lists the running VMs.
type Lister interface {
	Running(ctx context.Context) ([]string, error)
}

// AwaitAnswer waits until the daemon answers a client.
func (d *Daemon) AwaitAnswer(c Lister, limit time.Duration) {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), limit)
	defer cancel()
	for {
		_, err := c.Running(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			log, _ := os.ReadFile(filepath.Join(d.Dir, "log"))
			d.T.Fatalf("libvirtd does not answer: %v\n%s", err, log)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Guest creates a disk whose boot sector halts, and returns the definition of a VM that boots it without KVM.
func (d *Daemon) Guest(n int) (haven.VMID, []byte) {
	d.T.Helper()
	path := filepath.Join(d.Dir, fmt.Sprintf("vm%d.img", n))
	sector := make([]byte, 1<<20)
	copy(sector, []byte{0xfb, 0xf4, 0xeb, 0xfd}) // sti; hlt; jmp to the hlt
	sector[510], sector[511] = 0x55, 0xaa
	if err := os.WriteFile(path, sector, 0o600); err != nil {
		d.T.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(path, Nobody, Nobody); err != nil {
			d.T.Fatal(err)
		}
	}
	return VMNumber(n), []byte(fmt.Sprintf(`<domain type='qemu'>
  <name>vm%d</name><uuid>%s</uuid><memory unit='MiB'>16</memory><vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os><features><acpi/></features>
  <devices><emulator>/usr/bin/qemu-system-x86_64</emulator>
  <disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='%s'/><target dev='vda' bus='virtio'/></disk>
  <controller type='usb' model='none'/><memballoon model='none'/>
  <graphics type='vnc' port='-1' autoport='yes' passwd='s3cret'/></devices></domain>`, n, VMNumber(n), path))
}

// GuestWith is Guest with other devices in place of the console, and with pairs of old and
// new text replaced.
func (d *Daemon) GuestWith(n int, devices string, replace ...string) (haven.VMID, []byte) {
	id, xml := d.Guest(n)
	replace = append(replace, "<graphics type='vnc' port='-1' autoport='yes' passwd='s3cret'/>", devices)
	return id, []byte(strings.NewReplacer(replace...).Replace(string(xml)))
}

// Blank makes a file of zeros that the daemon may use, and returns its path.
func (d *Daemon) Blank(name string) string {
	d.T.Helper()
	return d.Put(name, string(make([]byte, 1<<20)))
}

// Put writes a file that the daemon may use, and returns its path.
func (d *Daemon) Put(name, text string) string {
	d.T.Helper()
	d.Write(name, text)
	path := filepath.Join(d.Dir, name)
	if err := os.Chmod(path, 0o666); err != nil {
		d.T.Fatal(err)
	}
	return path
}

// StoredXML returns a VM's persistent definition.
func (d *Daemon) StoredXML(name string) string {
	return d.Virsh("dumpxml", name, "--inactive", "--migratable", "--security-info") + "\n"
}

// Virsh runs a command of virsh on the daemon, and returns its output.
func (d *Daemon) Virsh(args ...string) string {
	d.T.Helper()
	if args[0] == "change-media" && slices.Contains(args, "--live") {
		// The firmware of a booting guest resets the drive, which closes the tray that libvirt has just opened.
		d.Virsh("suspend", args[1])
		defer d.Virsh("resume", args[1])
	}
	cmd := exec.Command("virsh", append([]string{"-q", "-c", "qemu+unix:///session?socket=" + d.Socket}, args...)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.T.Fatalf("virsh %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}
