package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/daemon/hook"
)

// libvirtHook is the hidden argument of packaging/libvirt-hook. The operation and the
// configuration file follow.
const libvirtHook = "libvirt-hook"

// maxReason is the longest reason that the audit log keeps.
const maxReason = 500

func runHook(operation, path string, stdin io.Reader, stderr io.Writer) int {
	xml, err := io.ReadAll(stdin)
	if err != nil {
		return exitCode(err, stderr)
	}
	err = withImageGuard(operation, path, xml, func() error { return runStartGuard(operation, path, xml) })
	if err == nil || errors.Is(err, hook.ErrUnchecked) {
		return exitCode(err, stderr)
	}
	fmt.Fprintln(stderr, err)
	return hook.ExitRefused
}

func runStartGuard(operation, path string, xml []byte) error {
	h := hook.System(path, hook.FindDataDir(path))
	h.HasLeftoverDefinition = func(id haven.VMID) bool { return system.BootGateBlocks(h.DataDir, id) }
	h.LibvirtPID, _ = strconv.Atoi(os.Getenv("HAVEN_LIBVIRT_PID")) // An older script does not set it.
	return h.Run(context.Background(), operation, xml)
}

// allowStart overrides the start guard for the next start of a VM.
func allowStart(path, uuid, reason string, stdout io.Writer) error {
	id, err := haven.ParseVMID(uuid)
	if err != nil {
		return fmt.Errorf("--allow-start needs the VM's UUID, not %q; 'virsh list --all --uuid --name' shows it", uuid)
	}
	if out, ok := stdout.(*os.File); ok && reason == "" && term.IsTerminal(int(out.Fd())) && term.IsTerminal(int(os.Stdin.Fd())) {
		fmt.Fprint(out, "Why is this start safe? The answer goes into the audit log: ")
		if reason, err = bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
			return fmt.Errorf("no reason was given, so nothing was changed: %w", err)
		}
		reason = strings.TrimSpace(reason)
	}
	if len(reason) > maxReason {
		return fmt.Errorf("--reason is longer than %d bytes", maxReason)
	}
	dir := hook.FindDataDir(path)
	by := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"), "root")
	if err := hook.System(path, dir).AllowNextStart(hook.Record{VM: id, By: by, Reason: reason, At: time.Now()}); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "VM %s may start once on this host in the next %.0f minutes.\nMake sure that nothing else uses its disks: a second writer destroys them.\n", id, hook.OverrideLifetime.Minutes())
	return err
}
