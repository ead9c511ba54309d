package storagebeat

import (
	"fmt"
	"testing"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// BenchmarkInterval is what a store costs an agent each interval: one write and
// one read of everybody's two heartbeats, through a real child, and judging them.
func BenchmarkInterval(b *testing.B) {
	for _, n := range []int{3, 16, 50, 200} {
		b.Run(fmt.Sprintf("hosts=%d", n), func(b *testing.B) {
			path, id := makeStore(b, "prod")
			c, _ := startChild(b, path, longTimeout)
			d := newDirStore(path, "prod")
			var hosts []haven.HostID
			for i := range n {
				h := haven.HostID(fmt.Sprintf("kvm-%02d", i))
				hosts = append(hosts, h)
				for _, w := range []Writer{WriterAgent, WriterHelper} {
					put(b, d, heartbeatOf(id.ID, h, w, 1))
				}
			}
			tr := NewTracker(TrackerConfig{
				Self: "kvm-00", Writer: WriterAgent, Hosts: hosts, Interval: time.Second, StaleAfter: 4 * time.Second,
			})
			seq := uint64(1)
			b.ReportAllocs()
			for b.Loop() {
				seq++
				if err := c.Write(b.Context(), rawOf(b, heartbeatOf(id.ID, "kvm-00", WriterAgent, seq))); err != nil {
					b.Fatal(err)
				}
				start := time.Now()
				got, err := c.ReadAll(b.Context())
				if err != nil || len(got.Heartbeats) != 2*n {
					b.Fatalf("%d beats, %v", len(got.Heartbeats), err)
				}
				tr.Step(Reading{Start: start, End: time.Now(), Store: id.ID, Heartbeats: got.Heartbeats})
				if s := tr.Snapshot(time.Now()); len(s.Hosts) != n {
					b.Fatalf("%d hosts", len(s.Hosts))
				}
			}
		})
	}
}

// BenchmarkJudge is the pure part of it.
func BenchmarkJudge(b *testing.B) {
	for _, n := range []int{3, 16, 50, 1000} {
		b.Run(fmt.Sprintf("hosts=%d", n), func(b *testing.B) {
			s := newShelf(b)
			var hosts []haven.HostID
			for i := range n {
				h := haven.HostID(fmt.Sprintf("kvm-%02d", i))
				hosts = append(hosts, h)
				s.heartbeats[key{h, WriterAgent}] = Heartbeat{Host: h, Writer: WriterAgent, Sequence: 1}
			}
			s.tr.SetHosts(hosts)
			r := s.reading()
			b.ReportAllocs()
			for b.Loop() {
				r.Start, r.End = r.Start.Add(time.Second), r.End.Add(time.Second)
				s.tr.Step(r)
				_ = s.tr.Snapshot(r.End)
			}
		})
	}
}

// BenchmarkSnapshot is what an agent asks for ten times a second, or more often.
func BenchmarkSnapshot(b *testing.B) {
	for _, n := range []int{3, 50, 1000} {
		b.Run(fmt.Sprintf("hosts=%d", n), func(b *testing.B) {
			s := newShelf(b)
			var hosts []haven.HostID
			for i := range n {
				h := haven.HostID(fmt.Sprintf("kvm-%04d", i))
				hosts = append(hosts, h)
				for _, w := range []Writer{WriterAgent, WriterHelper} {
					s.heartbeats[key{h, w}] = Heartbeat{Host: h, Writer: w, Sequence: 1}
				}
			}
			s.tr.SetHosts(hosts)
			r := s.reading()
			s.tr.Step(r)
			b.ReportAllocs()
			for b.Loop() {
				_ = s.tr.Snapshot(r.End)
			}
		})
	}
}

func BenchmarkDecode(b *testing.B) {
	r := mustEncode(b, fullHeartbeat())
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Decode(r); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkFarStore reads the records of a large cluster behind a network, where each
// look takes a millisecond.
func BenchmarkFarStore(b *testing.B) {
	for _, n := range []int{10, 200} {
		b.Run(fmt.Sprintf("hosts=%d", n), func(b *testing.B) {
			path, id := makeStore(b, "prod")
			d := newDirStore(path, "prod")
			for i := range n {
				for _, w := range []Writer{WriterAgent, WriterHelper} {
					put(b, d, heartbeatOf(id.ID, haven.HostID(fmt.Sprintf("kvm-%02d", i)), w, 1))
				}
			}
			d.fs = farFiles{osFiles{}}
			for b.Loop() {
				if c, err := d.readAll(); err != nil || len(c.Heartbeats) != 2*n {
					b.Fatalf("%d beats, %v", len(c.Heartbeats), err)
				}
			}
		})
	}
}

type farFiles struct{ osFiles }

func (f farFiles) open(path string, mode blockio.Mode) (file, error) {
	opened, err := f.osFiles.open(path, mode)
	if err != nil {
		return nil, err
	}
	return farFile{opened}, nil
}

type farFile struct{ file }

func (f farFile) ReadAt(p []byte, off int64) (int, error) {
	time.Sleep(time.Millisecond)
	return f.file.ReadAt(p, off)
}
