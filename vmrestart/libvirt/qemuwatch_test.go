package libvirt

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const (
	procMonitorState = 229 // REMOTE_PROC_DOMAIN_GET_CONTROL_INFO
	checkInterval    = 5 * time.Second
)

// qemuHost is a fake libvirtd with running VMs, and a watch of them.
type qemuHost struct {
	t        *testing.T
	fake     *libvirttest.Fake
	client   *Client
	watch    *QEMUWatch
	ids      []haven.VMID
	monitors map[string]monitorState // by name; guarded by fake.Mu
	now      time.Time
}

func newQEMUHost(t *testing.T, domains ...*libvirttest.Domain) *qemuHost {
	t.Helper()
	h := &qemuHost{t: t, fake: libvirttest.NewFake(t, domains...), monitors: map[string]monitorState{}, now: time.Unix(1e9, 0)}
	for _, d := range domains {
		h.ids = append(h.ids, VMIDOf(d.UUID))
	}
	h.fake.More = map[uint32]func([]byte) []byte{procMonitorState: func(args []byte) []byte {
		d, _ := h.fake.GetDomain(args)
		m := h.monitors[d.Name]
		return binary.BigEndian.AppendUint64(libvirttest.Put32(libvirttest.Put32(nil, uint32(m.control)), 0), uint64(m.elapsed.Milliseconds()))
	}}
	h.client = newClient(t, h.fake, func(o *Options) { o.ProcRoot = libvirttest.FakeProc(t, h.ids...) })
	h.watch = h.client.WatchQEMU(checkInterval)
	must.Value(h.client.Inventory(t.Context()))(t)
	return h
}

func (h *qemuHost) setMonitor(name string, control lv.DomainControlState, elapsed time.Duration) {
	h.fake.Mu.Lock()
	defer h.fake.Mu.Unlock()
	h.monitors[name] = monitorState{control: control, elapsed: elapsed}
}

// setThread sets the main thread of the i-th VM.
func (h *qemuHost) setThread(i int, state string, sleeps int) {
	status := fmt.Sprintf("Name:\tqemu\nState:\t%s\nvoluntary_ctxt_switches:\t%d\nnonvoluntary_ctxt_switches:\t9\n", state, sleeps)
	must.NoError(h.t, os.WriteFile(filepath.Join(h.client.opts.ProcRoot, strconv.Itoa(100+i), "status"), []byte(status), 0o600))
}

// expect makes the next check, and compares the answers of the VMs and the number of pings.
func (h *qemuHost) expect(when string, wantPings int, want ...haven.Tri) {
	h.t.Helper()
	before := h.fake.Count(libvirttest.ProcStats)
	h.now = h.now.Add(checkInterval)
	got := h.watch.Check(h.t.Context(), h.now, h.ids)
	for i, id := range h.ids {
		if got[id] != want[i] {
			h.t.Errorf("%s: VM %d answers: %v, want %v", when, i+1, got[id], want[i])
		}
	}
	if pings := h.fake.Count(libvirttest.ProcStats) - before; pings != wantPings {
		h.t.Errorf("%s: %d pings, want %d", when, pings, wantPings)
	}
}

func TestQEMUIsPingedSoonerWithoutASignOfLife(t *testing.T) {
	h := newQEMUHost(t, libvirttest.Running(1))
	h.setThread(0, "S (sleeping)", 1)
	h.expect("at first", 1, haven.Yes)
	for i := 1; i < int(pingInterval/checkInterval); i++ {
		h.setThread(0, "S (sleeping)", 1+i)
		h.expect("while its main thread wakes up", 0, haven.Yes)
	}
	h.setThread(0, "S (sleeping)", 1000)
	h.expect("after two minutes", 1, haven.Yes)
	h.expect("idle for 5 s", 0, haven.Yes)
	h.expect("idle for 10 s", 0, haven.Yes)
	h.expect("idle for 15 s", 0, haven.Yes)
	h.expect("idle for 20 s", 1, haven.Yes)
}

func TestStoppedQEMUIsFoundWithoutAPing(t *testing.T) {
	h := newQEMUHost(t, libvirttest.Running(1))
	for i := range 3 {
		h.setThread(0, "t (tracing stop)", 1+i)
		h.expect("under strace", 0, haven.Unknown)
	}
	h.setThread(0, "T (stopped)", 10)
	h.expect("just stopped", 0, haven.Unknown)
	h.expect("stopped for 5 s", 0, haven.Unknown)
	h.expect("stopped for 10 s", 0, haven.No)
	h.setThread(0, "S (sleeping)", 11)
	h.expect("continued", 1, haven.Yes)
}

func TestOnlyAnUnansweredCommandMeansThatQEMUHangs(t *testing.T) {
	backup := libvirttest.Running(2)
	backup.Job = int32(lv.DomainJobOperationStrBackup)
	h := newQEMUHost(t, libvirttest.Running(1), backup)
	for _, tt := range []struct {
		when    string
		control lv.DomainControlState
		elapsed time.Duration
		want    haven.Tri
	}{
		{"a slow command", lv.DomainControlOccupied, 3 * time.Second, haven.Unknown},
		{"an unanswered command", lv.DomainControlOccupied, 6 * time.Second, haven.No},
		{"a long job", lv.DomainControlJob, time.Hour, haven.Unknown},
		{"libvirt waits for an event", lv.DomainControlError, 0, haven.Unknown},
	} {
		h.setMonitor("vm1", tt.control, tt.elapsed)
		h.expect(tt.when, 0, tt.want, haven.Unknown)
	}
	h.setMonitor("vm1", lv.DomainControlOk, 0)
	h.expect("afterwards", 1, haven.Yes, haven.Unknown)
}

func TestHungQEMUsBlockAtMostTwoWorkers(t *testing.T) {
	t.Parallel()
	h := newQEMUHost(t, libvirttest.Running(1), libvirttest.Running(2), libvirttest.Running(3))
	_, release := h.fake.Hang(libvirttest.ProcStats)
	h.expect("at first", 2, haven.Unknown, haven.Unknown, haven.Unknown)
	h.setMonitor("vm1", lv.DomainControlOccupied, time.Minute)
	h.setMonitor("vm2", lv.DomainControlOccupied, time.Minute)
	h.expect("while two hang", 0, haven.No, haven.No, haven.Unknown)
	release()
	h.setMonitor("vm2", lv.DomainControlOk, 0)
	h.expect("while one hangs", 2, haven.No, haven.Yes, haven.Yes)
}

func TestHungLibvirtMakesNoQEMUHang(t *testing.T) {
	h := newQEMUHost(t, libvirttest.Running(1), libvirttest.Running(2))
	h.expect("at first", 2, haven.Yes, haven.Yes)
	before := h.fake.Count(procMonitorState)
	h.fake.Hang(procMonitorState)
	for i := range 3 {
		got := h.watch.Check(shortContext(t), h.now.Add(time.Duration(4+i)*checkInterval), h.ids)
		if got[h.ids[0]] != haven.Unknown || got[h.ids[1]] != haven.Unknown {
			t.Errorf("check %d: %v", i, got)
		}
	}
	if calls := h.fake.Count(procMonitorState) - before; calls > 1 {
		t.Errorf("%d calls are waiting in libvirtd", calls)
	}
}

// A job query waits 30 s for the job lock, and from libvirt 11 on so does each read of a definition.
func TestInventoryDoesNotWaitBehindAHungQEMU(t *testing.T) {
	h := newQEMUHost(t, libvirttest.Running(1))
	before := must.Value(h.client.Inventory(t.Context()))(t)
	h.setMonitor("vm1", lv.DomainControlOccupied, time.Minute)
	h.fake.Hang(libvirttest.ProcJob)
	inventoryOfNewAgent := func() haven.Inventory { return must.Value(newClient(t, h.fake).Inventory(t.Context()))(t) }
	if inv := inventoryOfNewAgent(); !inv.Complete || inv.VMs[0] != before.VMs[0] {
		t.Errorf("with libvirt 7, a new agent finds %+v", inv)
	}

	h.fake.Mu.Lock()
	h.fake.More[libvirttest.ProcLibVersion] = func([]byte) []byte { return binary.BigEndian.AppendUint64(nil, 11_003_000) }
	h.fake.Mu.Unlock()
	h.fake.Hang(libvirttest.ProcXML)
	h.client.signalChange()
	if inv := must.Value(h.client.Inventory(t.Context()))(t); !inv.Equal(before) {
		t.Errorf("after an event, the inventory is %+v", inv)
	}
	if inv := inventoryOfNewAgent(); !inv.Complete || inv.VMs[0].State != haven.VMRunning || inv.VMs[0].DefinitionSHA != "" {
		t.Errorf("with libvirt 11, a new agent finds %+v", inv)
	}
}
