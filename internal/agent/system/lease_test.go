package system

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/nfsgate"
	"github.com/haven-ha/haven/internal/testkit/bpfsandbox"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// sandboxGate returns the gate of a new agent process, with real filters on the sandbox's cgroup.
// It sees none of this machine's processes.
func sandboxGate(t *testing.T, s bpfsandbox.Sandbox, machine fs.FS) *kernelGate {
	t.Helper()
	return &kernelGate{
		filters: nfsgate.New(s.Cgroup, s.Pin), machine: newLeaseMachine(machine, "/var/lib/haven"),
		taps: newTapFinder(machine, newProcessTable(t).finder.scanner.proc), lockProgram: func() {},
	}
}

// enforce calls Enforce until it has the result of its scan, however busy this machine is.
func enforce(t *testing.T, gate *kernelGate, protected ...haven.VMID) (*lease.State, error) {
	t.Helper()
	for {
		state, err := gate.Enforce(t.Context(), selffence.GatedVMs{Protected: protected})
		if !errors.Is(err, errSlowScan) {
			return state, err
		}
		gate.taps.apply(<-gate.taps.result)
	}
}

// startWithTap starts a process that has a VM's UUID and a tap, like QEMU, and links it into the directory proc.
// It returns the tap's name.
func startWithTap(t *testing.T, vm haven.VMID, proc string) string {
	t.Helper()
	tun, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	request, err := unix.NewIfreq("vnet%d")
	must.NoError(t, err)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	must.NoError(t, unix.IoctlIfreq(int(tun.Fd()), unix.TUNSETIFF, request))
	qemu := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line", "-uuid", string(vm))
	qemu.ExtraFiles = []*os.File{tun}
	_, err = qemu.StdinPipe()
	must.NoError(t, err)
	started, err := qemu.StdoutPipe()
	must.NoError(t, err)
	must.NoError(t, errors.Join(qemu.Start(), tun.Close()))
	t.Cleanup(func() { _ = qemu.Wait() })
	_, err = started.Read(make([]byte, 1))
	must.NoError(t, err)
	pid := strconv.Itoa(qemu.Process.Pid)
	must.NoError(t, os.Symlink(filepath.Join("/proc", pid), filepath.Join(proc, pid)))
	return request.Name()
}

func TestGateFindsTheTapOfARealProcess(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		const vm haven.VMID = "7a9c1e52-0d3b-4f68-9b21-6e5a4c8d0f17"
		gate := sandboxGate(t, s, physicalMachine(nil))
		tap := startWithTap(t, vm, gate.taps.scanner.proc)
		_, err := enforce(t, gate, vm)
		must.NoError(t, err)
		if !hasFilter(t, tap) {
			t.Errorf("%s has no filter", tap)
		}
	})
}

// hasFilter asks the kernel whether a tap has a filter. It skips the test before Linux 6.6.
func hasFilter(t *testing.T, tap string) bool {
	t.Helper()
	device, err := net.InterfaceByName(tap)
	must.NoError(t, err)
	query := struct { // union bpf_attr for BPF_PROG_QUERY
		device, hook uint32
		_            [2]uint64
		programs     uint32
		_            [9]uint32
	}{device: uint32(device.Index), hook: unix.BPF_TCX_INGRESS}
	switch _, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_QUERY, uintptr(unsafe.Pointer(&query)), unsafe.Sizeof(query)); errno {
	case 0:
	case unix.EINVAL:
		t.Skip("this kernel has no tcx")
	default:
		t.Fatal(errno)
	}
	return query.programs > 0
}

func TestTapInDoubtIsFilteredOnceTheLeaseHasExpired(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		machine := physicalMachine(nil)
		gate := sandboxGate(t, s, machine)
		state, err := enforce(t, gate)
		must.NoError(t, err)
		gate.taps.scanner.processes = func(context.Context) (map[int]haven.VMID, error) { return nil, errors.New("a process hangs") }
		tap := startWithTap(t, firstGuest, gate.taps.scanner.proc)
		machine[netDevicesDir+"/"+tap+"/tun_flags"] = &fstest.MapFile{Data: []byte("0x1002\n")}
		for _, term := range []time.Duration{time.Hour, 0} {
			state.Begin(service.Boottime(), haven.Lease{Serial: 1, Term: term})
			_, _ = gate.Enforce(t.Context(), selffence.GatedVMs{}) // On a busy machine, its patience may have ended.
			if expired := term == 0; hasFilter(t, tap) != expired {
				t.Errorf("with a term of %s, the tap has a filter: %t", term, !expired)
			}
		}
	})
}

func TestSlowCheckMissesANewMountOrClockSource(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		for file, text := range map[string]string{clockSourceFile: "hpet\n", "proc/fs/nfsfs/volumes": "v4 0a000009  801 0:51 1:0 no\n"} {
			machine := physicalMachine(map[string]string{netDevicesDir + "/lo/ifindex": "1\n"})
			gate := sandboxGate(t, s, machine)
			_, err := enforce(t, gate)
			must.NoError(t, errors.Join(err, gate.Missed(selffence.GatedVMs{})))
			machine[file] = &fstest.MapFile{Data: []byte(text)}
			wantProblem(t, gate.Missed(selffence.GatedVMs{}), "have changed")
		}
	})
}

func TestUnfitMachineGetsNoFilter(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		gate := sandboxGate(t, s, physicalMachine(map[string]string{clockSourceFile: "kvm-clock\n"}))
		if _, err := enforce(t, gate); err == nil {
			t.Error("the machine was accepted")
		}
		if state, err := gate.Find(); state != nil || err != nil {
			t.Errorf("Find returned %v and %v", state, err)
		}
	})
}

func TestAgentRemovesTheGateOnlyAfterTheLeaseHasEnded(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		state, err := enforce(t, sandboxGate(t, s, physicalMachine(nil)))
		must.NoError(t, err)
		state.Begin(service.Boottime(), haven.Lease{Serial: 7, Term: time.Hour})

		next := sandboxGate(t, s, physicalMachine(nil))
		if err := next.Remove(); !errors.Is(err, errLeaseInForce) {
			t.Errorf("Remove returned %v", err)
		}
		if found, err := next.Find(); err != nil || found == nil || found.Serial() != 7 {
			t.Fatalf("the next agent does not find the lease: %v", err)
		}
		state.RecordEnd(7)
		must.NoError(t, next.Remove())
		if found, err := next.Find(); found != nil || err != nil {
			t.Errorf("a gate is left: %v", err)
		}
	})
}

func TestOperatorOpensOnlyAClosedGateWithoutAMaster(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		state, err := enforce(t, sandboxGate(t, s, physicalMachine(nil)))
		must.NoError(t, err)
		operate := func(action handover.GateAction) (handover.GateStatus, error) {
			return operateGate(nfsgate.New(s.Cgroup, s.Pin), action)
		}
		for i, tt := range []struct {
			status        handover.GateStatus
			answeredSince time.Duration
			term          time.Duration
			advice        string
		}{
			{handover.GateLeased, time.Minute, time.Hour, "still in force"},
			{handover.GateAnswered, time.Millisecond, time.Microsecond, "haven fence open"},
			{handover.GateClosed, time.Minute, time.Second, "haven fence open"},
			{handover.GateRevoked, time.Minute, time.Second, "revoked"},
		} {
			state.Begin(service.Boottime()-tt.answeredSince, haven.Lease{Serial: uint64(i + 1), Term: tt.term})
			if tt.status == handover.GateRevoked {
				state.RecordRevocation()
			}
			if _, err := operate(handover.GateRemove); err == nil || !strings.Contains(err.Error(), tt.advice) {
				t.Errorf("%s: the removal returned %v", tt.status, err)
			}
			for _, action := range []handover.GateAction{handover.GateInspect, handover.GateOpen} {
				if status, err := operate(action); status != tt.status || err != nil {
					t.Errorf("%s: %s returned %s and %v", tt.status, action, status, err)
				}
			}
			if opens := tt.status == handover.GateClosed; state.InForce() == opens || state.Forced() != opens {
				t.Errorf("%s: the lease is in force: %t, and forced: %t", tt.status, state.InForce(), state.Forced())
			}
		}
	})
}

func TestPackageRemovesAnUnusedGate(t *testing.T) {
	bpfsandbox.Run(t, func(s bpfsandbox.Sandbox) {
		_, err := enforce(t, sandboxGate(t, s, physicalMachine(nil)))
		must.NoError(t, err)
		for range 2 { // The second time, there is none.
			_, err = operateGate(nfsgate.New(s.Cgroup, s.Pin), handover.GateRemove)
			must.NoError(t, err)
		}
		if page, err := nfsgate.New(s.Cgroup, s.Pin).Find(); lease.StateIn(page) != nil || err != nil {
			t.Errorf("a gate is left: %v", err)
		}
	})
}
