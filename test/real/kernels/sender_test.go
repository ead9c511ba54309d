//go:build kernels

package kernels

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// senderXML takes the name, the disk below /mnt, and the MAC address.
const senderXML = `<domain type="kvm">
  <name>%s</name>
  <memory unit="MiB">16</memory>
  <cpu mode="host-passthrough"/>
  <os><type arch="x86_64" machine="pc">hvm</type></os>
  <features><acpi/></features>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu" type="raw" cache="none" error_policy="report"/>
      <source file="/mnt/%s"/>
      <target dev="hda" bus="ide"/>
    </disk>
    <interface type="bridge">
      <mac address="%s"/>
      <source bridge="br0"/>
      <model type="rtl8139"/>
      <rom enabled="no"/>
      <address type="pci" slot="3"/>
    </interface>
    <controller type="usb" model="none"/>
    <memballoon model="none"/>
  </devices>
</domain>`

// sender is a VM that runs testdata/sender.S.
type sender struct {
	guest
	mac  string
	boot uint32 // the one that should be running
	wire *wire
	// readImage returns the start of the image, as its server has it.
	readImage func(t *testing.T) []byte
}

// senderImageStart is enough of an image for the records of 15 boots.
const senderImageStart = 16 * 512

func assembleSender(t *testing.T, file string) {
	object := t.TempDir() + "/sender.o"
	local(t, ".", "as", "--32", "-o", object, "testdata/sender.S")
	local(t, ".", "ld", "-m", "elf_i386", "-Ttext", "0x7c00", "--oformat", "binary", "-o", file, object)
}

// newSender describes a VM that has not been created yet. Its disk is in a directory below /mnt.
func (s *site) newSender(prefix, dir string) *sender {
	s.guests++
	name := fmt.Sprint(prefix, s.guests)
	return &sender{c: s.cluster, name: name, disk: dir + "/" + name, mac: fmt.Sprintf("52:54:00:01:00:%02x", s.guests), wire: s.wire}
}

func readLocalImage(file string) func(*testing.T) []byte {
	return func(t *testing.T) []byte {
		image, err := os.ReadFile(file)
		must.NoError(t, err)
		return image[:senderImageStart]
	}
}

func readImageOn(server *machine, file string) func(*testing.T) []byte {
	return func(t *testing.T) []byte {
		image, err := base64.StdEncoding.DecodeString(server.run(t, "head -c %d %s | base64", senderImageStart, file))
		must.NoError(t, err)
		return image
	}
}

func (s *sender) start(t *testing.T, h *machine) {
	t.Helper()
	h.run(t, "cp /lab/sender.bin /mnt/%s; truncate -s 1M /mnt/%[1]s", s.disk)
	h.run(t, "echo '%s' >/tmp/vm.xml; virsh -q 'define /tmp/vm.xml; start %s'", fmt.Sprintf(senderXML, s.name, s.disk, s.mac), s.name)
	s.boot = 1
}

// writesOf returns the number of the latest write of a boot that has reached the image.
func (s *sender) writesOf(t *testing.T, boot uint32) uint32 {
	t.Helper()
	return binary.LittleEndian.Uint32(s.readImage(t)[512*boot+4:])
}

// framesAfter returns what the running boot has sent after a time.
func (s *sender) framesAfter(at time.Time) []frame { return s.wire.framesOf(s.mac, s.boot, at) }

// framesAtTap returns the count of the frames that have reached the VM's tap on a host, before any filter.
func (s *sender) framesAtTap(t *testing.T, h *machine) string {
	t.Helper()
	return h.run(t, `address=$(grep -l fe%s /sys/class/net/*/address); cat ${address%%/*}/statistics/rx_packets`, s.mac[2:])
}

func (s *sender) lastFrame(t *testing.T) frame {
	t.Helper()
	frames := s.framesAfter(time.Time{})
	if len(frames) == 0 {
		t.Fatalf("boot %d of %s has sent no frame", s.boot, s.name)
	}
	return frames[len(frames)-1]
}

// droppedAfter counts the gaps in the numbers of the frames that have arrived after a time.
func (s *sender) droppedAfter(at time.Time) int {
	frames := s.framesAfter(at)
	if len(frames) == 0 {
		return 0
	}
	return int(frames[len(frames)-1].number-frames[0].number) + 1 - len(frames)
}

// awaitWrite waits until the expected boot completes a new write, and returns when it said so.
// No write may have failed, and the guest must not have booted again.
func (s *sender) awaitWrite(t *testing.T, after time.Time) time.Time {
	t.Helper()
	var wrote frame
	must.Retry(t, patience, retryEvery, s.name+" to write", func() error {
		if len(s.wire.framesOf(s.mac, s.boot+1, time.Time{})) > 0 {
			t.Fatalf("%s was restarted", s.name)
		}
		frames := s.framesAfter(after)
		i := slices.IndexFunc(frames, func(f frame) bool { return f.completed > frames[0].completed || f.failed > 0 })
		if i < 0 {
			return fmt.Errorf("boot %d has sent %d frames, and none shows a new write", s.boot, len(frames))
		}
		wrote = frames[i]
		return nil
	})
	if failed := s.lastFrame(t).failed; failed > 0 {
		t.Fatalf("%d writes of %s have failed", failed, s.name)
	}
	if got := s.writesOf(t, s.boot); got < wrote.completed {
		t.Fatalf("%s has completed write %d, but its image has only write %d", s.name, wrote.completed, got)
	}
	if s.writesOf(t, s.boot+1) != 0 {
		t.Fatalf("%s was restarted", s.name)
	}
	return wrote.at
}

// firstWrite returns when the running boot first reported a completed write.
func (s *sender) firstWrite() time.Time {
	frames := s.framesAfter(time.Time{})
	return frames[slices.IndexFunc(frames, func(f frame) bool { return f.completed > 0 })].at
}
