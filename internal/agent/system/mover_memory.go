package system

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"sync"

	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// memoryDir has a directory with one socket for each migration. libvirt uses the same path at both
// ends: the agent listens on it at the source, and QEMU at the target. A confined QEMU cannot reach
// Haven's own directories.
const memoryDir = "/run/libvirt/qemu/haven"

const (
	maxSocketPath = 107
	// memorySendBuffer lets the agent decrypt while QEMU reads.
	memorySendBuffer = 1 << 20
)

// memorySocketName matches a socket's path within memoryDir.
var memorySocketName = regexp.MustCompile(`^[A-Z2-7]{8}/[^/.][^/]*$`)

// migrateDirect migrates a VM, and sends its memory over a separate connection instead of libvirt's
// tunnel. tryTunnel is true if the attempt failed before any memory reached the target, and the
// tunnel might still work.
func (m *libvirtMover) migrateDirect(ctx context.Context, job transfer.Job) (tryTunnel bool, err error) {
	name, err := m.MigrationSocketName(ctx, job.VM)
	if err != nil {
		return false, err
	}
	token := rand.Text()[:8]
	socket := token + "/" + name
	if len(filepath.Join(m.memoryDir, socket)) > maxSocketPath {
		socket = token + "/memory" // AppArmor refuses this name.
	}
	path, remove, err := m.prepareSocket(socket, os.Geteuid())
	if err != nil {
		return true, err
	}
	defer remove()
	ln, err := m.listenForQEMU(func() (net.Listener, error) { return listenLocal(path) })
	if err != nil {
		return true, err
	}
	defer func() { _ = ln.Close() }()
	far, err := job.DialMemory(ctx, socket)
	if err != nil {
		return errors.Is(err, transfer.ErrRefused), err
	}

	// During the switch-over, a QEMU that is blocked in sending ignores an abort. Only closing its
	// socket unblocks it.
	carrying, cut := context.WithCancel(ctx)
	defer cut()
	var carrier sync.WaitGroup
	var reached bool
	carrier.Go(func() {
		defer func() { _ = far.Close() }()
		if qemu, err := ln.Accept(); err == nil {
			reached = vms.SendMemory(carrying, qemu, far)
		}
	})
	uri := url.URL{Scheme: "unix", Path: path}
	err = m.migrate(ctx, job, libvirt.MigrateOptions{Data: uri.String()}, cut)
	cut()
	_ = ln.Close()
	carrier.Wait()
	final := errors.Is(err, libvirt.ErrOutcomeUnknown) || errors.Is(err, libvirt.ErrAborted) || errors.Is(err, libvirt.ErrUnsafe)
	// A socket that is refused can look like a missing file, or like an unsupported setting.
	if repeats, _ := libvirt.WillRepeat(err); repeats && !errors.Is(err, libvirt.ErrNoDisk) && !errors.Is(err, libvirt.ErrUnsuitable) {
		final = true
	}
	return err != nil && !reached && !final, err
}

// listenForQEMU opens a socket with the label that SELinux requires. If the policy refuses the label, a
// socket without it still serves a QEMU that is not confined.
func (m *libvirtMover) listenForQEMU(listen func() (net.Listener, error)) (net.Listener, error) {
	if m.labelFile != "" {
		ln, err := listenLabelled(m.labelFile, listen)
		if err == nil {
			return ln, nil
		}
		m.log.Warn("cannot label the migration socket for SELinux; trying without the label", "error", err)
	}
	return listen()
}

// ReceiveMemory lets an incoming QEMU create a socket, until release is called.
func (m *libvirtMover) ReceiveMemory(ctx context.Context, socket string) (dial transfer.Dial, release func(), err error) {
	uid, err := m.QEMUUser(ctx)
	if err != nil {
		return nil, nil, err
	}
	path, release, err := m.prepareSocket(socket, uid)
	return func(ctx context.Context) (net.Conn, error) { return dialQEMU(ctx, path, uid) }, release, err
}

// dialQEMU connects to a socket, and checks that the listener runs as uid. That user owns the
// directory, and could have replaced the socket with a link to one of root's sockets.
func dialQEMU(ctx context.Context, path string, uid int) (net.Conn, error) {
	conn, err := netx.Real{}.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	if listener, err := peerUser(conn); err != nil || int(listener) != uid {
		return nil, errors.Join(fmt.Errorf("%s is not a socket of QEMU's user %d", path, uid), err, conn.Close())
	}
	if local, ok := conn.(*net.UnixConn); ok {
		_ = local.SetWriteBuffer(memorySendBuffer) // It only saves time.
	}
	return conn, nil
}

// prepareSocket creates the directory of a socket, which only uid can enter, and returns the socket's path.
func (m *libvirtMover) prepareSocket(socket string, uid int) (path string, remove func(), err error) {
	if !memorySocketName.MatchString(socket) {
		return "", nil, fmt.Errorf("%q is not the name of a migration socket", socket)
	}
	path = filepath.Join(m.memoryDir, socket)
	dir := filepath.Dir(path)
	m.clearMemoryDir.Do(func() { _ = os.RemoveAll(m.memoryDir) })
	if err := os.Mkdir(m.memoryDir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return "", nil, err
	}
	if info, err := os.Lstat(m.memoryDir); err != nil || !info.IsDir() {
		return "", nil, errors.Join(fmt.Errorf("%s is not a directory", m.memoryDir), err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) }
	// The umask may have removed bits.
	if err := errors.Join(os.Chmod(m.memoryDir, 0o711), os.Chmod(dir, 0o700), os.Lchown(dir, uid, -1)); err != nil {
		remove()
		return "", nil, err
	}
	return path, remove, nil
}
