//go:build kernels

// Package kernels tests failovers between hosts that have kernels of their own,
// on Linux nfsd and NFS-Ganesha. Each machine is an emulated QEMU, so the tests need
// root and two idle cores, but no KVM. docs/dev/testing.md says how to run them.
package kernels

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// These variables pass the prepared directories to the process that runs the tests.
const (
	imageVariable    = "HAVEN_KERNELS_IMAGE"
	programsVariable = "HAVEN_KERNELS_PROGRAMS"
)

func TestMain(m *testing.M) {
	if os.Getenv(programsVariable) != "" {
		os.Exit(m.Run())
	}
	if err := runIsolated(); err != nil {
		fmt.Fprintln(os.Stderr, "kernels:", err)
		os.Exit(1)
	}
}

// runIsolated builds the image and the programs, which needs the network, and then
// runs the tests in a new network namespace that is connected to nothing.
func runIsolated() error {
	if os.Geteuid() != 0 {
		return errors.New("these tests must run as root")
	}
	image, err := cachedImage()
	if err != nil {
		return fmt.Errorf("build the image: %w", err)
	}
	programs, err := os.MkdirTemp("", "haven-bin-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(programs) }()
	// Each machine copies the programs at its first boot, so they are kept small.
	build := loud("go", "build", "-ldflags=-s -w", "-o", programs, "../../../cmd/haven", "../../../cmd/havend", "../../../cmd/haven-helper")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if err := build.Run(); err != nil {
		return fmt.Errorf("build the programs: %w", err)
	}
	tests := loud("/proc/self/exe", os.Args[1:]...)
	tests.Env = append(os.Environ(), imageVariable+"="+image, programsVariable+"="+programs)
	tests.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	return tests.Run()
}

// cachedImage returns the directory of the image, and builds it if image.sh has changed.
func cachedImage() (string, error) {
	script, err := os.ReadFile("image.sh")
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(script)
	dir := fmt.Sprintf("/var/cache/haven-lab/kernels-%x", sum[:6])
	if _, err := os.Stat(filepath.Join(dir, "root.img")); err == nil {
		return dir, nil
	}
	fmt.Println("building", dir)
	if out, err := exec.Command("./image.sh", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return dir, nil
}

func loud(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
}
