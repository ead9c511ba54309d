// Package usage measures how much CPU and memory a host and its VMs really use, for placement and rebalancing.
package usage

import (
	"time"

	"github.com/haven-ha/haven"
)

const (
	// Interval is the time between two readings.
	Interval = 30 * time.Second
	// Span is the time over which readings are averaged.
	Span = 10 * time.Minute

	samplesKept = int(Span / Interval)

	// A host is short of memory while tasks wait for it this share of the time, or it swaps in this
	// many pages a second. Some distributions turn the first figure off.
	stalledPercent = 10
	swapInRate     = 256

	// hostMemoryStepMiB is the smallest change of Report.HostMiB, so that noise does not change the plans.
	hostMemoryStepMiB = 256
)

// Counters is one reading of the kernel's counters.
type Counters struct {
	CPUs int
	// Busy and Total are the clock ticks of all CPUs, and VMs those of each VM's processes.
	Busy, Total uint64
	VMs         map[haven.VMID]uint64
	// Stalled is how long some task has waited for memory. SwappedIn is in pages.
	Stalled      time.Duration
	SwappedIn    uint64
	AvailableMiB uint64
	// HostMiB is the memory of the kernel and of programs other than VMs, without caches and huge pages.
	HostMiB uint64
}

// Report is a host's use over the last Span. CPU figures are in thousandths of one CPU.
type Report struct {
	// Full is set once the readings cover a whole Span.
	Full bool `json:"full,omitempty"`
	// Mean is the whole host's CPU use, and Latest the same in the last Interval.
	Mean   int `json:"mean"`
	Latest int `json:"latest"`
	// VMs has the mean of each VM that is there now, and Other that of everything but VMs.
	VMs   map[haven.VMID]int `json:"vms,omitempty"`
	Other int                `json:"other"`
	// MemoryPressure is set if the host is short of memory, and was so for most of a whole Span.
	MemoryPressure bool   `json:"memory_pressure,omitempty"`
	AvailableMiB   uint64 `json:"available_mib"`
	// HostMiB is the memory that the host needs for itself now; see Counters. LastingHostMiB is the least that it has
	// needed in the last Span, and is 0 unless Full is set.
	HostMiB        uint64 `json:"host_mib,omitempty"`
	LastingHostMiB uint64 `json:"lasting_host_mib,omitempty"`
}

// sample is the use between two readings.
type sample struct {
	cpu, other     int
	vms            map[haven.VMID]int
	memoryPressure bool
	hostMiB        uint64
	// vmSetChanged means that a VM came or went. Its CPU time then counts as other.
	vmSetChanged bool
}

// Window turns readings into reports. The zero value is empty.
type Window struct {
	last    Counters
	at      time.Time
	samples []sample
}

// Add takes a reading. It returns nil for the first one, and for the first after a gap.
func (w *Window) Add(now time.Time, c Counters) *Report {
	last, took := w.last, now.Sub(w.at)
	w.last, w.at = c, now
	if took > 3*Interval || c.CPUs != last.CPUs || c.Total <= last.Total || c.Busy < last.Busy {
		w.samples = nil
		return nil
	}
	milli := func(ticks uint64) int { return int(ticks * uint64(c.CPUs) * 1000 / (c.Total - last.Total)) }
	s := sample{cpu: milli(c.Busy - last.Busy), vms: map[haven.VMID]int{}}
	s.other = s.cpu
	for id, ticks := range c.VMs {
		if before, ok := last.VMs[id]; ok && ticks >= before {
			s.vms[id] = milli(ticks - before)
			s.other = max(0, s.other-s.vms[id])
		}
	}
	s.vmSetChanged = len(s.vms) != len(c.VMs) || len(s.vms) != len(last.VMs)
	s.memoryPressure = c.Stalled-last.Stalled >= took*stalledPercent/100 || float64(c.SwappedIn)-float64(last.SwappedIn) >= swapInRate*took.Seconds()
	// A single reading is too high while a VM starts or exits, because its memory then has no known owner.
	s.hostMiB = w.steadyHostMiB(min(last.HostMiB, c.HostMiB))
	w.samples = append(w.samples[max(0, len(w.samples)+1-samplesKept):], s)
	return w.report(s)
}

// steadyHostMiB returns the previous figure, unless the measured one is at least a step away from it.
func (w *Window) steadyHostMiB(measured uint64) uint64 {
	if len(w.samples) == 0 {
		return measured
	}
	previous := w.samples[len(w.samples)-1].hostMiB
	if max(previous, measured)-min(previous, measured) < hostMemoryStepMiB {
		return previous
	}
	return measured
}

func (w *Window) report(latest sample) *Report {
	r := &Report{
		Full: len(w.samples) == samplesKept, Latest: latest.cpu, VMs: map[haven.VMID]int{}, AvailableMiB: w.last.AvailableMiB,
		Mean:  w.mean(func(s sample) (int, bool) { return s.cpu, true }),
		Other: w.mean(func(s sample) (int, bool) { return s.other, !s.vmSetChanged }),
	}
	for id := range latest.vms {
		r.VMs[id] = w.mean(func(s sample) (int, bool) { n, ok := s.vms[id]; return n, ok })
	}
	short := 0
	leastHostMiB := latest.hostMiB
	for _, s := range w.samples {
		leastHostMiB = min(leastHostMiB, s.hostMiB)
		if s.memoryPressure {
			short++
		}
	}
	r.MemoryPressure = r.Full && latest.memoryPressure && short > samplesKept*3/4
	r.HostMiB = latest.hostMiB
	if r.Full {
		r.LastingHostMiB = leastHostMiB
	}
	return r
}

// mean averages a value over the samples that have it.
func (w *Window) mean(value func(sample) (int, bool)) int {
	sum, n := 0, 0
	for _, s := range w.samples {
		if v, ok := value(s); ok {
			sum, n = sum+v, n+1
		}
	}
	return sum / max(1, n)
}
