package service

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	sysrqTrigger = "/proc/sysrq-trigger"
	pidNamespace = "/proc/self/ns/pid"
	// firstPIDNamespace is the inode number of the initial PID namespace, which is part of the kernel's
	// interface. A container has a different one.
	firstPIDNamespace = 0xEFFFFFFC
	// resetWait is how long to wait for a reset, which should be immediate, before assuming that it failed.
	resetWait = time.Second
)

// ResetMachine resets this machine without syncing, unmounting or stopping anything, since any of
// that could hang on failed storage. In a container it ends the container and leaves the machine
// alone.
func ResetMachine() error {
	machine, err := inFirstPIDNamespace()
	if err == nil && machine {
		err = sysrqReboot()
	}
	if rerr := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART); rerr != nil {
		err = errors.Join(err, fmt.Errorf("reboot: %w", rerr))
	}
	<-time.After(resetWait)
	return errors.Join(err, errors.New("the machine is still running"))
}

func inFirstPIDNamespace() (bool, error) {
	var st unix.Stat_t
	if err := unix.Stat(pidNamespace, &st); err != nil {
		return false, fmt.Errorf("check the PID namespace: %w", err)
	}
	return st.Ino == firstPIDNamespace, nil
}

// sysrqReboot asks the kernel for an immediate reboot (sysrq "b"). Root may do that regardless of
// kernel.sysrq, which applies only to keyboards.
func sysrqReboot() error {
	f, err := os.OpenFile(sysrqTrigger, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("open the sysrq trigger: %w", err)
	}
	_, err = f.WriteString("b")
	if err == nil {
		<-time.After(resetWait) // The machine should reset during this wait.
	}
	return errors.Join(err, f.Close())
}
