package guestobserver

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt/qemuproc"
)

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var usage unix.Rusage
	must.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkSample measures the CPU time of a sample of 100 guests that all have traffic, which is included. This
// process stands in for their QEMU processes. Pings of QEMU are not included.
func BenchmarkSample(b *testing.B) {
	const guests = 100
	h := newTestHost(b)
	cable := h.addCard()
	h.run("ip link set eth0 master br0")
	h.local = nil
	var taps []port
	for i := range guests {
		h.local = append(h.local, fmt.Sprintf("52:54:00:00:01:%02x", i))
		taps = append(taps, h.addGuest(fmt.Sprint("vnet", i), h.local[i]))
	}
	h.send(cable, frame(clientMAC, broadcastMAC, arp))
	began := time.Now()
	h.sample("vnet0")
	firstSample := time.Since(began)

	before := cpuTime(b)
	for b.Loop() {
		for i, tap := range taps {
			h.send(tap, frame(h.local[i], clientMAC, ipv4))
			h.send(cable, frame(clientMAC, h.local[i], ipv4))
			must.Value(qemuproc.ReadMainThread("/proc", os.Getpid()))(b)
		}
		if nic := h.sample("vnet0"); len(nic.Traffic.ReceivedFrom) != 1 {
			b.Fatalf("the sample is %+v", nic)
		}
	}
	perSample := (cpuTime(b) - before) / time.Duration(b.N)
	b.ReportMetric(100*perSample.Seconds()/gueststatus.SampleInterval.Seconds(), "%core")
	b.ReportMetric(float64(firstSample.Milliseconds()), "ms/start")
	began = time.Now()
	h.network.close()
	b.ReportMetric(float64(time.Since(began).Milliseconds()), "ms/close")
}

// BenchmarkThroughput compares a watched tap with one that is not, on the same bridge. A frame is written to one tap
// and read from another, in both directions. No guest and no network card take any time, so this is the worst case.
// The largest frames are what a TCP stream sends with segmentation offload.
func BenchmarkThroughput(b *testing.B) {
	for _, size := range []int{64, 1500, 65000} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) { benchmarkThroughput(b, size) })
	}
}

func benchmarkThroughput(b *testing.B, size int) {
	const batch = 100
	h := newTestHost(b)
	watched, plain, uplink := h.addGuest("watched", guestMAC), h.addGuest("plain", neighbourMAC), h.addGuest("uplink", clientMAC)
	h.run("for tap in watched plain uplink; do ip link set $tap mtu 65000; done")
	delete(h.vms, "plain")
	delete(h.vms, "uplink")
	h.sample("watched")

	buffer := make([]byte, size)
	// exchange returns the time for one frame, in nanoseconds.
	exchange := func(guest port, address string) float64 {
		out := append(frame(address, clientMAC, ipv4)[:14], buffer[14:]...)
		in := append(frame(clientMAC, address, ipv4)[:14], buffer[14:]...)
		began := time.Now()
		for range batch {
			_, errOut := unix.Write(int(guest), out)
			_, errSent := unix.Read(int(uplink), buffer)
			_, errIn := unix.Write(int(uplink), in)
			_, errReceived := unix.Read(int(guest), buffer)
			if errOut != nil || errSent != nil || errIn != nil || errReceived != nil {
				b.Fatal(errOut, errSent, errIn, errReceived)
			}
		}
		return float64(time.Since(began).Nanoseconds()) / (2 * batch)
	}
	var withFilter, without []float64
	for b.Loop() {
		withFilter = append(withFilter, exchange(watched, guestMAC))
		without = append(without, exchange(plain, neighbourMAC))
	}
	if nic := h.sample("watched"); len(nic.Traffic.ReceivedFrom) != 1 {
		b.Fatalf("the sample is %+v", nic)
	}
	median := func(times []float64) float64 { return slices.Sorted(slices.Values(times))[len(times)/2] }
	added := median(withFilter) - median(without)
	b.ReportMetric(median(without), "ns/frame")
	b.ReportMetric(added, "added-ns/frame")
	b.ReportMetric(100*added/median(withFilter), "%loss")
}
