//go:build kernels

package kernels

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// TestLease shows which writes of a QEMU reach an image after another host has found its lock
// gone. Some do, so the end of an NFSv4 lease is no proof (decision 0034). Haven does not run.
func TestLease(t *testing.T) { newClusterOf(t, 2).testLease(t) }

func (c *cluster) testLease(t *testing.T) {
	c.server.run(t, `mkdir -p /etc/nfs.conf.d; printf '[nfsd]\nlease-time=10\ngrace-time=10\n' >/etc/nfs.conf.d/lease.conf`)
	for _, h := range c.hosts {
		h.run(t, "! mountpoint -q /mnt/v4 || umount /mnt/v4")
	}
	c.restartNFS(t)
	c.hosts[1].run(t, "mount /mnt/v4")

	blocked := writer{name: "blocked", options: "-f raw -t none -i threads", during: overwrite, after: overwrite}
	killed := writer{name: "killed", options: "-f raw -t none -i threads", during: overwrite, killed: true, lands: true}
	recovered := blocked
	recovered.lands = true
	for _, o := range []outage{
		{name: "Running", version: "4.2", writers: runningWriters()},
		{name: "Killed", version: "4.2", writers: killedWriters()},
		{name: "Reopened", version: "4.2", writers: reopeningWriters()},
		{name: "Libvirt", version: "4.2", writers: []writer{
			{name: "resumed", driver: `cache="none"`},
			{name: "destroyed", driver: `cache="none"`, killed: true, lands: true},
			{name: "backed-up", driver: `cache="none" io="native"`, backup: true, successorExits: true, lands: true},
		}},
		{name: "Version4.0", version: "4.0", writers: []writer{blocked, killed}},
		{name: "Version4.1", version: "4.1", writers: []writer{blocked, killed}},
		{name: "ServerRestart", version: "4.2", serverRestarts: true, writers: []writer{blocked, killed}},
		{name: "RecoverLostLocks", version: "4.2", recoverLocks: true, writers: []writer{recovered}},
	} {
		t.Run(o.name, func(t *testing.T) { o.play(t, c) })
	}
}

// overwrite is a qemu-io command that changes data which the new owner has written.
const overwrite = "write -P 0xcc 0 64k"

// runningWriters keep the image open, and write while the link is down and after it is back.
func runningWriters() []writer {
	var all []writer
	for _, format := range []string{"raw", "qcow2"} {
		for _, mode := range [][2]string{{"none", "threads"}, {"none", "native"}, {"none", "io_uring"}, {"writeback", "threads"}, {"writeback", "io_uring"}} {
			all = append(all, writer{
				name:    format + "-" + mode[0] + "-" + mode[1],
				options: fmt.Sprintf("-f %s -t %s -i %s", format, mode[0], mode[1]),
				during:  overwrite, after: overwrite + ";flush",
			})
		}
	}
	const direct = "-f raw -t none -d unmap"
	return append(all,
		writer{name: "idle", options: direct, after: overwrite},
		writer{name: "dirty-pages", options: "-f raw -t writeback", before: overwrite},
		writer{name: "discard", options: direct, during: "discard 0 64k", after: "discard 0 64k"},
		writer{name: "write-zeroes", options: direct, during: "write -z -u 0 64k", after: "write -z -u 0 64k"},
		writer{name: "truncate", options: direct, during: "truncate 4k", after: "truncate 4k"},
		writer{name: "fallocate", options: direct, during: "truncate -m falloc 2M", after: "truncate -m falloc 2M"},
	)
}

// killedWriters get SIGKILL while a write waits for the link.
func killedWriters() []writer {
	return []writer{
		{name: "raw-none-threads", options: "-f raw -t none -i threads", during: overwrite, killed: true, lands: true},
		{name: "qcow2-none-threads", options: "-f qcow2 -t none -i threads", during: overwrite, killed: true, lands: true},
		{name: "raw-none-native", options: "-f raw -t none -i native", during: overwrite, killed: true},
		{name: "raw-none-io_uring", options: "-f raw -t none -i io_uring", during: overwrite, killed: true},
		{name: "raw-writeback-threads", options: "-f raw -t writeback -i threads", during: overwrite, killed: true},
	}
}

// reopeningWriters get a new file descriptor, which has lost no lock.
func reopeningWriters() []writer {
	const reopen = "reopen -r;reopen -w;" + overwrite
	return []writer{
		{name: "in-use", options: "-f qcow2 -t none -i native", after: reopen},
		{name: "not-in-use", options: "-f qcow2 -t none -i native", after: reopen, successorExits: true, lands: true},
		{name: "not-in-use-writeback", options: "-f qcow2 -t writeback", after: reopen, successorExits: true, lands: true},
		{name: "shareable", options: "-f raw -t none -i native", after: reopen, lands: true},
	}
}

// writer is a QEMU on the host that loses its link, with an image of its own.
type writer struct {
	name string
	// driver selects a libvirt VM that writes all the time, instead of qemu-io. It holds the attributes of the disk's driver.
	driver  string
	backup  bool   // the VM gets an external snapshot and a block commit after the outage
	options string // of qemu-io, which shares a raw image with other writers
	// The commands that qemu-io runs before, during and after the outage, separated by semicolons.
	before, during, after string
	killed                bool // during the outage, after the other host has taken over
	successorExits        bool // the other host closes the image before the link is back
	lands                 bool // a late write is expected to change the image
}

// outage cuts the first host off the server until the second host has taken over every image.
type outage struct {
	name           string
	version        string // of NFS
	writers        []writer
	recoverLocks   bool // the client's parameter recover_lost_locks
	serverRestarts bool // before the takeover and again after it
}

func (o outage) play(t *testing.T, c *cluster) {
	old, successor := c.hosts[0], c.hosts[1]
	setLink := func(state string) { ip(t, "link set %s-storage %s", old.name, state) }
	c.server.await(t, "grep Y /proc/fs/nfsd/v4_end_grace")
	old.run(t, "umount -ql /mnt/v4 || true") // An outage that failed has left it mounted.
	old.run(t, "echo %d >/sys/module/nfs/parameters/recover_lost_locks; mount -o vers=%s nfs:/srv/v4 /mnt/v4",
		map[bool]int{true: 1}[o.recoverLocks], o.version)
	var images []image
	for _, w := range o.writers {
		im := image{writer: w, id: o.name + "-" + w.name}
		im.start(t, c.server, old)
		if _, _, err := successor.exec(t.Context(), im.lockTest()); err == nil {
			t.Fatalf("%s is not locked", im.id)
		}
		images = append(images, im)
	}

	setLink("nomaster")
	defer setLink("master storage")
	for _, im := range images {
		if im.driver == "" {
			old.run(t, "kill -CONT $(</tmp/%s.pid)", im.id)
		}
	}
	if o.serverRestarts {
		c.restartNFS(t)
	}
	sums := map[string]string{}
	for _, im := range images {
		successor.await(t, im.lockTest())
		im.takeOver(t, successor)
		sums[im.id] = im.checksum(t, c.server)
	}
	for _, im := range images {
		if im.killed {
			im.kill(t, old)
		}
	}
	if o.serverRestarts {
		c.restartNFS(t)
	}

	setLink("master storage")
	outputs := map[string]string{}
	for _, im := range images {
		outputs[im.id] = im.finish(t, old)
	}
	// The client gives up its identity only after its last request has ended.
	old.await(t, "umount /mnt/v4")
	old.await(t, "! grep '^v4' /proc/fs/nfsfs/servers")
	for _, im := range images {
		landed := im.checksum(t, c.server) != sums[im.id]
		t.Logf("%s: late write landed: %t: %s", im.name, landed, outputs[im.id])
		if landed != im.lands {
			t.Errorf("%s: late write landed: %t, want %t", im.name, landed, im.lands)
		}
		if !im.successorExits {
			successor.run(t, "kill -KILL $(</tmp/%s.pid)", im.id)
		}
	}
}

func (c *cluster) restartNFS(t *testing.T) {
	c.server.run(t, "systemctl restart nfs-server")
}

// image is a writer's disk in one outage.
type image struct {
	writer
	id string // names the file, the VM, and the files with the process ID and the output
}

// writingGuest is a boot sector that copies itself to the disk's second sector at every timer
// tick. It never reads, so the request that an outage blocks is a write.
func writingGuest() string {
	sector := make([]byte, 512)
	copy(sector, []byte{
		0x31, 0xc0, 0x8e, 0xc0, 0xfb, // xor ax,ax; mov es,ax; sti
		0xb8, 0x01, 0x03, 0xb9, 0x02, 0x00, // mov ax,0x0301; mov cx,2
		0xb6, 0x00, 0xbb, 0x00, 0x7c, // mov dh,0; mov bx,0x7c00
		0xcd, 0x13, 0xf4, 0xeb, 0xf0, // int 0x13; hlt; jmp to mov ax
	})
	copy(sector[510:], []byte{0x55, 0xaa})
	return base64.StdEncoding.EncodeToString(sector)
}

func (im image) format() string {
	if strings.Contains(im.options, "qcow2") {
		return "qcow2"
	}
	return "raw"
}

// start creates the image and returns when the writer has written to it.
func (im image) start(t *testing.T, server, h *machine) {
	file := "/srv/v4/" + im.id
	if im.driver != "" {
		server.run(t, "echo %s | base64 -d >%s; truncate -s 1M %[2]s; chown libvirt-qemu: %[2]s", writingGuest(), file)
		xml := strings.Replace(fmt.Sprintf(domainXML, im.id, "v4/"+im.id), `cache="none"`, im.driver+` error_policy="stop"`, 1)
		h.run(t, "echo '%s' >/tmp/vm.xml; virsh -q create /tmp/vm.xml; cp /run/libvirt/qemu/%s.pid /tmp/", xml, im.id)
		server.await(t, fmt.Sprintf("cmp -n 512 -i 0:512 %s %[1]s", file))
		return
	}
	create := "truncate -s 1M %[1]s"
	if im.format() == "qcow2" {
		create = "qemu-img create -q -f qcow2 %[1]s 1M"
	}
	server.run(t, create+"; chown libvirt-qemu: %[1]s", file)
	im.qemuIO(t, h, im.options, "write -P 0xaa 0 64k", "flush", im.before, pause, im.during, pause, im.after)
}

// pause makes qemu-io stop itself until it gets SIGCONT.
const pause = "sigraise 19"

// qemuIO starts qemu-io and waits until it pauses. Its writes are not followed by a flush.
func (im image) qemuIO(t *testing.T, h *machine, options string, commands ...string) {
	t.Helper()
	for command := range strings.SplitSeq(strings.Join(commands, ";"), ";") {
		if command != "" {
			options += fmt.Sprintf(" -c '%s'", command)
		}
	}
	out := h.run(t, "setsid "+asQEMU+"qemu-io %s /mnt/v4/%s </dev/null >/tmp/%[2]s.out 2>&1 & echo $! >/tmp/%[2]s.pid; %s; echo $(</tmp/%[2]s.out)",
		options, im.id, im.awaitPause())
	if !strings.HasPrefix(out, "wrote 65536/65536") {
		t.Fatalf("%s: qemu-io %s: %s", h.name, options, out)
	}
}

// awaitPause is a bash command that waits until the process is stopped or gone.
func (im image) awaitPause() string {
	return fmt.Sprintf(`while read -r _ _ state _ </proc/$(</tmp/%s.pid)/stat && [ $state != T ]; do read -rt 0.3 || [ $? -gt 128 ]; done 2>/dev/null`, im.id)
}

// lockTest is a command that succeeds if no host has a lock on any byte of the image.
func (im image) lockTest() string { return asQEMU + "flock -n -x /mnt/v4/" + im.id + " true" }

// takeOver opens the image on another host, as a restart would, and writes to it.
func (im image) takeOver(t *testing.T, h *machine) {
	last := pause
	if im.successorExits {
		last = ""
	}
	im.qemuIO(t, h, "-t none -f "+im.format(), "write -P 0xbb 0 64k", "flush", last)
}

func (im image) kill(t *testing.T, h *machine) {
	if im.driver == "" {
		h.run(t, "kill -KILL $(</tmp/%s.pid)", im.id)
		return
	}
	// libvirt sends SIGTERM, then SIGKILL. The process gives up its memory, but cannot exit yet.
	h.run(t, "setsid virsh destroy %s </dev/null >/dev/null 2>&1 &", im.id)
	h.await(t, fmt.Sprintf("! grep -qs . /proc/$(</tmp/%s.pid)/task/*/cmdline", im.id))
}

// finish lets the writer do the rest once the link is back, and returns what it reported.
func (im image) finish(t *testing.T, h *machine) string {
	switch {
	case im.killed:
		h.run(t, "%s", im.awaitPause())
		return "killed"
	case im.driver != "":
		failed := "virsh domstate --reason " + im.id + " | grep 'paused (I/O error)'"
		h.await(t, failed)
		h.run(t, "virsh -q resume %s", im.id)
		h.await(t, failed)
		if im.backup {
			h.run(t, "virsh -q snapshot-create-as %s --disk-only --no-metadata --diskspec vda,file=/tmp/%[1]s.overlay; virsh -q resume %[1]s", im.id)
			h.await(t, fmt.Sprintf("qemu-img map -U --output json /tmp/%s.overlay | grep '\"depth\": 0'", im.id))
			h.run(t, "virsh -q blockcommit %s vda --active --pivot", im.id)
		}
		h.run(t, "virsh -q destroy %s", im.id)
		return "paused by an I/O error, also after a resume"
	}
	return h.run(t, "%s; kill -CONT $(</tmp/%s.pid); %[1]s; echo $(tail -n +3 /tmp/%[2]s.out)", im.awaitPause(), im.id)
}

func (im image) checksum(t *testing.T, server *machine) string {
	return server.run(t, "cksum </srv/v4/%s", im.id)
}
