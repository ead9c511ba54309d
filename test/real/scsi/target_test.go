//go:build scsi

// Package scsi tests SCSI-3 reservations with the real fence agents, sg_persist and mpathpersist
// on the Linux SCSI target. "make scsi" runs it in a VM, where each host is an initiator of its own.
package scsi

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "launch" {
		os.Exit(command.Launch(os.Args[2:], os.Environ(), os.Stderr))
	}
	if os.Getenv("HAVEN_SCSI_GUEST") == "" {
		fmt.Fprintln(os.Stderr, `these tests change /dev and /var/run: run them with "make scsi"`)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

const (
	targetDir = "/sys/kernel/config/target"
	sectors   = 8192
)

// newLUN creates a LUN, and returns one block device for each of n paths to it. The number must
// be unique.
func newLUN(t *testing.T, number, n int) (paths []string) {
	t.Helper()
	set := func(file, value string) { must.NoError(t, os.WriteFile(file, []byte(value), 0o600)) }
	lun := fmt.Sprintf("%s/core/fileio_%d/lun", targetDir, number)
	must.NoError(t, os.MkdirAll(lun, 0o700))
	set(lun+"/control", fmt.Sprintf("fd_dev_name=%s/lun,fd_dev_size=%d", t.TempDir(), sectors*512))
	set(lun+"/wwn/vpd_unit_serial", fmt.Sprintf("a%d", number))
	set(lun+"/enable", "1")
	for i := range n {
		// The loopback fabric would be simpler, but it deadlocks on PREEMPT AND ABORT in Linux 6.1.
		name := fmt.Sprintf("iqn.2003-01.test.haven:lun%d-path%d", number, i)
		port := targetDir + "/iscsi/" + name + "/tpgt_1"
		must.NoError(t, errors.Join(os.MkdirAll(port+"/lun/lun_0", 0o700), os.Symlink(lun, port+"/lun/lun_0/lun"), os.Mkdir(port+"/np/127.0.0.1:3260", 0o700)))
		for _, setting := range [][2]string{{"authentication", "0"}, {"generate_node_acls", "1"}, {"cache_dynamic_acls", "1"}, {"demo_mode_write_protect", "0"}} {
			set(port+"/attrib/"+setting[0], setting[1])
		}
		set(port+"/enable", "1")
		// No iscsid runs that could recover a session after a late ping.
		run(t, "iscsistart", "-i", name+"-initiator", "-t", name, "-g", "1", "-a", "127.0.0.1", "-P", "node.conn[0].timeo.noop_out_interval=0")
		paths = append(paths, blockDevice(t, name))
	}
	return paths
}

// blockDevice waits until the kernel has attached the disk of an iSCSI target.
func blockDevice(t *testing.T, target string) string {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		disks, _ := filepath.Glob("/sys/class/iscsi_session/*/device/target*/*/block/*")
		for _, disk := range disks {
			session, _, _ := strings.Cut(disk, "/device/")
			name, _ := os.ReadFile(session + "/targetname")
			if device := "/dev/" + filepath.Base(disk); strings.TrimSpace(string(name)) == target && write(device) == nil {
				return device
			}
		}
	}
	t.Fatalf("no disk of %s", target)
	return ""
}

// newMultipath joins paths as multipathd would, and configures the reservation key.
func newMultipath(t *testing.T, key string, paths ...string) string {
	t.Helper()
	id, err := os.ReadFile("/sys/block/" + filepath.Base(paths[0]) + "/device/wwid")
	must.NoError(t, err)
	wwid := "3" + strings.TrimPrefix(strings.TrimSpace(string(id)), "naa.")
	must.NoError(t, os.WriteFile("/etc/multipath.conf", []byte("defaults {\nreservation_key 0x"+key+"\n}\n"), 0o600))
	table := fmt.Sprintf("0 %d multipath 0 0 1 1 round-robin 0 %d 1 %s 1", sectors, len(paths), strings.Join(paths, " 1 "))
	run(t, "dmsetup", "--noudevsync", "create", wwid, "--uuid", "mpath-"+wwid, "--table", table)
	run(t, "dmsetup", "mknodes")
	return "/dev/mapper/" + wwid
}

// write writes one block past the page cache.
func write(device string) error {
	f, err := os.OpenFile(device, os.O_WRONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	block, err := syscall.Mmap(-1, 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE) // aligned
	if err != nil {
		return errors.Join(err, f.Close())
	}
	_, err = f.Write(block)
	return errors.Join(err, syscall.Munmap(block), f.Close())
}
