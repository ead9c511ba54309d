//go:build lab

package libvirt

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

// qemuConf has the exceptions to the distribution's qemu.conf, which sets nothing.
const qemuConf = `# A test must not load AppArmor profiles into the kernel of the machine that runs it.
security_driver = "none"
# No service manager runs virtlogd, and one that libvirtd starts would outlive the test.
stdio_handler = "file"
# Newer versions of libvirt lift the limit on core files, which needs privileges.
max_core = 0
`

const nobody = 65534

// daemon is a real libvirtd with configuration, state and sockets of its own.
type daemon struct {
	t      *testing.T
	dir    string
	socket string
	cmd    *exec.Cmd
}

// startDaemon starts a session libvirtd, which needs no root. All its files are below one directory.
func startDaemon(t *testing.T) *daemon {
	t.Helper()
	path, err := exec.LookPath("libvirtd")
	if err != nil {
		t.Skip("libvirtd is not installed")
	}
	dir, err := os.MkdirTemp("", "hv")
	if err != nil {
		t.Fatal(err)
	}
	d := &daemon{t: t, dir: dir, socket: filepath.Join(dir, "run/libvirt/libvirt-sock")}
	for _, sub := range []string{"run", "config", "cache", "data", "config/libvirt"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	host := fmt.Sprintf("%08x-1111-4222-8333-%012x", time.Now().UnixNano()&0xffffffff, os.Getpid())
	d.write("config/libvirt/libvirtd.conf", "auth_unix_rw = \"none\"\nunix_sock_rw_perms = \"0700\"\nkeepalive_interval = -1\nhost_uuid = \""+host+"\"\n")
	d.write("config/libvirt/qemu.conf", qemuConf)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	d.run(path)
	t.Cleanup(d.kill)
	return d
}

func (d *daemon) write(name, text string) {
	if err := os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

func (d *daemon) run(path string) {
	d.cmd = exec.Command(path, "--config", filepath.Join(d.dir, "config/libvirt/libvirtd.conf"))
	log, err := os.OpenFile(filepath.Join(d.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "HOME=" + d.dir,
		"XDG_RUNTIME_DIR=" + filepath.Join(d.dir, "run"), "XDG_CONFIG_HOME=" + filepath.Join(d.dir, "config"),
		"XDG_CACHE_HOME=" + filepath.Join(d.dir, "cache"), "XDG_DATA_HOME=" + filepath.Join(d.dir, "data"),
	}
	if os.Geteuid() == 0 {
		// As root it would be the machine's one system daemon.
		d.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		if err := filepath.WalkDir(d.dir, func(p string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(p, nobody, nobody))
		}); err != nil {
			d.t.Fatal(err)
		}
	}
	if err := d.cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
}

func (d *daemon) kill() {
	_ = d.cmd.Process.Signal(syscall.SIGCONT)
	_ = d.cmd.Process.Signal(syscall.SIGTERM)
	_ = d.cmd.Wait()
}

func (d *daemon) signal(s syscall.Signal) {
	if err := d.cmd.Process.Signal(s); err != nil {
		d.t.Fatal(err)
	}
}

func (d *daemon) awaitAnswer(c *Client, limit time.Duration) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), limit)
	defer cancel()
	for {
		_, err := c.Running(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			log, _ := os.ReadFile(filepath.Join(d.dir, "log"))
			d.t.Fatalf("libvirtd does not answer: %v\n%s", err, log)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// guest creates a disk whose boot sector halts, and returns the definition of a VM that boots it without KVM.
func (d *daemon) guest(n int) (haven.VMID, []byte) {
	d.t.Helper()
	path := filepath.Join(d.dir, fmt.Sprintf("vm%d.img", n))
	sector := make([]byte, 1<<20)
	copy(sector, []byte{0xfb, 0xf4, 0xeb, 0xfd}) // sti; hlt; jmp to the hlt
	sector[510], sector[511] = 0x55, 0xaa
	if err := os.WriteFile(path, sector, 0o600); err != nil {
		d.t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(path, nobody, nobody); err != nil {
			d.t.Fatal(err)
		}
	}
	return vmNumber(n), []byte(fmt.Sprintf(`<domain type='qemu'>
  <name>vm%d</name><uuid>%s</uuid><memory unit='MiB'>16</memory><vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os><features><acpi/></features>
  <devices><emulator>/usr/bin/qemu-system-x86_64</emulator>
  <disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='%s'/><target dev='vda' bus='virtio'/></disk>
  <controller type='usb' model='none'/><memballoon model='none'/>
  <graphics type='vnc' port='-1' autoport='yes' passwd='s3cret'/></devices></domain>`, n, vmNumber(n), path))
}

// guestWith is guest with other devices in place of the console, and with pairs of old and
// new text replaced.
func (d *daemon) guestWith(n int, devices string, replace ...string) (haven.VMID, []byte) {
	id, xml := d.guest(n)
	replace = append(replace, "<graphics type='vnc' port='-1' autoport='yes' passwd='s3cret'/>", devices)
	return id, []byte(strings.NewReplacer(replace...).Replace(string(xml)))
}

// blank makes a file of zeros that the daemon may use, and returns its path.
func (d *daemon) blank(name string) string {
	d.t.Helper()
	return d.put(name, string(make([]byte, 1<<20)))
}

func (d *daemon) put(name, text string) string {
	d.t.Helper()
	d.write(name, text)
	path := filepath.Join(d.dir, name)
	if err := os.Chmod(path, 0o666); err != nil {
		d.t.Fatal(err)
	}
	return path
}

func (d *daemon) storedXML(name string) string {
	return d.virsh("dumpxml", name, "--inactive", "--migratable", "--security-info") + "\n"
}

// virsh runs virsh against the daemon, as a user on its host would.
func (d *daemon) virsh(args ...string) string {
	d.t.Helper()
	if args[0] == "change-media" && slices.Contains(args, "--live") {
		// The firmware of a booting guest resets the drive, which closes the tray that libvirt has just opened.
		d.virsh("suspend", args[1])
		defer d.virsh("resume", args[1])
	}
	cmd := exec.Command("virsh", append([]string{"-q", "-c", "qemu+unix:///session?socket=" + d.socket}, args...)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("virsh %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}
