package guestos

import (
	"bytes"
	"cmp"
	"debug/elf"
	_ "embed" // the init
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
)

// LinuxPackages is where unpack.sh puts the packages of the Linux guest.
const LinuxPackages = "/var/cache/haven-lab/guest"

//go:embed linux.sh
var linuxInit []byte

// linuxModules is what a virtual machine's disk, network card and guest agent need,
// each after those that it needs itself.
var linuxModules = []string{
	"virtio_ring", "virtio", "virtio_pci_legacy_dev", "virtio_pci_modern_dev", "virtio_pci", "virtio_blk", "virtio_console",
	"failover", "net_failover", "virtio_net",
}

// Linux is a guest that can answer: Debian's kernel for clouds, busybox and QEMU's
// guest agent. It keeps the same journal as the boot sectors, once a second; linux.sh
// tells what it wants on the kernel's command line.
type Linux struct{ Kernel, Initramfs []byte }

// BuildLinux makes the guest from the packages in [LinuxPackages].
func BuildLinux() (*Linux, error) {
	a := archive{has: map[string]bool{".": true}}
	for _, dir := range []string{"dev", "proc", "run", "sys"} {
		a.dir(dir)
	}
	a.add("dev/console", 0o020600, nil, 5, 1)
	a.file("init", linuxInit)
	// All that libvirt asks the agent for when it is to end the guest.
	a.file("sbin/shutdown", []byte("#!/bin/sh\npoweroff -f\n"))
	errs := []error{
		a.program("bin/busybox", LinuxPackages+"/bin/busybox"),
		a.program("bin/qemu-ga", LinuxPackages+"/usr/sbin/qemu-ga"),
		a.program("lib64/ld-linux-x86-64.so.2", "/lib64/ld-linux-x86-64.so.2"),
	}
	builtin, err := readOnly(LinuxPackages + "/lib/modules/*/modules.builtin")
	errs = append(errs, err)
	for i, name := range linuxModules {
		if bytes.Contains(builtin, []byte("/"+name+".ko\n")) {
			continue
		}
		module, err := readOnly(LinuxPackages + "/lib/modules/*/kernel/*/*/" + name + ".ko")
		errs = append(errs, err)
		a.file(fmt.Sprintf("modules/%02d-%s", i, name), module)
	}
	a.add("TRAILER!!!", 0, nil, 0, 0)
	kernel, err := readOnly(LinuxPackages + "/boot/vmlinuz-*")
	if err := errors.Join(append(errs, err)...); err != nil {
		return nil, fmt.Errorf("make Linux guest of what \"make packages\" brings: %w", err)
	}
	return &Linux{Kernel: kernel, Initramfs: a.Bytes()}, nil
}

// readOnly reads the one file that a pattern fits.
func readOnly(pattern string) ([]byte, error) {
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		return nil, fmt.Errorf("find %s: %d files fit: %w", pattern, len(found), cmp.Or(err, os.ErrNotExist))
	}
	return os.ReadFile(found[0])
}

// archive is an initramfs: a cpio archive of the format "newc".
type archive struct {
	bytes.Buffer
	has   map[string]bool // directories and libraries
	files int
}

// libraries is where Debian's programs look for them.
const libraries = "lib/x86_64-linux-gnu/"

// program adds a file of this machine under a name, and the libraries that it needs.
func (a *archive) program(name, from string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	a.file(name, content)
	file, err := elf.NewFile(bytes.NewReader(content))
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	needed, err := file.ImportedLibraries()
	if err != nil {
		return fmt.Errorf("find libraries of %s: %w", from, err)
	}
	for _, library := range needed {
		if a.has[library] {
			continue
		}
		a.has[library] = true
		if err := a.program(libraries+library, "/"+libraries+library); err != nil {
			return err
		}
	}
	return nil
}

func (a *archive) file(name string, content []byte) {
	a.dir(path.Dir(name))
	a.add(name, 0o100755, content, 0, 0)
}

// dir adds a directory and those above it, unless they are there.
func (a *archive) dir(name string) {
	if a.has[name] {
		return
	}
	a.dir(path.Dir(name))
	a.has[name] = true
	a.add(name, 0o040755, nil, 0, 0)
}

// add takes the numbers of a device as major and minor.
func (a *archive) add(name string, mode int, content []byte, major, minor int) {
	a.files++
	a.WriteString("070701")
	for _, field := range []int{a.files, mode, 0, 0, 1, 0, len(content), 0, 0, major, minor, len(name) + 1, 0} {
		fmt.Fprintf(a, "%08x", field)
	}
	a.WriteString(name + "\x00")
	a.pad()
	a.Write(content)
	a.pad()
}

// pad fills up to a multiple of four, where each part begins.
func (a *archive) pad() {
	for a.Len()%4 != 0 {
		a.WriteByte(0)
	}
}
