package nfsgate

import (
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// objectName names the map and both programs. Every version recognises the filters of other versions by it.
const objectName = "haven_lease"

// Offsets in the structures of linux/bpf.h.
const (
	socketOffset     = 168 // sk in struct __sk_buff
	remotePortOffset = 48  // dst_port in struct bpf_sock
)

// What a program on a cgroup returns.
const (
	cgroupPass = 1
	// cgroupCongested drops the packet as local congestion. TCP then retries twice a second and does not back off,
	// so I/O resumes soon after the gate opens.
	cgroupCongested = 2
)

// What a program on a tap returns.
const (
	tapNext = -1 // Later filters decide, such as libvirt's bandwidth limit.
	tapDrop = 2
)

// Labels in the programs.
const (
	labelDeadline = "deadline"
	labelPass     = "pass"
)

// nfsProgram drops what sockets send to one of the remote ports after the deadline.
//
// It reads the socket and not the packet, so IPv6, IPsec and address translation need no code. The kernel's RPC
// sockets have a remote port like any other, and a closed socket keeps it while it has data to send. A reset or an
// acknowledgement for a connection that has ended comes from a socket without one. It passes, but carries no data.
func nfsProgram(deadline *ebpf.Map, ports []uint16) *ebpf.ProgramSpec {
	match := asm.Instructions{
		asm.LoadMem(asm.R1, asm.R1, socketOffset, asm.DWord),
		asm.JEq.Imm(asm.R1, 0, labelPass),
		asm.LoadMem(asm.R1, asm.R1, remotePortOffset, asm.Half),
		asm.HostTo(asm.BE, asm.R1, asm.Half),
	}
	for _, port := range ports {
		match = append(match, asm.JEq.Imm(asm.R1, int32(port), labelDeadline))
	}
	match = append(match, asm.Ja.Label(labelPass))
	return &ebpf.ProgramSpec{
		Type: ebpf.CGroupSKB, AttachType: ebpf.AttachCGroupInetEgress,
		Instructions: slices.Concat(match, obeyDeadline(deadline, cgroupPass, cgroupCongested)),
	}
}

// guestProgram drops every frame after the deadline.
func guestProgram(deadline *ebpf.Map) *ebpf.ProgramSpec {
	return &ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: obeyDeadline(deadline, tapNext, tapDrop)}
}

// obeyDeadline ends a program with drop if there is a deadline and it has come, and otherwise with pass.
func obeyDeadline(deadline *ebpf.Map, pass, drop int32) asm.Instructions {
	return asm.Instructions{
		asm.LoadMapValue(asm.R6, deadline.FD(), 0).WithSymbol(labelDeadline),
		asm.LoadMem(asm.R6, asm.R6, 0, asm.DWord),
		asm.JEq.Imm(asm.R6, 0, labelPass),
		asm.FnKtimeGetBootNs.Call(),
		asm.JSLT.Reg(asm.R0, asm.R6, labelPass),
		asm.Mov.Imm(asm.R0, drop),
		asm.Return(),
		asm.Mov.Imm(asm.R0, pass).WithSymbol(labelPass),
		asm.Return(),
	}
}

// program is a program that this process has loaded.
type program struct {
	*ebpf.Program
	id ebpf.ProgramID
}

func load(spec *ebpf.ProgramSpec) (*program, error) {
	spec.Name, spec.License = objectName, "Apache-2.0"
	loaded, err := ebpf.NewProgram(spec)
	if err != nil {
		return nil, err
	}
	info, err := loaded.Info()
	if err != nil {
		_ = loaded.Close()
		return nil, fmt.Errorf("read the ID of the program: %w", err)
	}
	id, _ := info.ID() // Every kernel that loads the program has IDs.
	return &program{Program: loaded, id: id}, nil
}

// close releases the descriptor, if p is not nil. An attached program stays attached.
func (p *program) close() {
	if p != nil {
		_ = p.Close()
	}
}
