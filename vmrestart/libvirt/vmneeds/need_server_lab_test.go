//go:build lab

package vmneeds

import (
	"io/fs"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

type fileListener interface {
	File() (*os.File, error)
	Close() error
}

// serveOnce hands a listener to a qemu-nbd that exits after its first client. stop ends it.
func (l *needLab) serveOnce(listener fileListener) (stop func()) {
	l.t.Helper()
	defer listener.Close()
	file, err := listener.File()
	if err != nil {
		l.t.Fatal(err)
	}
	defer file.Close()
	cmd := exec.CommandContext(l.t.Context(), "sh", "-c", `LISTEN_PID=$$ LISTEN_FDS=1 exec qemu-nbd -f raw -x disk "$0"`, l.image(l.local, "export.img"))
	cmd.ExtraFiles = []*os.File{file}
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

// The check comes before the start, which would fail if the check had been the server's one client.
func TestLabCheckOfLocalServerAgreesWithStart(t *testing.T) {
	l := newNeedLab(t, "qemu-nbd")
	check := func(host string, stop func()) {
		xml := libvirttest.DomainXML("", servedDisk("nbd", "disk", host))
		needs := l.listed(xml)
		l.checkAgrees(xml, needs, "")
		stop()
		l.checkAgrees(xml, needs, "nothing listens")
	}
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(tcp.Addr().String())
	check("<host name='127.0.0.1' port='"+port+"'/>", l.serveOnce(tcp))

	path := l.local + "/nbd.sock"
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err == nil {
		socket.SetUnlinkOnClose(false)
		err = os.Chmod(path, fs.ModePerm)
	}
	if err != nil {
		t.Fatal(err)
	}
	check("<host transport='unix' socket='"+path+"'/>", l.serveOnce(socket))
}
