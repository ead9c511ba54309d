package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// recheckAge is how old cached capabilities may be when they fail a need, so that a check
// soon sees what an operator has installed.
const recheckAge = 10 * time.Second

func emulatorOf(d *libvirtxml.Domain) libvirt.Emulator {
	e := libvirt.Emulator{Path: d.Devices.Emulator, Virt: d.Type}
	if t := d.OS.Type; t != nil {
		e.Arch, e.Machine = t.Arch, t.Machine
	}
	return e
}

// emulatorName returns the emulator as the Name of a need.
func emulatorName(e libvirt.Emulator) string {
	return needQuery(url.Values{"path": {e.Path}, "arch": {e.Arch}, "machine": {e.Machine}, "type": {e.Virt}})
}

// parseEmulatorNeed reads the Name and Value of a NeedEmulator or NeedCPU.
func parseEmulatorNeed(need haven.Need) (e libvirt.Emulator, want url.Values, ok bool) {
	q, nameErr := url.ParseQuery(need.Name)
	want, valueErr := url.ParseQuery(need.Value)
	e = libvirt.Emulator{Path: q.Get("path"), Arch: q.Get("arch"), Machine: q.Get("machine"), Virt: q.Get("type")}
	return e, want, nameErr == nil && valueErr == nil
}

// emulator lists the QEMU that the VM needs, with everything that QEMU must support.
func (l *needList) emulator(ctx context.Context) error {
	e, want := emulatorOf(l.def), wantedSupport(l.def)
	if l.live != nil {
		// Capabilities omit some things that work. What the VM runs with although its
		// own host does not report it proves nothing about other hosts.
		own, err := l.Client.EmulatorSupport(ctx, e, libvirt.CapabilitiesAge)
		if err != nil && !libvirt.EmulatorRefused(err) {
			return libvirt.WrapCallError("read domain capabilities", err)
		}
		for key, values := range want {
			want[key] = slices.DeleteFunc(values, func(v string) bool { return own.Lacks(key, v) })
		}
	}
	l.add(NeedEmulator, emulatorName(e), needQuery(want))
	for _, s := range l.def.SecLabel {
		if s.Model != "none" {
			l.add(NeedSecurityDriver, s.Model, "")
		}
	}
	return nil
}

func (n Needs) checkEmulator(ctx context.Context, need haven.Need) haven.NeedCheck {
	e, want, ok := parseEmulatorNeed(need)
	if !ok {
		return unknownNeedFormat(need)
	}
	for key := range want {
		if supportName(key) == "" {
			return unknownNeedFormat(need)
		}
	}
	if e.Path != "" {
		if _, err := n.locate(ctx, domxml.AbsolutePath(e.Path)); pathAbsent(err) {
			return needUnmet("emulator "+e.Path+" does not exist", "install the QEMU package that the VM's host has, or link its QEMU to this path")
		} else if err != nil && !permanentPathError(err) {
			return storageUnanswered("emulator "+e.Path, err)
		}
	}
	var missing, fixes []string
	for _, maxAge := range []time.Duration{libvirt.CapabilitiesAge, recheckAge} {
		have, err := n.Client.EmulatorSupport(ctx, e, maxAge)
		if err != nil {
			return emulatorFailed(e, err)
		}
		missing, fixes = nil, nil
		for _, key := range slices.Sorted(maps.Keys(want)) {
			for _, v := range want[key] {
				if have.Lacks(key, v) {
					missing, fixes = append(missing, fmt.Sprintf(supportName(key), v)), append(fixes, supportFix(key))
				}
			}
		}
		if len(missing) == 0 {
			return needMet()
		}
	}
	return needUnmet("libvirt and QEMU do not support "+strings.Join(missing, ", "), strings.Join(sortedNames(fixes), "; "))
}

func emulatorFailed(e libvirt.Emulator, err error) haven.NeedCheck {
	if !libvirt.EmulatorRefused(err) {
		return libvirtUnanswered("the capabilities of QEMU", err)
	}
	fix := "install the QEMU package that the VM's host has"
	if e.Virt == "kvm" {
		fix = "check that /dev/kvm is usable (virt-host-validate qemu), and " + fix
	}
	return needUnmet(fmt.Sprintf("cannot run %s guests of type %s: %v", cmp.Or(e.Arch, "native"), e.Virt, err), fix)
}

func (n Needs) checkSecurityDriver(ctx context.Context, need haven.Need) haven.NeedCheck {
	what := "security driver " + need.Name
	enabled, err := n.Client.SecurityDrivers(ctx, libvirt.CapabilitiesAge)
	if err == nil && !slices.Contains(enabled, need.Name) {
		enabled, err = n.Client.SecurityDrivers(ctx, recheckAge)
	}
	if err != nil {
		return libvirtUnanswered(what, err)
	}
	if !slices.Contains(enabled, need.Name) {
		return needUnmet(what+" is not enabled in libvirt", "enable it (security_driver in qemu.conf), or remove the VM's seclabel: virsh edit VM")
	}
	return needMet()
}

// blockModules returns the loadable modules of the QEMU at a path, by file name. It is empty
// for a QEMU that is built without modules, or keeps them in an unusual place.
func (n Needs) blockModules(ctx context.Context, emulator string) ([]string, error) {
	if !filepath.IsAbs(emulator) {
		return nil, nil
	}
	if local, err := n.locate(ctx, emulator); !local {
		if permanentPathError(err) { // The NeedEmulator reports it.
			err = nil
		}
		return nil, err
	}
	var modules []string
	for _, dir := range []string{"lib/qemu", "lib/*-linux-gnu/qemu", "lib64/qemu", "lib64/qemu-kvm"} {
		files, _ := filepath.Glob(filepath.Join(filepath.Dir(filepath.Dir(emulator)), dir, "*.so")) // A bad pattern matches nothing.
		for _, f := range files {
			modules = append(modules, filepath.Base(f))
		}
	}
	return modules, nil
}

// blockDriver records QEMU's driver for a protocol, if this host has it as a module:
// distributions ship those in optional packages, and capabilities do not list them.
func (l *needList) blockDriver(ctx context.Context, protocol string) error {
	if slices.Contains([]string{"http", "https", "ftp", "ftps"}, protocol) {
		protocol = "curl"
	}
	modules, err := l.blockModules(ctx, l.def.Devices.Emulator)
	if slices.Contains(modules, "block-"+protocol+".so") {
		l.add(NeedBlockDriver, protocol, l.def.Devices.Emulator)
	}
	return err
}

func (n Needs) checkBlockDriver(ctx context.Context, need haven.Need) haven.NeedCheck {
	what := "QEMU's block driver " + need.Name
	modules, err := n.blockModules(ctx, need.Value)
	if err != nil {
		return storageUnanswered(what, err)
	}
	if len(modules) > 0 && !slices.Contains(modules, "block-"+need.Name+".so") {
		return needUnmet(what+" is not installed", "install qemu-block-extra (Debian, Ubuntu) or qemu-kvm-block-"+need.Name+" (RHEL)")
	}
	return needMet()
}
