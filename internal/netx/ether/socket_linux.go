package ether

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	headerBytes = 14
	minBytes    = 60
	maxBytes    = 128
	// queueBytes holds the probes of one interval on some hundred VLANs, and maxFrames bounds one Receive.
	queueBytes = 4 << 20
	maxFrames  = 1 << 14
)

// Socket is a packet socket on one device. No call blocks.
type Socket struct {
	fd      int
	address [6]byte
}

// Open opens a socket that receives probes and ARP replies. It needs CAP_NET_RAW.
func Open(device string) (*Socket, error) {
	link, err := net.InterfaceByName(device)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", device, err)
	}
	if len(link.HardwareAddr) != 6 {
		return nil, fmt.Errorf("%s is not an Ethernet device", device)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket on %s: %w", device, err)
	}
	s := &Socket{fd: fd, address: [6]byte(link.HardwareAddr)}
	if _, err := os.Lstat("/sys/class/net/" + device + "/master"); err == nil {
		// A bridge may use its port's address on another port, and the switch must not see it move.
		sum := sha256.Sum256(slices.Concat(link.HardwareAddr, []byte(device)))
		s.address = [6]byte{0x02, sum[0], sum[1], sum[2], sum[3], sum[4]}
	}
	// Both only help with heavy traffic, and not every kernel allows them.
	_ = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, queueBytes)
	// Only a socket for all types sees the frames of a bridge's port, and their VLAN tags.
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	err = cmp.Or(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, filter()),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Index}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on %s: %w", device, err), s.Close())
	}
	return s, nil
}

// filter passes probes and ARP replies. The kernel has taken a VLAN tag off before.
func filter() *unix.SockFprog {
	const load, equals = unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	program := []unix.SockFilter{
		{Code: load, K: 12},
		{Code: equals, K: TypeProbe, Jt: 3},
		{Code: equals, K: TypeARP, Jf: 3},
		{Code: load, K: headerBytes + 6},
		{Code: equals, K: 2, Jf: 1},
		{Code: unix.BPF_RET, K: maxBytes},
		{Code: unix.BPF_RET},
	}
	return &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
}

// Address returns the source address of the frames that it sends.
func (s *Socket) Address() [6]byte { return s.address }

// Send broadcasts a frame.
func (s *Socket) Send(f Frame) error {
	data := append(slices.Repeat([]byte{0xff}, 6), s.address[:]...)
	if f.VLAN != 0 {
		data = binary.BigEndian.AppendUint32(data, unix.ETH_P_8021Q<<16|uint32(f.VLAN))
	}
	data = append(binary.BigEndian.AppendUint16(data, f.Type), f.Payload...)
	_, err := unix.Write(s.fd, append(data, make([]byte, max(0, minBytes-len(data)))...))
	return err
}

// Receive returns the frames that have arrived since the last call. complete is false if there
// were too many to keep. It fails after the device was down or removed.
func (s *Socket) Receive() (frames []Frame, complete bool, _ error) {
	var data, control [maxBytes]byte
	for range maxFrames {
		n, controlBytes, _, from, err := unix.Recvmsg(s.fd, data[:], control[:], 0)
		if errors.Is(err, unix.EAGAIN) {
			stats, err := unix.GetsockoptTpacketStats(s.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
			return frames, err == nil && stats.Drops == 0, err
		} else if err != nil {
			return nil, false, err
		}
		if link, ok := from.(*unix.SockaddrLinklayer); ok && link.Pkttype != unix.PACKET_OUTGOING && n > headerBytes {
			frames = append(frames, Frame{VLAN: tagOf(control[:controlBytes]), Type: binary.BigEndian.Uint16(data[12:]), Payload: slices.Clone(data[headerBytes:n])})
		}
	}
	return frames, false, nil
}

func tagOf(control []byte) uint16 {
	var aux unix.TpacketAuxdata
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil || len(messages) == 0 {
		return 0
	}
	if _, err := binary.Decode(messages[0].Data, binary.NativeEndian, &aux); err != nil {
		return 0
	}
	return aux.Vlan_tci & 0xfff
}

// Close closes the socket.
func (s *Socket) Close() error { return unix.Close(s.fd) }
