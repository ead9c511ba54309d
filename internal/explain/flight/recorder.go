package flight

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// The recording window, and the limits of the buffers.
const (
	// RecordingMargin is how much is recorded before and after each change, and after the incident's end: a replay
	// with other settings may reach its verdict later.
	RecordingMargin = time.Minute
	// ringBytes limits the recent blocks kept in memory. One minute of 50 hosts, at the faster pace during
	// a suspicion, takes about half of it.
	ringBytes = 4 << 20
	// maxOpen limits the concurrent recordings. Each covers all hosts, so more would add little.
	maxOpen       = 8
	blockQueueLen = 16  // blocks queued by the detector
	jobQueueLen   = 256 // jobs queued for the writer
	// diskBytes limits the total size of the queued jobs.
	diskBytes = 8 << 20
	// endWait is how long Run waits for the writer at shutdown.
	endWait = 3 * time.Second
)

// Config says what a Recorder writes, and where.
type Config struct {
	Disk Disk
	// Keep and MaxBytes bound all recordings together. One recording may take a
	// quarter of MaxBytes.
	Keep     int
	MaxBytes int64

	Cluster string
	Host    haven.HostID
	Version string
	Judge   detector.Config
	Log     *slog.Logger
}

// Recorder keeps the last minute of a Tape and writes recordings. Run must be
// called once.
type Recorder struct {
	cfg    Config
	tape   *Tape
	sealed chan *block
	jobs   chan job
	queued atomic.Int64 // bytes in jobs
	lost   atomic.Uint64

	reading chan struct{} // holds one token while a piece is read

	// Owned by the goroutine in keep.
	zip        *gzip.Writer
	ring       []packed
	size       int
	recordings map[haven.IncidentID]*recording

	mu    sync.Mutex
	files map[haven.IncidentID]string // the latest recording of each
}

// packed is a compressed block.
type packed struct {
	first      uint64
	steps      int
	begin, end time.Duration
	data       []byte
}

// recording is a recording in progress.
type recording struct {
	Subject
	name             string
	next             uint64        // first step that is not written yet
	until            time.Duration // record at least until this time
	started          bool          // any block was written
	skippedIdleBlock bool          // a block was left out because nothing happened in it
	closed           bool          // the incident is closed, or this agent is no longer the master
	bytes            int64
	endReason        string // why it ends; nothing more is written
}

// NewRecorder returns a Recorder. It fails if the detector's input has a type that cannot be recorded.
func NewRecorder(cfg Config) (*Recorder, error) {
	r := &Recorder{
		cfg: cfg, sealed: make(chan *block, blockQueueLen), jobs: make(chan job, jobQueueLen), reading: make(chan struct{}, 1),
		recordings: map[haven.IncidentID]*recording{}, files: map[haven.IncidentID]string{},
	}
	zip, err := gzip.NewWriterLevel(nil, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	r.zip = zip
	r.tape, err = newTape(r.enqueueBlock)
	return r, err
}

// Tape returns the tape to which the detector writes.
func (r *Recorder) Tape() *Tape { return r.tape }

// enqueueBlock queues a block from the detector, or drops it if the queue is full. The step numbers then show the gap.
func (r *Recorder) enqueueBlock(b *block) {
	select {
	case r.sealed <- b:
	default:
		r.lost.Add(uint64(b.steps))
	}
}

// File returns the path of this host's newest recording of an incident, which may be from an earlier
// run of the agent. While it is being written, the file has the additional suffix .part.
func (r *Recorder) File(id haven.IncidentID) (string, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name, ok := r.files[id]
	return r.cfg.Disk.Path(name), ok
}

// PieceBytes is how much of a recording Read returns at most.
const PieceBytes = 512 << 10

// Read returns up to PieceBytes of the recording that File names, and its current size. The error
// wraps fs.ErrNotExist if there is no recording, and is ErrBusy during another read. A hung disk thus
// blocks only one read.
func (r *Recorder) Read(ctx context.Context, id haven.IncidentID, off int64) (data []byte, size int64, err error) {
	r.mu.Lock()
	name, ok := r.files[id]
	r.mu.Unlock()
	if !ok || off < 0 {
		return nil, 0, fmt.Errorf("read recording of %q: %w", id, fs.ErrNotExist)
	}
	select {
	case r.reading <- struct{}{}:
	default:
		return nil, 0, fmt.Errorf("read recording of %q: %w", id, ErrBusy)
	}
	type piece struct {
		data []byte
		size int64
		err  error
	}
	done := make(chan piece, 1)
	go func() {
		data, size, err := readPiece(r.cfg.Disk, name, off)
		<-r.reading
		done <- piece{data, size, err}
	}()
	select {
	case p := <-done:
		return p.data, p.size, p.err
	case <-ctx.Done():
		return nil, 0, fmt.Errorf("read recording of %q: %w", id, ctx.Err())
	}
}

// ErrBusy is returned when another piece of a recording is being read.
var ErrBusy = errors.New("another recording is being read")

// readPiece reads a recording, whether it is still being written or not.
func readPiece(d Disk, name string, off int64) ([]byte, int64, error) {
	p := make([]byte, PieceBytes)
	n, size, err := d.ReadAt(name+partialSuffix, p, off)
	if errors.Is(err, fs.ErrNotExist) {
		n, size, err = d.ReadAt(name, p, off)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read recording: %w", err)
	}
	return p[:n], size, nil
}

// Run records until the context ends. It then waits up to endWait for pending writes.
func (r *Recorder) Run(ctx context.Context) {
	written := make(chan struct{})
	w := &writer{r: r, disk: r.cfg.Disk, log: r.cfg.Log, files: map[string]*openFile{}}
	go func() { defer close(written); w.run() }()
	r.recordBlocks(ctx)
	r.finishAll()
	close(r.jobs)
	t := time.NewTimer(endWait)
	defer t.Stop()
	select {
	case <-written:
	case <-t.C:
		r.cfg.Log.Warn("the disk that holds the recordings hangs; not waiting for the last write")
	}
}

func (r *Recorder) recordBlocks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			for len(r.sealed) > 0 {
				r.record(<-r.sealed)
			}
			return
		case b := <-r.sealed:
			if n := r.lost.Swap(0); n > 0 {
				r.cfg.Log.Warn("detector steps were not recorded: the recorder was too slow", "steps", n)
			}
			r.record(b)
		}
	}
}

// record puts a block into the ring and, if an incident is open, in a file.
func (r *Recorder) record(b *block) {
	r.addToRing(packed{b.first, b.steps, b.begin, b.end, r.pack(b)})
	for _, s := range b.open {
		r.recordIncident(s, b)
	}
	for id, run := range r.recordings {
		_, taken := b.open[id]
		switch open := slices.Contains(b.openAtEnd, run.Subject); {
		case open:
		case !run.closed:
			run.closed, run.until = true, b.end+RecordingMargin
		case !taken:
			r.advance(run, b)
		}
		if run.closed && b.end >= run.until && r.finish(run, "a minute after the incident closed, or another became the master") {
			delete(r.recordings, id)
		}
	}
}

// finishAll ends all recordings.
func (r *Recorder) finishAll() {
	for _, run := range r.recordings {
		r.finish(run, "the agent ended")
	}
}

// pack encodes a block as one gzip member.
func (r *Recorder) pack(b *block) []byte {
	head := line{Block: &blockLine{First: b.first, Wall: b.wall, State: b.state}}
	if b.config != r.cfg.Judge {
		head.Block.Judge = &b.config
	}
	return r.compress(append(append(mustJSON(head), '\n'), b.body...))
}

func (r *Recorder) compress(text []byte) []byte {
	var buf bytes.Buffer
	r.zip.Reset(&buf)
	_, _ = r.zip.Write(text) // writing to a Buffer cannot fail
	_ = r.zip.Close()
	return buf.Bytes()
}

func (r *Recorder) addToRing(p packed) {
	r.ring = append(r.ring, p)
	r.size += len(p.data)
	for len(r.ring) > 1 && (r.size > ringBytes || r.ring[0].end < p.end-RecordingMargin-blockTime) {
		r.size -= len(r.ring[0].data)
		r.ring[0].data = nil
		r.ring = r.ring[1:]
	}
}

// recordIncident records the relevant parts of an incident: the minute before it, and the minute after each
// change. The rest is marked as a gap.
func (r *Recorder) recordIncident(s Subject, b *block) {
	run := r.recordings[s.Incident]
	if run != nil && run.Term != s.Term {
		if !r.finish(run, "the term ended") {
			return
		}
		run = nil
	}
	if run == nil {
		run = r.begin(s, b)
		if run == nil {
			return
		}
	}
	if b.changed && !run.closed {
		run.until = b.end + RecordingMargin
	}
	r.advance(run, b)
}

// advance writes the blocks of the ring that are not in the file yet.
func (r *Recorder) advance(run *recording, b *block) {
	if run.endReason != "" {
		return
	}
	if b.begin > run.until {
		run.skippedIdleBlock = true
		return
	}
	for _, p := range r.ring {
		if p.first >= run.next && p.end >= run.until-2*RecordingMargin-blockTime && !r.write(run, p) {
			return // It stays in the ring; the next block tries again.
		}
	}
}

// makeRoom reports whether another recording may begin. If necessary, it ends those of closed incidents.
func (r *Recorder) makeRoom() bool {
	for id, run := range r.recordings {
		if len(r.recordings) < maxOpen {
			break
		}
		if run.closed && r.finish(run, "the incident closed, and another one opened") {
			delete(r.recordings, id)
		}
	}
	return len(r.recordings) < maxOpen
}

// begin opens the recording of an incident.
func (r *Recorder) begin(s Subject, b *block) *recording {
	name, err := fileName(s)
	if err == nil && !r.makeRoom() {
		return nil
	}
	if err != nil {
		r.cfg.Log.Warn("an incident is not recorded", "incident", s.Incident, "error", err)
		return nil
	}
	head := Header{
		Format: Format, Version: r.cfg.Version, Cluster: r.cfg.Cluster, Host: r.cfg.Host, Subject: s, Begun: b.wall.Add(b.end - b.begin),
		Judge: r.cfg.Judge, Output: outputTypeChecksum(), Input: r.tape.layout,
	}
	data := r.compress(append(mustJSON(line{Header: &head}), '\n'))
	if !r.send(job{kind: doOpen, name: name, data: data}) {
		return nil
	}
	run := &recording{Subject: s, name: name, until: b.end + RecordingMargin}
	r.recordings[s.Incident] = run
	return run
}

// write queues one block of the ring for the disk, after a marker for any gap before it. It reports
// whether the recording continues.
func (r *Recorder) write(run *recording, p packed) bool {
	data := p.data
	if run.started && p.first > run.next {
		why := "the recorder or its disk was too slow"
		if run.skippedIdleBlock {
			why = "nothing changed for " + RecordingMargin.String()
		}
		gap := mustJSON(line{Gap: &Gap{Steps: p.first - run.next, Why: why}})
		data = append(r.compress(append(gap, '\n')), data...)
	}
	if run.bytes+int64(len(data)) > r.cfg.MaxBytes/4 {
		r.finish(run, "truncated: the recording is as large as it may be")
		return false
	}
	if !r.send(job{kind: doWrite, name: run.name, data: data, steps: p.steps}) {
		return false
	}
	run.bytes += int64(len(data))
	run.started = true
	run.skippedIdleBlock = false
	run.next = p.first + uint64(p.steps)
	return true
}

// finish ends a recording, and reports whether its end marker is queued.
func (r *Recorder) finish(run *recording, why string) bool {
	if run.endReason == "" {
		run.endReason = why
	}
	if run.name == "" {
		return true
	}
	if !r.send(job{kind: doEnd, name: run.name, data: r.compress(append(mustJSON(line{End: &End{Why: run.endReason}}), '\n'))}) {
		return false
	}
	run.name = "" // queue the end marker only once
	return true
}

// send queues a job for the writer. It returns false if the queue is full.
func (r *Recorder) send(j job) bool {
	if r.queued.Load()+int64(len(j.data)) > diskBytes {
		return false
	}
	r.queued.Add(int64(len(j.data)))
	select {
	case r.jobs <- j:
		return true
	default:
		r.queued.Add(-int64(len(j.data)))
		return false
	}
}

// addToIndex adds a recording on the disk to the index that File uses.
func (r *Recorder) addToIndex(name string) {
	if id, ok := incidentOf(name); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.files[id] = name
	}
}

// pruneIndex removes deleted recordings from that index.
func (r *Recorder) pruneIndex(exists func(name string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, name := range r.files {
		if !exists(name) {
			delete(r.files, id)
		}
	}
}

// line is any line of a recording other than a step. Exactly one field is set.
type line struct {
	Header *Header    `json:"haven_flight,omitempty"`
	Block  *blockLine `json:"block,omitempty"`
	Gap    *Gap       `json:"gap,omitempty"`
	Lost   *Lost      `json:"lost,omitempty"`
	End    *End       `json:"end,omitempty"`
}

// Format is the version of the file format that this package writes and reads.
const Format = 1

// Header is the first line of a recording.
type Header struct {
	Format  int             `json:"format"`
	Version string          `json:"version"` // of the agent
	Cluster string          `json:"cluster"`
	Host    haven.HostID    `json:"recorded_by"`
	Subject Subject         `json:"subject"`
	Begun   time.Time       `json:"begun"` // when the incident was seen to be open
	Judge   detector.Config `json:"judge"`
	Output  string          `json:"output"` // checksum of the output's type; see outputTypeChecksum
	Input   *plan           `json:"input"`
}

type blockLine struct {
	First uint64            `json:"first"`
	Wall  time.Time         `json:"wall"`
	State detector.Snapshot `json:"state"`
	// Judge replaces the header's for this block, after a change of settings.
	Judge *detector.Config `json:"judge,omitempty"`
}

// Gap marks steps that were not recorded.
type Gap struct {
	Steps uint64 `json:"steps"`
	Why   string `json:"why"`
}

// Lost marks steps that could not be written.
type Lost struct {
	Blocks int    `json:"blocks"`
	Steps  int    `json:"steps"`
	Why    string `json:"why"`
}

// End is the last line of a recording that ended cleanly.
type End struct {
	Why string `json:"why"`
}
