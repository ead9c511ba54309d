//go:build kernels

package kernels

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// The watchdog drivers.
const (
	driverTCO  = "iTCO_wdt"
	driverIPMI = "ipmi_watchdog"
)

// board is an emulated server's hardware: a CPU that can run KVM, Intel's chipset and an in-band BMC.
type board struct {
	driver string // the watchdog driver to load, if any
	// strap is the no-reboot strap. With it, Intel's watchdog counts but resets nothing.
	strap bool
	// physical hides the emulation, so that Haven does not take the host for a VM.
	physical bool
}

// qemuArgs makes QEMU exit at a reset. That times the reset, and stands for a long POST:
// a new boot would prove the old one dead before the watchdog's deadline does.
func (b board) qemuArgs(number int) []string {
	cpu, vendor := "Opteron_G3,+svm,+npt,+rdrand,+ssse3,+sse4.1,+sse4.2,+aes,+pclmulqdq,-misalignsse", "QEMU"
	if b.physical {
		cpu, vendor = cpu+",-hypervisor", "Lab"
	}
	return []string{
		"-accel", "tcg,tb-size=1024", "-machine", "q35,sata=off", "-uuid", fmt.Sprintf("5a17c39e-4108-4db2-866f-20e4731cd9%02d", number),
		"-cpu", cpu, "-smbios", "type=0,vendor=" + vendor, "-smbios", "type=1,manufacturer=" + vendor,
		"-global", fmt.Sprint("ICH9-LPC.noreboot=", b.strap), "-action", "watchdog=reset", "-no-reboot",
		"-device", "ipmi-bmc-sim,id=bmc", "-device", "isa-ipmi-kcs,bmc=bmc",
	}
}

// kernelArgs names the drivers, because udev is slow under emulation.
func (b board) kernelArgs() string {
	const common = "modules_load=kvm_amd"
	if b.driver == "" {
		return common
	}
	bus := map[string]string{driverTCO: "lpc_ich", driverIPMI: "ipmi_si"}[b.driver]
	return common + "," + bus + " systemd.wants=" + b.driverUnit()
}

// driverUnit is the package's unit that loads the watchdog driver.
func (b board) driverUnit() string { return "haven-watchdog-driver@" + b.driver + ".service" }

// resetCause says what reset a machine.
type resetCause string

const (
	byDevice resetCause = "the device"
	bySysRq  resetCause = "SysRq"
	byReboot resetCause = "an orderly reboot"
)

// awaitReset returns when and how the machine was reset. It then stays off.
func (m *machine) awaitReset(t *testing.T) (time.Time, resetCause) {
	t.Helper()
	select {
	case <-m.ended:
	case <-time.After(patience):
		t.Fatalf("%s was not reset", m.name)
	}
	if !m.qemu.ProcessState.Success() {
		t.Fatalf("the emulator of %s failed: %s", m.name, m.qemu.ProcessState)
	}
	console, err := os.ReadFile(m.file(".console"))
	must.NoError(t, err)
	switch text := string(console); {
	case strings.Contains(text, "Kernel panic"), strings.Contains(text, "reboot: Power down"):
		t.Fatalf("%s crashed or powered off:\n%s", m.name, text)
	case strings.Contains(text, "sysrq: Resetting"):
		return m.endedAt, bySysRq
	case strings.Contains(text, "reboot: Restarting system"):
		return m.endedAt, byReboot
	}
	return m.endedAt, byDevice
}

// setCables sets the machine's switch ports "up" or "down".
func (m *machine) setCables(t *testing.T, state string, networks ...string) {
	t.Helper()
	for _, network := range networks {
		ip(t, "link set %s-%s %s", m.name, network, state)
	}
}
