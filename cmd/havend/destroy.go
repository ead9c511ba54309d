package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// imageChild is the hidden argument of the child process that locks VM images.
const imageChild = "image-child"

// destroyTimeout bounds --destroy-copy.
const destroyTimeout = 3 * time.Minute

// destroyCopy destroys this host's copy of a VM that runs twice, without revoking the other copy's
// access to the disks.
func destroyCopy(path, vm string, stdout io.Writer) error {
	cfg, err := config.LoadLocal(path)
	if err != nil { // A VM that runs twice is too urgent to wait for the file to be fixed.
		cfg = config.Default(config.ProfileNormal)
		fmt.Fprintf(stdout, "Cannot use %s; trying libvirt at %s.\n", path, cfg.Libvirt.Socket)
	}
	// If this process died, its image locks would be released, and libvirt would go on to reset the disks' owners.
	signal.Ignore(syscall.SIGINT, syscall.SIGHUP, syscall.SIGTERM, syscall.SIGPIPE)
	ctx, cancel := context.WithTimeout(context.Background(), destroyTimeout)
	defer cancel()
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, Images: imagelock.NewChildren("/proc/self/exe", imageChild)})
	defer virt.Close()

	fmt.Fprintf(stdout, "Destroying %q on this host. This takes about 15 seconds and cannot be interrupted.\n", vm)
	err = virt.DestroyCopy(ctx, vm)
	if errors.Is(err, haven.ErrNotFound) {
		return fmt.Errorf("%q is not running or paused on this host, so nothing was changed; 'virsh list' shows the VMs that are", vm)
	}
	if err != nil {
		return fmt.Errorf("%w; if the copy still runs, pause it with 'virsh suspend', fix the cause and try again", err)
	}
	_, err = fmt.Fprintln(stdout, "The copy is destroyed. Other users of its disks keep their access.")
	return err
}
