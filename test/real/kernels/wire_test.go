//go:build kernels

package kernels

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/testkit/must"
)

const senderEtherType = 0x88b5

// frame is what a guest that runs testdata/sender.S has sent.
type frame struct {
	at        time.Time
	boot      uint32
	completed uint32 // writes
	failed    uint32 // writes
	number    uint32 // counts the frames of the boot, so that a gap shows dropped ones
	stopping  bool   // the power button was pressed
}

// wire records what leaves the machines, on all of the test's networks.
type wire struct {
	mu      sync.Mutex
	frames  map[string][]frame // by the guest's MAC address
	lastNFS map[string]time.Time
}

func watchWire(t *testing.T) *wire {
	everything := int(binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL}))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, everything)
	must.NoError(t, err)
	socket := os.NewFile(uintptr(fd), "packets")
	must.NoError(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
	w, ended := &wire{frames: map[string][]frame{}, lastNFS: map[string]time.Time{}}, make(chan struct{})
	go func() {
		defer close(ended)
		for packet := make([]byte, 128); ; {
			n, err := socket.Read(packet)
			if err != nil {
				return
			}
			w.record(packet[:n])
		}
	}()
	t.Cleanup(func() {
		select {
		case <-ended:
			t.Error("the packet capture ended early")
		default:
		}
		stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
		if err != nil || stats.Drops > 0 {
			t.Errorf("the packet capture is incomplete: %+v, %v", stats, err)
		}
		socket.Close()
		<-ended
	})
	return w
}

func (w *wire) record(packet []byte) {
	const headerSize, shortest = 14, 54
	if len(packet) < shortest {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	payload := packet[headerSize:]
	switch binary.BigEndian.Uint16(packet[12:]) {
	case senderEtherType:
		field := func(n int) uint32 { return binary.LittleEndian.Uint32(payload[4*n:]) }
		f := frame{at: time.Now(), boot: field(0), completed: field(1), failed: field(2), number: field(3), stopping: field(4) != 0}
		mac := net.HardwareAddr(packet[6:12]).String()
		// The capture sees a frame once on each port that it passes.
		if all := w.frames[mac]; len(all) == 0 || all[len(all)-1].boot != f.boot || all[len(all)-1].number != f.number {
			w.frames[mac] = append(all, f)
		}
	case unix.ETH_P_IP:
		if callsNFS(payload) {
			w.lastNFS[netip.AddrFrom4([4]byte(payload[12:])).String()] = time.Now()
		}
	}
}

// callsNFS reports whether an IPv4 packet opens a connection to an NFS server, or carries data to one.
func callsNFS(packet []byte) bool {
	const syn = 2
	size, headerSize := int(binary.BigEndian.Uint16(packet[2:])), 4*int(packet[0]&0xf)
	if packet[9] != unix.IPPROTO_TCP || len(packet) < headerSize+20 {
		return false
	}
	tcp := packet[headerSize:]
	hasData := size > headerSize+4*int(tcp[12]>>4)
	return binary.BigEndian.Uint16(tcp[2:]) == 2049 && (hasData || tcp[13]&syn != 0)
}

// framesOf returns the frames that one boot of a guest has sent after a time.
func (w *wire) framesOf(mac string, boot uint32, after time.Time) []frame {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.frames[mac]), func(f frame) bool { return f.boot != boot || !f.at.After(after) })
}

// lastNFSCall returns when a machine last called an NFS server.
func (w *wire) lastNFSCall(m *machine) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastNFS[m.storageAddress()]
}
