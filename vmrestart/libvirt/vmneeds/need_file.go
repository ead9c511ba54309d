package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// The values of a NeedFile. They are also its name in messages.
const (
	useBoot      = "boot file"
	useFile      = "file"
	useProgram   = "program"
	useDevice    = "device"
	useSocket    = "socket"
	usePipe      = "pipe"
	useDirectory = "directory" // in which the start creates a file or socket
)

// libvirtOwned matches the directories that libvirt creates for each start of a domain.
var libvirtOwned = regexp.MustCompile(`/qemu/(lib/)?(channel/|domain-[0-9-])`)

func (l *needList) addFile(use, path string) {
	if path = strings.TrimSpace(path); path != "" {
		l.add(NeedFile, domxml.AbsolutePath(path), use)
	}
}

// addParentDirectory records the directory of a file or socket that the start creates.
func (l *needList) addParentDirectory(path string) {
	if path != "" && !libvirtOwned.MatchString(path) {
		l.addFile(useDirectory, filepath.Dir(domxml.AbsolutePath(path)))
	}
}

// bootFiles lists what QEMU loads into the guest before it runs, besides the firmware.
func (l *needList) bootFiles() {
	o := l.def.OS
	for _, path := range []string{o.Kernel, o.Initrd, o.DTB, o.Shim} {
		l.addFile(useBoot, path)
	}
	if o.ACPI != nil {
		for _, t := range o.ACPI.Tables {
			l.addFile(useBoot, t.Path)
		}
	}
	for _, s := range l.def.SysInfo {
		if s.FWCfg != nil {
			for _, e := range s.FWCfg.Entry {
				l.addFile(useBoot, e.File)
			}
		}
	}
}

// firmware lists the loader and the template of its variables. Where libvirt selects them,
// they are those of the active VM: its variables fit no other firmware.
func (l *needList) firmware(ctx context.Context) error {
	o := l.def.OS
	if o.Firmware != "" && (o.Loader == nil || o.Loader.Path == "") && l.live != nil && l.live.OS.Loader != nil {
		o = l.live.OS
	}
	var images []string
	switch {
	case o.Loader == nil:
	case o.Loader.Type == "pflash":
		images = append(images, o.Loader.Path)
	case filepath.IsAbs(o.Loader.Path): // QEMU looks for other names in its own directories.
		l.addFile(useBoot, o.Loader.Path)
	}
	templates := len(images)
	if o.NVRam != nil {
		images = append(images, o.NVRam.Template)
	}
	if o.VarStore != nil {
		images = append(images, o.VarStore.Template)
	}
	for i, path := range images {
		if !filepath.IsAbs(path) {
			continue
		}
		size, err := l.sizeOf(ctx, path)
		switch {
		case pathAbsent(err) && i >= templates: // The VM has its variables and does without.
		case err == nil, permanentPathError(err), l.declaredShared(path):
			l.add(NeedFirmware, path, size)
		default:
			return fmt.Errorf("identify %s: %w", path, err)
		}
	}
	return nil
}

// deviceFiles lists the paths that devices open, other than images and network interfaces.
func (l *needList) deviceFiles() {
	d := l.def.Devices
	l.chardevs()
	for _, f := range d.Filesystems {
		if f.Binary != nil {
			l.addFile(useProgram, f.Binary.Path)
		}
		if f.Source != nil && f.Source.Mount != nil {
			l.addFile(useSocket, f.Source.Mount.Socket)
		}
	}
	for _, r := range d.RNGs {
		switch b := r.Backend; {
		case b == nil:
		case b.Random != nil && b.Random.Device != "/dev/urandom" && b.Random.Device != "/dev/random":
			l.addFile(useDevice, b.Random.Device)
		case b.EGD != nil:
			l.chardev(b.EGD.Source, nil)
		}
	}
	for i := range d.Graphics {
		l.graphics(&d.Graphics[i])
	}
	for _, s := range d.Shmems {
		if s.Server != nil {
			l.addFile(useSocket, cmp.Or(s.Server.Path, "/var/lib/libvirt/shmem-"+s.Name+"-sock"))
		}
	}
	for _, s := range d.Smartcards {
		l.addFile(useFile, s.Database)
	}
	if d.VSock != nil {
		l.addFile(useDevice, "/dev/vhost-vsock")
	}
	if d.PStore != nil {
		l.addParentDirectory(d.PStore.Path)
	}
}

func (l *needList) graphics(g *libvirtxml.DomainGraphic) {
	const anyRenderNode = "/dev/dri"
	var listeners []libvirtxml.DomainGraphicListener
	switch {
	case g.VNC != nil:
		listeners = g.VNC.Listeners
		l.addParentDirectory(g.VNC.Socket)
	case g.Spice != nil:
		listeners = g.Spice.Listeners
		if gl := g.Spice.GL; gl != nil && gl.Enable == "yes" {
			l.addFile(useDevice, cmp.Or(gl.RenderNode, anyRenderNode))
		}
	case g.EGLHeadless != nil:
		gl := cmp.Or(g.EGLHeadless.GL, &libvirtxml.DomainGraphicEGLHeadlessGL{})
		l.addFile(useDevice, cmp.Or(gl.RenderNode, anyRenderNode))
	}
	for _, listener := range listeners {
		if listener.Socket != nil {
			l.addParentDirectory(listener.Socket.Socket)
		}
	}
}

func (l *needList) chardevs() {
	d := l.def.Devices
	for _, c := range d.Serials {
		l.chardev(c.Source, c.Log)
	}
	for _, c := range d.Parallels {
		l.chardev(c.Source, c.Log)
	}
	for _, c := range d.Consoles {
		l.chardev(c.Source, c.Log)
	}
	for _, c := range d.Channels {
		l.chardev(c.Source, c.Log)
	}
	for _, c := range d.RedirDevs {
		l.chardev(c.Source, nil)
	}
	for _, c := range d.Smartcards {
		l.chardev(c.Passthrough, nil)
	}
}

func (l *needList) chardev(s *libvirtxml.DomainChardevSource, log *libvirtxml.DomainChardevLog) {
	if log != nil {
		l.addParentDirectory(log.File)
	}
	switch {
	case s == nil:
	case s.File != nil:
		l.addParentDirectory(s.File.Path)
	case s.Pipe != nil:
		l.addFile(usePipe, s.Pipe.Path)
	case s.TCP != nil && s.TCP.Mode != "bind" && (s.TCP.Reconnect == nil || s.TCP.Reconnect.Enabled != "yes"):
		l.addAnyEndpoint(endpoint{s.TCP.Host, portsOf("tcp", s.TCP.Service)})
	case s.UDP != nil:
		l.addListenAddress(s.UDP.BindHost)
	case s.UNIX == nil:
	case s.UNIX.Mode == "bind", s.UNIX.Mode == "server":
		l.addParentDirectory(s.UNIX.Path)
	case s.UNIX.Reconnect == nil || s.UNIX.Reconnect.Enabled != "yes":
		l.addFile(useSocket, s.UNIX.Path)
	}
}

// vhostUser is chardev for a device that QEMU cannot set up without its server, even if it may reconnect.
func (l *needList) vhostUser(s *libvirtxml.DomainChardevSource) {
	if s != nil && s.UNIX != nil {
		socket := *s.UNIX
		socket.Reconnect = nil
		l.chardev(&libvirtxml.DomainChardevSource{UNIX: &socket}, nil)
	}
}

// systemPath reports whether a path belongs to the host's own installation, so that the
// agent may look at it directly. That keeps hung storage from delaying these checks.
func systemPath(path string) bool {
	if path = filepath.Clean(path); !strings.HasPrefix(path, "/usr/") && !strings.HasPrefix(path, "/dev/") {
		return false
	}
	mounts, err := fileid.ReadMounts()
	return err == nil && !mounts.Remote(path)
}

// locate returns an error unless a path exists, and whether it is on a local file system.
func (n Needs) locate(ctx context.Context, path string) (local bool, err error) {
	if systemPath(path) {
		_, err := os.Stat(path)
		return err == nil, err
	}
	id, err := n.Files.Identify(ctx, path)
	return err == nil && !fileid.Shared(id), err
}

// sizeOf returns a local file's size in bytes, and "" for a file on shared storage.
func (n Needs) sizeOf(ctx context.Context, path string) (string, error) {
	if local, err := n.locate(ctx, path); !local {
		return "", err
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	return strconv.FormatInt(info.Size(), 10), nil
}

func (n Needs) checkFile(ctx context.Context, need haven.Need) haven.NeedCheck {
	path := need.Name
	if n.declaredShared(path) {
		return needMet()
	}
	_, err := n.locate(ctx, path)
	if pathAbsent(err) && need.Value == usePipe { // QEMU also accepts a pair of pipes.
		if _, err = n.locate(ctx, path+".in"); err == nil {
			_, err = n.locate(ctx, path+".out")
		}
	}
	if err == nil {
		return needMet()
	}
	what := need.Value + " " + path
	if !pathAbsent(err) {
		return storageUnanswered(what, err)
	}
	fix := cmp.Or(map[string]string{
		useProgram:   "install it, or copy it from the VM's host",
		useDevice:    "load its kernel module, or remove the device from the VM",
		useSocket:    "start the service that listens on it",
		usePipe:      "create it: mkfifo " + plain.ShellQuote(path),
		useDirectory: "create it, with the owner that it has on the VM's host: mkdir -p " + plain.ShellQuote(path),
	}[need.Value], "copy it from the VM's host, or move it to shared storage")
	return needUnmet(what+" does not exist", fix+"; if a hook creates it, add "+path+" to restart.shared_paths")
}

func (n Needs) checkFirmware(ctx context.Context, need haven.Need) haven.NeedCheck {
	if n.declaredShared(need.Name) {
		return needMet()
	}
	const fix = "install the firmware package that the VM's host has (ovmf, edk2-ovmf), or copy the file from there"
	what := "firmware " + need.Name
	switch size, err := n.sizeOf(ctx, need.Name); {
	case pathAbsent(err):
		return needUnmet(what+" does not exist", fix)
	case err != nil:
		return storageUnanswered(what, err)
	case size != "" && need.Value != "" && size != need.Value:
		return needUnmet(fmt.Sprintf("%s has %s bytes, but the VM's has %s", what, size, need.Value), fix)
	}
	return needMet()
}
