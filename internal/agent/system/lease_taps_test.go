package system

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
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
}

func newProcessTable(t *testing.T) *processTable {
	t.Helper()
	p := &processTable{t: t, finder: newTapFinder(t.TempDir()), devices: map[string]int{"lo": 1, "vnet0": 10, "vnet1": 11, "vnet2": 12}}
	p.finder.devices = func() (map[string]int, error) { return maps.Clone(p.devices), nil }
	p.write("1/cmdline", "init\x00")
	return p
}

func (p *processTable) path(name string) string {
	path := filepath.Join(p.finder.proc, name)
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
	taps, err := p.finder.find(p.t.Context(), protected)
	if !slices.Equal(taps, want) {
		p.t.Errorf("the taps are %v, want %v", taps, want)
	}
	if (err == nil) != (problem == "") || (err != nil && !strings.Contains(err.Error(), problem)) {
		p.t.Errorf("got %v, want %q", err, problem)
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
		p.devices["vnet3"] = 13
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

func TestHungProcessCostsTheLeaseOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	p, protected := newProcessTable(t), []haven.VMID{firstGuest}
	p.start("100", firstGuest, "vnet0")
	p.expect(protected, []int{10}, "")

	hung := p.path("300/cmdline") // To open a FIFO blocks until it has a writer.
	must.NoError(t, syscall.Mkfifo(hung, 0o600))
	p.expect(protected, []int{10}, "")
	p.devices["vnet3"] = 13
	p.expect(protected, []int{10}, "processes of its VMs cannot be listed")

	must.NoError(t, os.WriteFile(hung, []byte("cp\x00"), 0o600))
	must.NoError(t, os.Remove(hung))
	p.expect(protected, []int{10}, "")
}
