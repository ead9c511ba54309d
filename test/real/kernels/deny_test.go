//go:build kernels

package kernels

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/nfs"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestDeny runs driver nfs against the kernel's server, without agents.
func TestDeny(t *testing.T) {
	c := newClusterOf(t, 2)
	d := newDenial(t, c, c.hosts[0], c.hosts[1])
	d.runAll(t)
}

// denial is a host to deny, and another one that calls the server and must not be affected.
type denial struct {
	*cluster
	victim, other *machine
}

func (d denial) runAll(t *testing.T) {
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Keys", d.testKeys},
		{"WritesFail", d.testWritesFail},
		{"RequestInProgress", d.testRequestInProgress},
		{"QueuedWrites", d.testQueuedWrites},
		{"EntryForTheHost", d.testEntryForTheHost},
		{"MountdThreads", d.testMountdThreads},
		{"UnsuitableServer", d.testUnsuitableServer},
		{"ServerReboot", d.testServerReboot},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Cleanup(func() { _, _, _ = d.server.exec(context.Background(), d.command("admit")) })
			test.run(t)
		})
	}
}

const fenceSSH = "ssh -n -F /etc/haven/fence_config nfs1 "

// newDenial sets up the key as docs/reference/nfs-ssh.md describes.
func newDenial(t *testing.T, c *cluster, victim, other *machine) denial {
	key := other.run(t, `cd /etc/haven; [ -e fence.key ] || ssh-keygen -q -t ed25519 -N '' -C haven -f fence.key
		sed s/nfs1.key/fence.key/ ssh_config >fence_config; cat fence.key.pub`)
	c.server.run(t, `echo 'restrict,command="/usr/bin/haven nfs fence --ssh --timeout 1m --allow 10.77.0.0/24,10.79.0.0/24" %s' >>/root/.ssh/authorized_keys; sync`, key)
	return denial{c, victim, other}
}

// command is run on the server itself.
func (d denial) command(action string) string {
	return fmt.Sprintf("haven nfs fence %s %s %s", action, d.victim.address(), d.victim.storageAddress())
}

// driver returns the victim's driver, with one covered path.
func (d denial) driver(t *testing.T, path string) *nfs.Driver {
	run := func(ctx context.Context, m *machine, script string) (string, error) {
		out, _, err := m.exec(ctx, script)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return out, err
	}
	driver, err := nfs.New(nfs.Config{
		Addresses: []netip.Addr{netip.MustParseAddr(d.victim.address()), netip.MustParseAddr(d.victim.storageAddress())},
		Paths:     []string{path},
		Server: func(ctx context.Context, args ...string) (string, error) {
			return run(ctx, d.other, fenceSSH+strings.Join(args, " "))
		},
		MountInfo: func() ([]byte, error) { return []byte(d.victim.run(t, "cat /proc/self/mountinfo")), nil },
		Probe: func(ctx context.Context, mountPoint string) error {
			_, err := run(ctx, d.victim, "timeout -s KILL 5 stat --file-system "+mountPoint)
			return err
		},
		DropCaches: func(ctx context.Context) error {
			_, err := run(ctx, d.victim, "echo 2 >/proc/sys/vm/drop_caches")
			return err
		},
	})
	must.NoError(t, err)
	return driver
}

func (d denial) set(t *testing.T, action haven.FenceAction) {
	t.Helper()
	began := time.Now()
	must.NoError(t, d.driver(t, "/mnt").Set(t.Context(), action, nil))
	t.Logf("%s took %s", action, time.Since(began).Round(100*time.Millisecond))
}

func (d denial) reads(t *testing.T, want haven.PowerState) {
	t.Helper()
	r, err := d.driver(t, "/mnt").Power(t.Context())
	if r.State != want || want == haven.PowerUnknown && !strings.Contains(err.Error(), "access=partial") {
		t.Fatalf("the device reads %s, %v; want %s", r.State, err, want)
	}
}

func mustFail(t *testing.T, m *machine, script, want string) {
	t.Helper()
	if out, _, err := m.exec(t.Context(), script); err == nil || !strings.Contains(out, want) {
		t.Errorf("%s: %s: want a failure with %q, got %v: %s", m.name, script, want, err, out)
	}
}

// openImage is an image that QEMU's block layer holds open on a host.
type openImage struct {
	host, server *machine
	file         string // like guest.disk
	control      string // prefix of its files in the host's /tmp
	writes       int
}

// open creates an image of zeros, opens it with a cache mode of QEMU, and writes 1 to it.
func (c *cluster) open(t *testing.T, h *machine, file, cache string) *openImage {
	t.Helper()
	i := &openImage{host: h, server: c.server, file: file, control: "/tmp/" + strings.ReplaceAll(file, "/", "-")}
	h.run(t, asQEMU+`sh -c 'rm -f /mnt/%[1]s; truncate -s 1M /mnt/%[1]s'; rm -f %[2]s.*; mkfifo %[2]s.in
		setsid `+asQEMU+`qemu-io -f raw -t %[3]s /mnt/%[1]s <>%[2]s.in >%[2]s.out 2>&1 & echo $! >%[2]s.pid`, file, i.control, cache)
	t.Cleanup(func() { _, _, _ = h.exec(context.Background(), i.killScript()) })
	if !i.write(t, 1) {
		t.Fatalf("%s cannot write to %s", h.name, file)
	}
	return i
}

func (i *openImage) killScript() string {
	return fmt.Sprintf("kill -KILL $(<%s.pid); rm %[1]s.pid", i.control)
}

// send starts a write of value to the image's first block.
func (i *openImage) send(t *testing.T, value int) {
	i.writes++
	i.host.run(t, "echo 'write -P %d 0 4k' >%s.in", value, i.control)
}

// write reports whether a write succeeded. One that hangs fails the test.
func (i *openImage) write(t *testing.T, value int) bool {
	t.Helper()
	i.send(t, value)
	result := fmt.Sprintf("grep -E 'wrote|failed' %s.out | sed -n %dp", i.control, i.writes)
	i.host.await(t, result+" | grep .")
	return strings.Contains(i.host.run(t, "%s", result), "wrote")
}

// stored returns the image's first byte on the server.
func (i *openImage) stored(t *testing.T) string {
	return i.server.run(t, "od -An -tu1 -N1 /srv/%s", i.file)
}

func (d denial) testKeys(t *testing.T) {
	mustFail(t, d.other, "ssh -n -F /etc/haven/ssh_config nfs1 deny "+d.victim.storageAddress(), "not an IP address")
	mustFail(t, d.other, fenceSSH+"deny "+d.other.storageAddress(), "that client is running")
	mustFail(t, d.other, fenceSSH+"deny 10.78.0.11", "not covered by --allow")
	mustFail(t, d.other, fenceSSH+"deny "+d.victim.address(), "would prove nothing")
	if out := d.other.run(t, fenceSSH+"status 10.79.0.99"); out != "access=unseen" {
		t.Errorf("an address without a client: %s", out)
	}
	d.reads(t, haven.PowerOn)
}

// Writes on established connections fail and do not hang. The host's locks end, and the other host notices nothing.
func (d denial) testWritesFail(t *testing.T) {
	var own, others []*openImage
	var ownLocks, otherLocks []lock
	for _, v := range versions() {
		own, others = append(own, d.open(t, d.victim, v+"/own.img", "none")), append(others, d.open(t, d.other, v+"/other.img", "none"))
		ownLocks, otherLocks = append(ownLocks, d.holdLock(t, d.victim, v, "deny")), append(otherLocks, d.holdLock(t, d.other, v, "deny"))
	}
	// An export that is in no file, as a cluster manager makes them.
	d.server.run(t, "mkdir -p /srv/manual; exportfs -o ro 10.79.0.0/24:/srv/manual")
	d.set(t, haven.ActionOff)
	d.server.run(t, "grep /srv/manual /var/lib/nfs/etab")
	for _, change := range []string{"true", "exportfs -ra"} {
		d.server.run(t, "%s", change)
		d.reads(t, haven.PowerOff)
		for i, v := range versions() {
			if own[i].write(t, 2) || own[i].stored(t) != "1" || ownLocks[i].held(t) {
				t.Errorf("%s, after %s: the denied host can write or has its lock", v, change)
			}
			if !others[i].write(t, 2) || others[i].stored(t) != "2" || !otherLocks[i].held(t) {
				t.Errorf("%s, after %s: the other host cannot write or has lost its lock", v, change)
			}
		}
	}
	// A host that boots while it is denied can mount, and must be able to write later on that mount.
	write := asQEMU + "dd if=/dev/zero of=/mnt/%s/boot.img bs=4k count=1 conv=notrunc,fsync"
	for _, v := range versions() {
		d.victim.run(t, "mkdir -p /mnt/again; mount -o vers=%s,nosharecache nfs:/srv/%s /mnt/again; umount /mnt/again", v[1:], v)
		d.server.run(t, "install -o libvirt-qemu /dev/null /srv/%s/boot.img", v)
		d.victim.run(t, "setsid "+asQEMU+"sleep infinity </mnt/%s/boot.img >/dev/null 2>&1 &", v) // keeps its inode cached
		mustFail(t, d.victim, fmt.Sprintf(write, v), "dd: ")
	}
	d.set(t, haven.ActionOn)
	d.reads(t, haven.PowerOn)
	for _, v := range versions() {
		_, _, err := d.victim.exec(t.Context(), fmt.Sprintf(write, v))
		t.Logf("%s: a write before Refresh: %v", v, err)
	}
	must.NoError(t, d.driver(t, "/mnt").Refresh(t.Context()))
	for _, v := range versions() {
		d.victim.run(t, write, v)
	}
}

// A write that has passed the server's access check and waits for the disk keeps the denial from finishing.
func (d denial) testRequestInProgress(t *testing.T) {
	d.server.run(t, `modprobe loop; mkdir -p /srv/slow; truncate -s 16M /slow.img; mke2fs -qF -t ext4 /slow.img; mount -o loop /slow.img /srv/slow
		chown libvirt-qemu /srv/slow; exportfs -o rw,sync,no_subtree_check,fsid=7 10.79.0.0/24:/srv/slow`)
	t.Cleanup(func() {
		_, _, _ = d.server.exec(context.Background(), d.command("admit")+"; exportfs -u 10.79.0.0/24:/srv/slow; umount -l /srv/slow; rm /slow.img")
	})
	// NFSv4.0 comes last: while the host has such a client, the server waits for all its threads.
	for _, tt := range [][2]string{{"3", "wait for nfsd"}, {"4.2", "has not finished expiring"}, {"4.0", "wait for nfsd"}} {
		version, waitsAt := tt[0], tt[1]
		t.Run(version, func(t *testing.T) {
			d.victim.run(t, "mkdir -p /mnt/slow; mount -o vers=%s nfs:/srv/slow /mnt/slow", version)
			t.Cleanup(func() { _, _, _ = d.victim.exec(context.Background(), "umount -l /mnt/slow") })
			image := d.open(t, d.victim, "slow/"+version+".img", "none")
			d.server.run(t, "fsfreeze -f /srv/slow")
			t.Cleanup(func() { _, _, _ = d.server.exec(context.Background(), "fsfreeze -u /srv/slow") })
			image.send(t, 2)
			d.server.await(t, "for p in $(pgrep -x nfsd); do cat /proc/$p/stack; done | grep percpu_rwsem_wait")

			// It runs in the background, because the kernel may keep it from exiting.
			d.server.run(t, "(%s >/tmp/deny.out 2>&1 || true) </dev/null >/dev/null 2>&1 &", d.command("deny --timeout 5s"))
			d.server.await(t, "grep -E 'timed out|access=' /tmp/deny.out")
			if out := d.server.run(t, "cat /tmp/deny.out; rm /tmp/deny.out"); !strings.Contains(out, waitsAt) {
				t.Errorf("deny printed %q, want %q", out, waitsAt)
			}
			d.reads(t, haven.PowerUnknown)

			d.server.run(t, "fsfreeze -u /srv/slow")
			d.set(t, haven.ActionOff)
			if got := image.stored(t); got != "2" {
				t.Errorf("the write in progress had not ended when the host was denied: the image has %s", got)
			}
			d.set(t, haven.ActionOn)
		})
	}
}

// queueWrites cuts the victim's storage network, and leaves a direct write and a dirty page
// of killed processes behind. It returns the images and a function that ends the cut.
func (d denial) queueWrites(t *testing.T, version string) (images []*openImage, heal func()) {
	for _, cache := range []string{"none", "unsafe"} {
		images = append(images, d.open(t, d.victim, version+"/queued-"+cache+".img", cache))
	}
	d.victim.run(t, "sync")
	ip(t, "link set %s-storage nomaster", d.victim.name)
	heal = func() { ip(t, "link set %s-storage master storage", d.victim.name) }
	for _, i := range images {
		i.send(t, 2)
	}
	d.victim.await(t, "grep WRITE /sys/kernel/debug/sunrpc/rpc_clnt/*/tasks")
	for _, i := range images {
		d.victim.run(t, "%s", i.killScript())
	}
	return images, heal
}

// awaitQueue waits until the victim has nothing left to write.
func (d denial) awaitQueue(t *testing.T) {
	d.victim.run(t, "sync")
	d.victim.await(t, "! grep -E 'WRITE|COMMIT' /sys/kernel/debug/sunrpc/rpc_clnt/*/tasks")
}

// Writes outlive the process that made them. After Drain they cannot succeed.
func (d denial) testQueuedWrites(t *testing.T) {
	t.Run("Drained", func(t *testing.T) {
		images, heal := d.queueWrites(t, "v4")
		d.set(t, haven.ActionOff)
		driver := d.driver(t, "/mnt/v4")
		if driver.Drain(t.Context()) == nil {
			t.Error("Drain succeeded while the server was unreachable")
		}
		heal()
		must.Retry(t, patience, retryEvery, "Drain", func() error { return driver.Drain(t.Context()) })
		d.set(t, haven.ActionOn)
		d.awaitQueue(t)
		for _, i := range images {
			if got := i.stored(t); got != "1" {
				t.Errorf("a late write reached %s: it has %s", i.file, got)
			}
		}
	})
	// This is why Drain exists, and why it refuses NFSv3.
	for _, v := range versions() {
		t.Run("NotDrained/"+v, func(t *testing.T) {
			images, heal := d.queueWrites(t, v)
			d.set(t, haven.ActionOff)
			d.set(t, haven.ActionOn)
			heal()
			d.awaitQueue(t)
			direct, cached := images[0].stored(t), images[1].stored(t)
			t.Logf("late writes arrived: direct %t, cached %t", direct == "2", cached == "2")
			if direct != "2" {
				t.Error("no late write arrived, so this test does not queue any")
			}
		})
	}
	if err := d.driver(t, "/mnt/v3").Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "reboot the host") {
		t.Errorf("Drain on NFSv3: %v", err)
	}
}

// An entry for the bare address in /etc/exports would win over the denial. One with /32 does not.
func (d denial) testEntryForTheHost(t *testing.T) {
	d.server.run(t, "cp /etc/exports /tmp/exports")
	t.Cleanup(func() { _, _, _ = d.server.exec(context.Background(), "cp /tmp/exports /etc/exports; exportfs -ra") })
	list := "sed '/v4/s|$| %s(rw,sync,no_subtree_check)|' /tmp/exports >/etc/exports; exportfs -ra || true"
	d.server.run(t, list, d.victim.storageAddress())
	mustFail(t, d.server, d.command("status"), "/32")
	mustFail(t, d.server, d.command("deny"), "/32")

	d.server.run(t, list, d.victim.storageAddress()+"/32")
	image := d.open(t, d.victim, "v4/listed.img", "none")
	d.set(t, haven.ActionOff)
	d.server.run(t, "exportfs -ra")
	if image.write(t, 2) {
		t.Error("the denied host can write")
	}
	mustFail(t, d.victim, asQEMU+"touch /mnt/v4/new", "Read-only")
	d.reads(t, haven.PowerOff)

	d.server.run(t, list, d.victim.storageAddress())
	d.reads(t, haven.PowerUnknown)
}

// A denial works when rpc.mountd has several workers, and the device's test notices one that is stuck.
func (d denial) testMountdThreads(t *testing.T) {
	d.server.run(t, `mkdir -p /etc/nfs.conf.d; printf '[mountd]\nthreads=4\n' >/etc/nfs.conf.d/threads.conf; systemctl restart nfs-mountd`)
	t.Cleanup(func() {
		_, _, _ = d.server.exec(context.Background(), "rm /etc/nfs.conf.d/threads.conf; systemctl restart nfs-mountd")
	})
	d.server.await(t, "[ $(pgrep -cx rpc.mountd) = 5 ]")
	// Each request wakes all workers. Those that do not get it must go back to waiting.
	d.other.run(t, "mkdir -p /mnt/again; for p in tcp udp; do mount -o vers=3,mountproto=$p nfs:/srv/v3 /mnt/again; umount /mnt/again; done")
	image := d.open(t, d.victim, "v4/threads.img", "none")
	d.reads(t, haven.PowerOn)

	worker := d.server.run(t, "pgrep -nx rpc.mountd")
	d.server.run(t, "kill -STOP %s", worker)
	mustFail(t, d.server, d.command("status"), "rpc.mountd does not become idle")
	d.server.run(t, "kill -CONT %s", worker)

	d.set(t, haven.ActionOff)
	d.reads(t, haven.PowerOff)
	if image.write(t, 2) || image.stored(t) != "1" {
		t.Error("the denied host can write")
	}
	d.set(t, haven.ActionOn)
	must.NoError(t, d.driver(t, "/mnt").Refresh(t.Context()))
	d.victim.run(t, "mkdir -p /mnt/again; mount -o vers=4.1 nfs:/srv/v4 /mnt/again; "+asQEMU+"touch /mnt/again/admitted; umount /mnt/again")
}

// TrueNAS makes /etc/exports.d immutable, and may not start NFS if it has a file there.
func (d denial) testUnsuitableServer(t *testing.T) {
	for _, tt := range []struct{ change, undo, want string }{
		{"touch /usr/bin/midclt", "rm /usr/bin/midclt", "TrueNAS"},
		{"mkdir -p /etc/exports.d; chattr +i /etc/exports.d", "chattr -i /etc/exports.d", "cannot save a denial"},
	} {
		d.server.run(t, "%s", tt.change)
		mustFail(t, d.server, d.command("status"), tt.want)
		mustFail(t, d.server, d.command("deny"), tt.want)
		d.server.run(t, "%s; %s", tt.undo, d.command("status"))
	}
}

// The denial holds from the first request after a crash of the server.
func (d denial) testServerReboot(t *testing.T) {
	var images []*openImage
	for _, v := range versions() {
		images = append(images, d.open(t, d.victim, v+"/reboot.img", "none"))
	}
	const bootID = "/proc/sys/kernel/random/boot_id"
	boot := d.server.run(t, "sync; cat "+bootID)
	d.set(t, haven.ActionOff)
	// The reset follows when the test hangs up. It writes nothing to disk.
	d.server.run(t, "(cat; echo b >/proc/sysrq-trigger) <&0 >/dev/null 2>&1 &")
	must.Retry(t, patience, retryEvery, "the server to go down", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if out, _, _ := d.server.exec(ctx, "cat "+bootID); out == boot {
			return fmt.Errorf("boot %s still runs", boot)
		}
		return nil
	})
	for _, i := range images {
		i.send(t, 2)
	}
	d.server.await(t, "! grep "+boot+" "+bootID+" && systemctl is-system-running --wait | grep -E 'running|degraded'")
	d.reads(t, haven.PowerOff)
	for _, i := range images {
		if i.write(t, 3) || i.stored(t) != "1" {
			t.Errorf("the denied host wrote to %s", i.file)
		}
	}
}
