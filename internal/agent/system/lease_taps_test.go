package system

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

const (
	firstGuest  haven.VMID = "00000000-0000-4000-8000-000000000001"
	secondGuest haven.VMID = "00000000-0000-4000-8000-000000000002"
)

// processTable is a directory like /proc, and the network devices of its host.
type processTable struct {
	t       *testing.T
	finder  *tapFinder
	devices map[string]int
	sys     fstest.MapFS
	running []haven.VMID // according to the agent
}

func newProcessTable(t *testing.T) *processTable {
	t.Helper()
	p := &processTable{t: t, devices: map[string]int{"lo": 1}, sys: fstest.MapFS{}}
	p.finder = newTapFinder(p.sys, t.TempDir())
	p.finder.scanner.devices = func() (map[string]int, error) { return maps.Clone(p.devices), nil }
	for i := range 3 {
		p.addTap("vnet"+strconv.Itoa(i), 10+i)
	}
	p.write("1/cmdline", "init\x00")
	return p
}

func (p *processTable) addTap(name string, index int) {
	p.devices[name] = index
	p.sys[netDevicesDir+"/"+name+"/ifindex"] = &fstest.MapFile{Data: []byte(strconv.Itoa(index) + "\n")}
	p.sys[netDevicesDir+"/"+name+"/tun_flags"] = &fstest.MapFile{Data: []byte("0x5002\n")}
}

func (p *processTable) gated(protected []haven.VMID) selffence.GatedVMs {
	return selffence.GatedVMs{Protected: protected, Running: p.running}
}

func (p *processTable) path(name string) string {
	path := filepath.Join(p.finder.scanner.proc, name)
	must.NoError(p.t, os.MkdirAll(filepath.Dir(path), 0o700))
	return path
}

func (p *processTable) write(name, text string) {
	must.NoError(p.t, os.WriteFile(p.path(name), []byte(text), 0o600))
}

// start adds a QEMU with open files. A name without a slash or a colon is a tap.
func (p *processTable) start(pid string, vm haven.VMID, files ...string) {
	p.write(pid+"/cmdline", "qemu-system-x86_64\x00-uuid\x00"+string(vm)+"\x00")
	for i, file := range files {
		fd := strconv.Itoa(i)
		if !strings.ContainsAny(file, "/:") {
			p.write(pid+"/fdinfo/"+fd, "pos:\t0\nflags:\t02\niff:\t"+file+"\n")
			file = "/dev/net/tun"
		}
		must.NoError(p.t, os.Symlink(file, p.path(pid+"/fd/"+fd)))
	}
}

func (p *processTable) expect(protected []haven.VMID, want []int, problem string) {
	p.t.Helper()
	taps, err := p.finder.find(p.t.Context(), p.gated(protected))
	if !slices.Equal(taps, want) {
		p.t.Errorf("the taps are %v, want %v", taps, want)
	}
	wantProblem(p.t, err, problem)
}

func wantProblem(t *testing.T, err error, problem string) {
	t.Helper()
	if (err == nil) != (problem == "") || (err != nil && !strings.Contains(err.Error(), problem)) {
		t.Errorf("got %v, want %q", err, problem)
	}
}

func TestOnlyTapsOfProtectedVMsAreFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProcessTable(t)
		p.start("100", firstGuest, "/mnt/vms/a.img", "vnet1", "vnet0", "vnet0", "", "/dev/vhost-net")
		p.start("200", secondGuest, "vnet2")
		p.expect(nil, nil, "")
		time.Sleep(tapSettleTime)
		p.expect([]haven.VMID{firstGuest}, []int{10, 11}, "")
		p.expect([]haven.VMID{secondGuest, firstGuest}, []int{10, 11, 12}, "")
		p.expect([]haven.VMID{secondGuest}, []int{12}, "")
	})
}

func TestInterfaceThatCannotBeFilteredIsAnError(t *testing.T) {
	for file, problem := range map[string]string{
		"/dev/tap17": "macvtap", "/dev/vfio/12": "VFIO", "anon_inode:[vfio-device]": "VFIO", "/dev/vhost-vdpa-0": "vDPA", "elsewhere0": "another network namespace",
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newProcessTable(t)
			p.start("100", firstGuest, file, "vnet0")
			p.start("200", secondGuest, "vnet1")
			p.expect([]haven.VMID{firstGuest, secondGuest}, []int{10, 11}, problem)
			p.expect([]haven.VMID{secondGuest}, []int{11}, "")
		})
	}
}

func TestTapIsFoundAsSoonAsQEMUHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, protected := newProcessTable(t), []haven.VMID{firstGuest, secondGuest}
		p.expect(protected, nil, "")
		time.Sleep(time.Hour)
		p.addTap("vnet3", 13)
		p.expect(protected, nil, "")
		time.Sleep(time.Second)
		p.start("100", firstGuest, "vnet3")
		p.expect(protected, []int{13}, "")

		// Without a new device, only the periodic scan finds a change.
		time.Sleep(tapSettleTime)
		p.expect(protected, []int{13}, "")
		p.start("200", secondGuest, "/dev/vfio/12")
		p.expect(protected, []int{13}, "")
		time.Sleep(tapScanInterval)
		p.expect(protected, []int{13}, "VFIO")
	})
}

// slowDown makes each scan take this long.
func (p *processTable) slowDown(delay time.Duration) {
	p.finder.scanner.processes = func(ctx context.Context) (map[int]haven.VMID, error) {
		sleep.For(ctx, delay)
		return qemuproc.NewScanner(p.finder.scanner.proc).Find(ctx)
	}
}

// checkFor checks every second, as the agent does. No check may fail, or take longer than its wait for a scan.
func (p *processTable) checkFor(d time.Duration, protected []haven.VMID) {
	p.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		began := time.Now()
		_, err := p.finder.find(p.t.Context(), p.gated(protected))
		if took := time.Since(began); err != nil || took > tapScanWait {
			p.t.Fatalf("a check took %s, and returned %v", took, err)
		}
	}
}

// settled returns a host on which the first guest has run for a while.
func settled(t *testing.T, protected []haven.VMID) *processTable {
	t.Helper()
	p := newProcessTable(t)
	p.start("100", firstGuest, "vnet0")
	p.running = []haven.VMID{firstGuest}
	p.checkFor(tapSettleTime+time.Second, protected)
	return p
}

func TestSlowScansFindAnArrivingVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		protected := []haven.VMID{firstGuest, secondGuest}
		p := settled(t, protected)
		p.slowDown(4 * time.Second)
		p.addTap("vnet3", 13)
		p.checkFor(15*time.Second, protected)
		p.start("200", secondGuest, "vnet3")
		p.running = protected
		p.checkFor(10*time.Second, protected)
		p.expect(protected, []int{10, 13}, "")
	})
}

func TestHungScanCostsTheLeaseOnlyIfItMayHaveMissedSomething(t *testing.T) {
	const lost = "processes of its VMs cannot be listed"
	protected := []haven.VMID{firstGuest, secondGuest}
	for name, tt := range map[string]struct {
		change  func(*processTable)
		problem string
	}{
		"nothing changes":          {func(*processTable) {}, ""},
		"a tap vanishes":           {func(p *processTable) { delete(p.devices, "vnet2") }, ""},
		"another device appears":   {func(p *processTable) { p.devices["veth0"] = 13 }, ""},
		"an unprotected VM starts": {func(p *processTable) { p.running = []haven.VMID{firstGuest, "other"} }, ""},
		"a protected VM starts":    {func(p *processTable) { p.running = protected }, lost},
		"a tap appears":            {func(p *processTable) { p.addTap("vnet3", 13) }, lost},
		"a tap is made again":      {func(p *processTable) { p.addTap("vnet2", 13) }, lost},
		"a macvtap appears": {func(p *processTable) {
			p.devices["macvtap0"] = 13
			p.sys[netDevicesDir+"/macvtap0/macvtap/tap13"] = &fstest.MapFile{}
		}, lost},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := settled(t, protected)
				p.slowDown(time.Hour)
				p.checkFor(time.Minute, protected)
				tt.change(p)
				p.checkFor(tapScanPatience, protected)
				time.Sleep(time.Second)
				p.expect(protected, []int{10}, tt.problem)
			})
		})
	}
}

func TestScanBeforeQEMUHasItsTapDoesNotAccountForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		protected := []haven.VMID{firstGuest, secondGuest}
		p := settled(t, protected)
		p.addTap("vnet3", 13)
		p.expect(protected, []int{10}, "")
		p.slowDown(time.Hour)
		p.start("200", secondGuest, "vnet3")
		p.expect(protected, []int{10}, "")
		if taps := p.finder.unscannedTaps(); !slices.Equal(taps, []int{13}) {
			t.Errorf("the taps in doubt are %v", taps)
		}
		time.Sleep(tapScanPatience)
		p.expect(protected, []int{10}, "processes of its VMs cannot be listed")
	})
}

func TestNoLeaseBeforeTheFirstCompleteScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProcessTable(t)
		p.slowDown(2 * tapScanWait)
		p.expect(nil, nil, "takes too long")
		time.Sleep(2 * tapScanWait)
		p.expect(nil, nil, "")
	})
}

func TestCheckThatIsOverdueKnowsWhatItMayHaveMissed(t *testing.T) {
	first, both := []haven.VMID{firstGuest}, []haven.VMID{firstGuest, secondGuest}
	for name, tt := range map[string]struct {
		before, after []haven.VMID // protected
		change        func(*processTable)
		missed        string
	}{
		"nothing changes":           {first, first, func(*processTable) {}, ""},
		"a VM elsewhere":            {first, both, func(*processTable) {}, ""},
		"an unprotected VM starts":  {first, first, func(p *processTable) { p.running = both }, ""},
		"a protected VM starts":     {both, both, func(p *processTable) { p.running = both }, string(secondGuest)},
		"a running VM is protected": {nil, first, func(*processTable) {}, string(firstGuest)},
		"a tap appears":             {first, first, func(p *processTable) { p.addTap("vnet3", 13) }, "vnet3"},
		"a tap is made again":       {first, first, func(p *processTable) { p.addTap("vnet0", 13) }, "vnet0"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := settled(t, tt.before)
				coverage := p.finder.coverage(tt.before)
				tt.change(p)
				wantProblem(t, coverage.missed(p.gated(tt.after)), tt.missed)
			})
		})
	}
}
