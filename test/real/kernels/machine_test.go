//go:build kernels

package kernels

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// patience bounds every wait. It is generous because all machines are emulated.
const patience = 8 * time.Minute

// retryEvery is the interval at which a wait checks its condition.
const retryEvery = 2 * time.Second

// networks are the bridges, in the order of a machine's interfaces.
func networks() []string { return []string{"mgmt", "storage", "bmc"} }

// machine is one QEMU with an overlay on the shared root image. As a gobmc.Chassis it
// is also what its BMC switches.
type machine struct {
	name   string
	number int    // the last byte of its addresses
	dir    string // of the cluster
	config string // the configuration file that its agent runs with
	board  *board // nil for a machine without KVM and watchdogs
	kernel string // the series of Linux that it boots; 6.1 if empty
	// packaged is true for a host on which the test installs the deb packages, and for a server
	// that needs nothing of Haven.
	packaged bool
	// confined is true for a host with AppArmor. Under emulation, compiling a VM's profiles adds
	// about a minute to each start, so most tests leave it off.
	confined bool

	mu       sync.Mutex
	qemu     *exec.Cmd
	ended    chan struct{} // closed when qemu has exited
	endedAt  time.Time     // valid once ended is closed
	commands int           // power commands that its BMC received
}

func (m *machine) address() string        { return fmt.Sprint("10.77.0.", m.number) }
func (m *machine) storageAddress() string { return fmt.Sprint("10.79.0.", m.number) }
func (m *machine) bmcAddress() string     { return fmt.Sprint("10.78.0.", 100+m.number) }
func (m *machine) file(suffix string) string {
	return filepath.Join(m.dir, m.name+suffix)
}

func (m *machine) qemuArgs() []string {
	kernel, memory := filepath.Join(os.Getenv(imageVariable), cmp.Or(m.kernel, "6.1")), "1536"
	if m.name == "nfs" {
		memory = "512"
	}
	// Without address randomisation QEMU can reuse the code that it has translated.
	cmdline := "console=ttyS0 quiet net.ifnames=0 nokaslr norandmaps mitigations=off cryptomgr.notests " +
		fmt.Sprintf("no_timer_check tsc=reliable systemd.default_timeout_start_sec=900 machine=%s number=%d", m.name, m.number)
	if m.packaged {
		cmdline += " packaged=1"
	}
	if !m.confined {
		cmdline += " apparmor=0 selinux=0"
	}
	hardware := []string{"-accel", "tcg,tb-size=512", "-cpu", "qemu64,+rdrand"}
	if m.board != nil {
		hardware, cmdline = m.board.qemuArgs(m.number), cmdline+" "+m.board.kernelArgs()
	}
	args := []string{
		"-name", m.name, "-nodefaults", "-display", "none", "-m", memory,
		"-kernel", kernel + "/vmlinuz", "-initrd", kernel + "/initrd", "-append", cmdline,
		"-drive", "if=virtio,cache=unsafe,file=" + m.file(".qcow2"),
		"-virtfs", "local,mount_tag=lab,security_model=none,readonly=on,path=" + m.dir + "/share",
		"-chardev", "file,id=console,append=on,path=" + m.file(".console"), "-serial", "chardev:console",
	}
	for i, network := range networks() {
		args = append(args,
			"-netdev", fmt.Sprintf("tap,id=%s,ifname=%s-%[1]s,script=no,downscript=no", network, m.name),
			"-device", fmt.Sprintf("virtio-net-pci,netdev=%s,romfile=,mac=52:54:00:00:%02x:%02x", network, i, m.number))
	}
	return append(args, hardware...)
}

// running must be called with mu held.
func (m *machine) running() bool {
	select {
	case <-m.ended:
		return false
	default:
		return m.qemu != nil
	}
}

// switchPower starts QEMU, or kills it without warning to the machine.
func (m *machine) switchPower(on bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if on == m.running() {
		return nil
	}
	if !on {
		err := m.qemu.Process.Kill()
		<-m.ended
		return err
	}
	qemu, ended := exec.Command("qemu-system-x86_64", m.qemuArgs()...), make(chan struct{})
	// Linux can share the CPU out by session, so each machine has its own.
	qemu.Stderr, qemu.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if err := qemu.Start(); err != nil {
		return err
	}
	m.qemu, m.ended = qemu, ended
	go func() { _ = qemu.Wait(); m.endedAt = time.Now(); close(ended) }()
	return nil
}

func (m *machine) isOn() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running()
}

func (m *machine) powerCommands() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.commands
}

func (m *machine) Power(context.Context) (bool, error)   { return m.isOn(), nil }
func (m *machine) Identify(context.Context, uint8) error { return nil }
func (m *machine) Shutdown(context.Context) error        { return errors.ErrUnsupported }

func (m *machine) SetPower(_ context.Context, on bool) error {
	m.mu.Lock()
	m.commands++
	m.mu.Unlock()
	return m.switchPower(on)
}

// exec runs a bash script in the machine. It returns the output, and when its
// first line arrived. The script's standard input stays open and empty.
func (m *machine) exec(ctx context.Context, script string) (output string, first time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return m.execUntilDone(ctx, script)
}

// execUntilDone is exec with no other time limit than that of ctx.
func (m *machine) execUntilDone(ctx context.Context, script string) (output string, first time.Time, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprintf("10.78.0.%d:2323", m.number))
	if err != nil {
		return "", first, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// busybox nc leaves SIGCHLD ignored, which breaks programs such as mount.
	const marker = "@status "
	quoted := "'" + strings.ReplaceAll(script, "'", `'\''`) + "'"
	if _, err := fmt.Fprintf(conn, "HOME=/root env --default-signal bash -ec %s 2>&1; echo \"%s$?\"; exit\n", quoted, marker); err != nil {
		return "", first, err
	}
	var out strings.Builder
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if first.IsZero() {
			first = time.Now()
		}
		text, status, last := strings.Cut(lines.Text(), marker)
		out.WriteString(text + "\n")
		if last {
			if status != "0" {
				err = fmt.Errorf("exit status %s", status)
			}
			return strings.TrimSpace(out.String()), first, err
		}
	}
	return out.String(), first, errors.Join(errors.New("the script did not finish"), ctx.Err())
}

// run runs a script that must succeed.
func (m *machine) run(t *testing.T, format string, args ...any) string {
	t.Helper()
	script := fmt.Sprintf(format, args...)
	out, _, err := m.exec(t.Context(), script)
	if err != nil {
		t.Fatalf("%s: %s: %v\n%s", m.name, script, err, out)
	}
	return out
}

// await repeats a script until it succeeds.
func (m *machine) await(t *testing.T, script string) {
	t.Helper()
	must.Retry(t, patience, retryEvery, m.name+": "+script, func() error {
		out, _, err := m.exec(t.Context(), script)
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// awaitBoot waits until the machine is up. A kernel that is starved of CPU while it
// calibrates its clock gets the rate wrong, and is booted again.
func (m *machine) awaitBoot(t *testing.T) {
	t.Helper()
	for range 3 {
		m.await(t, "systemctl is-system-running --wait | grep -E 'running|degraded'")
		before := m.clockLead(t)
		m.run(t, "sleep 4; sync")
		drift := m.clockLead(t) - before
		if drift.Abs() < 200*time.Millisecond {
			return
		}
		t.Logf("the clock of %s drifts by %s in 4 s; booting it again", m.name, drift)
		must.NoError(t, m.switchPower(false))
		must.NoError(t, m.switchPower(true))
	}
	t.Fatalf("the clock of %s runs at the wrong rate; these tests need two idle cores", m.name)
}

// clockLead returns how far the machine's clock is ahead of the test's. Delays
// can only make a reading too small, so it takes the largest of several.
func (m *machine) clockLead(t *testing.T) time.Duration {
	t.Helper()
	lead := -time.Hour
	for range 5 {
		out, at, err := m.exec(t.Context(), "echo ${EPOCHREALTIME/./}")
		must.NoError(t, err)
		micros, err := strconv.ParseInt(out, 10, 64)
		must.NoError(t, err)
		lead = max(lead, time.UnixMicro(micros).Sub(at))
	}
	return lead
}
