package usage

import (
	"os"
	"reflect"
	"testing"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven"
)

func TestRead(t *testing.T) {
	proc := fstest.MapFS{
		"stat":            {Data: []byte("cpu  100 20 30 800 40 1 2 7 90 0\ncpu0 1\ncpu1 1\nintr 5\n")},
		"meminfo":         {Data: []byte("MemAvailable:  10240 kB\nHugePages_Free:  3\nHugepagesize:  2048 kB\n")},
		"vmstat":          {Data: []byte("pswpin 9\npswpout 11\n")},
		"pressure/memory": {Data: []byte("some avg10=0.03 avg60=0.04 avg300=0.00 total=2000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=7\n")},
		"7/stat":          {Data: []byte("7 (a) b) S 1 7 7 0 -1 4194560 1 2 3 4 50 6 1000 1000 20 0\n")},
	}
	want := Counters{CPUs: 2, Busy: 160, Total: 1000, VMs: map[haven.VMID]uint64{"vm": 56}, Stalled: 2 * time.Millisecond, SwappedIn: 9, AvailableMiB: 16}
	if got, err := Read(proc, map[int]haven.VMID{7: "vm", 8: "ended"}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	delete(proc, "pressure/memory")
	if _, err := Read(proc, nil); err != nil {
		t.Errorf("without pressure figures: %v", err)
	}
	proc["stat"].Data = nil
	if _, err := Read(proc, nil); err == nil {
		t.Error("no error without CPU times")
	}
	if c, err := Read(os.DirFS("/proc"), map[int]haven.VMID{os.Getpid(): "me"}); err != nil || c.AvailableMiB == 0 || len(c.VMs) != 1 {
		t.Errorf("this machine: %+v, %v", c, err)
	}
}

func TestWindow(t *testing.T) {
	var w Window
	now, c := time.Unix(0, 0), Counters{CPUs: 10}
	// add lets time pass in which the host itself uses one CPU, and each VM four.
	add := func(intervals int, stalled time.Duration, swapped uint64, vms ...haven.VMID) (r *Report) {
		for range intervals {
			before := c.VMs
			now, c.Total, c.Busy, c.VMs = now.Add(Interval), c.Total+10, c.Busy+1, map[haven.VMID]uint64{}
			c.Stalled, c.SwappedIn = c.Stalled+stalled, c.SwappedIn+swapped
			for _, id := range vms {
				c.Busy, c.VMs[id] = c.Busy+4, before[id]+4
			}
			r = w.Add(now, c)
		}
		return r
	}
	if r := add(samplesKept, Interval, 0, "a", "b"); r.Full || r.MemoryPressure {
		t.Errorf("before ten minutes: %+v", r)
	}
	if r := add(1, Interval, 0, "a", "b"); !r.Full || !r.MemoryPressure || r.Mean != 9000 {
		t.Errorf("after ten minutes: %+v", r)
	}
	want := &Report{Full: true, Mean: 8600, Latest: 5000, Other: 1000, VMs: map[haven.VMID]int{"new": 4000}}
	if r := add(2, 0, 0, "new"); !reflect.DeepEqual(r, want) {
		t.Errorf("with another VM: %+v", r)
	}
	if r := add(samplesKept, 0, 100_000); !r.MemoryPressure {
		t.Errorf("while swapping: %+v", r)
	}
	if now = now.Add(Span); add(1, 0, 0) != nil || add(1, 0, 0).Full {
		t.Error("readings from before a gap still count")
	}
}

// The host has 16 GiB, and one VM with the process ID 7.
func TestHostMemoryIsWhatNeitherVMsNorCachesHave(t *testing.T) {
	const arc = "name type data\nc_min 4 536870912\nsize 4 8589934592\n"
	for name, tt := range map[string]struct {
		meminfo, vm, arc string
		wantMiB          uint64
	}{
		"OSDs":                   {meminfo: "MemAvailable: 3145728 kB", wantMiB: 13312},
		"page cache":             {meminfo: "MemFree: 1024 kB\nMemAvailable: 15728640 kB", wantMiB: 1024},
		"a guest":                {meminfo: "MemAvailable: 3145728 kB", vm: "RssAnon:\t12582912 kB", wantMiB: 1024},
		"a guest with virtiofs":  {meminfo: "MemAvailable: 3145728 kB", vm: "RssShmem:\t12582912 kB", wantMiB: 1024},
		"an untouched guest":     {meminfo: "MemAvailable: 14680064 kB", vm: "VmSize: 12582912 kB\nRssAnon: 1048576 kB", wantMiB: 1024},
		"OSDs beside that guest": {meminfo: "MemAvailable: 3145728 kB", vm: "VmSize: 12582912 kB\nRssAnon: 1048576 kB", wantMiB: 12288},
		"merged pages":           {meminfo: "MemAvailable: 8388608 kB", vm: "RssAnon: 12582912 kB", wantMiB: 0},
		"huge pages":             {meminfo: "MemAvailable: 3145728 kB\nHugetlb: 12582912 kB", wantMiB: 1024},
		"ZFS":                    {meminfo: "MemAvailable: 7340032 kB", arc: arc, wantMiB: 1536},
	} {
		proc := fstest.MapFS{
			"stat":                   {Data: []byte("cpu 1\ncpu0 1\n")},
			"meminfo":                {Data: []byte("MemTotal: 16777216 kB\n" + tt.meminfo)},
			"7/status":               {Data: []byte(tt.vm)},
			"spl/kstat/zfs/arcstats": {Data: []byte(tt.arc)},
		}
		got, err := Read(proc, map[int]haven.VMID{7: "vm", 8: "ended"})
		if err != nil || got.HostMiB != tt.wantMiB {
			t.Errorf("%s: got %d MiB, want %d: %v", name, got.HostMiB, tt.wantMiB, err)
		}
	}
}

func TestHostMemoryIsSteady(t *testing.T) {
	var w Window
	now, c := time.Unix(0, 0), Counters{CPUs: 1}
	check := func(when string, readings int, mib, want, wantLasting uint64) {
		t.Helper()
		var r *Report
		for range readings {
			now = now.Add(Interval)
			c.Total++
			c.HostMiB = mib
			r = w.Add(now, c)
		}
		if r.HostMiB != want || r.LastingHostMiB != wantLasting {
			t.Errorf("%s: got %d MiB, of which %d last; want %d and %d", when, r.HostMiB, r.LastingHostMiB, want, wantLasting)
		}
	}
	check("at first", 2, 1000, 1000, 0)
	check("with noise", samplesKept, 1200, 1000, 1000)
	check("while a VM exits", 1, 9000, 1000, 1000)
	check("after it has exited", 1, 900, 1000, 1000)
	check("when a program has grown", 2, 9000, 9000, 1000)
	check("when that lasts", samplesKept, 9000, 9000, 9000)
	check("when it has ended", 1, 1000, 1000, 1000)
}
