package storagebeat

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// Probe is the result of reading the first block of a file or device.
type Probe struct {
	Octets  int           `json:"octets"` // bytes read, at most one block
	Direct  bool          `json:"direct"` // read past the page cache
	Latency time.Duration `json:"latency_ns"`
}

// ChildMain is the main function of a store's child process. A program calls it when started with its
// hidden store-child argument. args are the store's type, path and cluster name, all empty for a child
// that only probes files, and then the options as JSON. types are the supported kinds of store besides
// directories. It returns the exit code when stdin closes, which is how the child notices that its parent
// is gone, even during a stuck operation.
//
// It ignores the signals that stop the agent, which still has its final heartbeat to write.
func ChildMain(args []string, stdin io.Reader, stdout io.Writer, types ...Type) int {
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	return childMain(args, stdin, stdout, func(op) {}, types...)
}

// childMain calls before ahead of each operation; tests hang there.
func childMain(args []string, stdin io.Reader, stdout io.Writer, before func(op), types ...Type) int {
	if len(args) != 4 {
		return 2
	}
	c := &childServer{before: before}
	c.store, c.openErr = openBackend(args, append([]Type{Dir()}, types...))
	if kind := cmp.Or(args[0], TypeDir); kind == TypeDir || kind == TypeBlock {
		c.mirror = mirrorLookup{path: args[1], find: fileid.Mirror}
	}
	requests := make(chan request)
	go func() {
		defer close(requests)
		for {
			var req request
			var err error
			if req.record, err = receiveMessage(stdin, &req); err != nil {
				return
			}
			requests <- req
		}
	}()
	for req := range requests {
		done := make(chan response, 1)
		go func() { done <- c.serve(req) }()
		select {
		case resp := <-done:
			if err := sendMessage(stdout, resp, resp.records); err != nil {
				return 1
			}
		case <-requests:
			// The parent is gone, or broke the rule of one operation at a
			// time. The operation may hang; the process ends with it.
			return 0
		}
	}
	return 0
}

// openBackend opens the backend that the arguments name. A child that only probes
// has none.
func openBackend(args []string, types []Type) (Backend, error) {
	kind, o := args[0], OpenOptions{Path: args[1], Cluster: args[2]}
	if o.Path == "" {
		return nil, errors.New("this child has no store")
	}
	if args[3] != "" {
		if err := json.Unmarshal([]byte(args[3]), &o.Options); err != nil {
			return nil, fmt.Errorf("options of the store: %w", err)
		}
	}
	for _, t := range types {
		if t.Name == cmp.Or(kind, TypeDir) {
			return t.Open(o)
		}
	}
	return nil, fmt.Errorf("this build does not support stores of type %q", kind)
}

type childServer struct {
	store   Backend
	openErr error // why there is no store
	before  func(op)
	mirror  mirrorLookup
}

func (c *childServer) serve(req request) response {
	c.before(req.Op)
	resp := response{ID: req.ID}
	err := c.openErr
	switch {
	case req.Op == opProbe:
		resp.Probe, err = probe(req.Path)
	case req.Op == opStat:
		resp.Attr, err = statFile(req.Path)
	case req.Op == opFiles:
		resp.records, err = serveFiles(req)
	case req.Op == opReach:
		resp.Space, err = blockio.ProbeStorage(req.Path, req.Write)
	case req.Op == opList:
		resp.records, err = listImages(req.Path)
	case req.Op == opExamine:
		resp.records, err = examineImages(req.record)
	case err == nil:
		ctx, cancel := context.WithTimeout(context.Background(), req.Within)
		defer cancel()
		if err = c.operate(ctx, req, &resp); err != nil {
			c.mirror.known = false
		}
	}
	resp.Error = toWire(err)
	return resp
}

// operate does one operation of the store.
func (c *childServer) operate(ctx context.Context, req request, resp *response) (err error) {
	switch req.Op {
	case opRead:
		var contents Contents
		if contents, err = readHosts(ctx, c.store, req.Hosts); err == nil {
			contents.Mirror, err = c.mirror.get()
		}
		if err == nil {
			resp.setContents(contents)
		}
	case opWrite:
		err = c.store.Write(ctx, RawHeartbeat{Host: req.Host, Writer: req.Writer, Slot: req.Slot, Data: req.record})
	case opPill:
		err = c.store.WritePill(ctx, RawPill{Host: req.Host, Data: req.record})
	case opReadVote, opWriteVote:
		if err = c.mirror.refuseVote(); err == nil {
			resp.records, err = serveVote(ctx, c.store, req)
		}
	case opInit:
		if req.Init == nil {
			err = errors.New("init without options")
			break
		}
		var id Identity
		id, err = c.store.Init(ctx, *req.Init)
		resp.Identity = &id
	case opDelete:
		err = deleteStore(ctx, c.store, req.Store)
	case opCheck:
		var r CheckReport
		r, err = c.store.Check(ctx)
		resp.Check = &r
	default:
		err = fmt.Errorf("unknown operation %q", req.Op)
	}
	return err
}

// readHosts reads the records of some hosts, or of all when none is named.
func readHosts(ctx context.Context, store Backend, hosts []haven.HostID) (Contents, error) {
	if some, ok := store.(HostReader); ok && len(hosts) > 0 {
		return some.ReadHosts(ctx, hosts)
	}
	c, err := store.ReadAll(ctx)
	if err == nil && len(hosts) > 0 {
		c = c.Of(hosts)
	}
	return c, err
}

// probe reads the first block of a file or block device.
func probe(path string) (*Probe, error) {
	if !filepath.IsAbs(path) {
		return nil, fmt.Errorf("probe %q: path is not absolute", path)
	}
	started := time.Now()
	f, err := blockio.Open(path, blockio.Read)
	if err != nil {
		return nil, fmt.Errorf("probe: %w", err)
	}
	n, err := f.ReadAt(blockio.Buffer(blockio.Align), 0)
	direct := f.Direct()
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return nil, fmt.Errorf("probe %s: %w", path, err)
	}
	return &Probe{Octets: n, Direct: direct, Latency: time.Since(started)}, nil
}
