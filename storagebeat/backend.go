package storagebeat

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	haven "github.com/haven-ha/haven"
)

// Backend does the I/O of one kind of store. It runs in the child process, where a call may block for as
// long as the storage does: Child abandons the process, not the call. Calls are never concurrent.
//
// A method checks its context before each storage access, and uses it to bound the access where it can.
// Every backend must pass storetest.Run.
type Backend interface {
	// ReadAll reads the identity and every record; see Device. An unreadable record is returned with its
	// Err, and a damaged one whose host is unknown has an empty Host. Each pair of host and writer appears
	// at most once.
	ReadAll(ctx context.Context) (Contents, error)
	// Write writes one record in place; see Device. It makes sure, each time,
	// that the storage is still the store that the record is for.
	Write(ctx context.Context, heartbeat RawHeartbeat) error
	// WritePill puts a pill into a host's mailbox; see Mailer. It makes sure of the
	// store as Write does.
	WritePill(ctx context.Context, pill RawPill) error
	// Init creates a store. If the location has data that options do not name, it changes nothing and
	// returns ErrNotEmpty, with the identity of any existing store.
	Init(ctx context.Context, options InitOptions) (Identity, error)
	// Check reads everything and tries a write that no reader takes for a heartbeat.
	Check(ctx context.Context) (CheckReport, error)
	// Close releases all resources. The backend is not used again.
	Close() error
}

// OpenOptions say which store a backend serves.
type OpenOptions struct {
	// Path is the store's location, in the syntax of its type.
	Path string
	// Cluster is the cluster that the store must belong to; empty accepts any.
	Cluster string
	// Options are what else this type of store needs. An unknown one is refused.
	Options map[string]string
}

// Type is one kind of store. The programs give the kinds that they are built with
// to ChildMain; TypeDir is always among them.
type Type struct {
	Name string
	// Open returns a backend without accessing the storage, because a store that is
	// unavailable now may be back for the next operation.
	Open func(OpenOptions) (Backend, error)
}

// The names of the types.
const (
	TypeDir   = "dir"   // a directory of a mounted file system
	TypeBlock = "block" // a shared block device; see storagebeat/block
	TypeRados = "rados" // a Ceph pool, without a mount; see storagebeat/rados
)

// Dir returns the type of stores in a directory of a shared file system.
func Dir() Type {
	return Type{TypeDir, func(o OpenOptions) (Backend, error) {
		if err := o.Known(); err != nil {
			return nil, err
		}
		if !filepath.IsAbs(o.Path) {
			return nil, fmt.Errorf("open store: path %q is not absolute", o.Path)
		}
		d := newDirStore(o.Path, o.Cluster)
		d.speed = unknownSpeed()
		return d, nil
	}}
}

// Known returns an error if any option other than the named ones is set.
func (o OpenOptions) Known(names ...string) error {
	known := make(map[string]bool, len(names))
	for _, n := range names {
		known[n] = true
	}
	for name := range o.Options {
		if !known[name] {
			return fmt.Errorf("open store: unknown option %q", name)
		}
	}
	return nil
}

// InitOptions configures the creation of a store.
type InitOptions struct {
	Cluster string `json:"cluster"`
	// Replace must name exactly what may be overwritten: the cluster of the existing store or, for other
	// data, the name in the backend's error. If it is empty, nothing is.
	Replace string `json:"replace,omitempty"`
	// Erase allows overwriting foreign data if it equals the EraseName of the device and cluster. Only
	// backends for raw devices accept it.
	Erase string `json:"erase,omitempty"`
	// Slots is the number of hosts that a block store has room for. 0 selects the
	// backend's default.
	Slots int `json:"slots,omitempty"`
}

// EraseName returns the value of InitOptions.Erase that allows overwriting foreign data at path.
func EraseName(path, cluster string) string { return path + ":" + cluster }

// CheckReport is the result of a store check. The latencies are for one record.
type CheckReport struct {
	Identity     Identity      `json:"identity"`
	FileSystem   string        `json:"file_system"` // or what else holds the store, for display
	Local        bool          `json:"local"`       // the storage is of a kind that cannot be shared
	Direct       bool          `json:"direct"`      // the page cache is bypassed
	Records      int           `json:"records"`
	Valid        int           `json:"valid"`
	Slots        int           `json:"slots,omitempty"` // number of host slots, for a block store
	ReadLatency  time.Duration `json:"read_latency_ns"`
	WriteLatency time.Duration `json:"write_latency_ns"`
}

// The exported methods of dirStore make it a Backend.

// ReadAll implements Backend.
func (d *dirStore) ReadAll(ctx context.Context) (Contents, error) {
	if err := ctx.Err(); err != nil {
		return Contents{}, err
	}
	return d.readAll()
}

// ReadHosts implements HostReader.
func (d *dirStore) ReadHosts(ctx context.Context, hosts []haven.HostID) (Contents, error) {
	if err := ctx.Err(); err != nil {
		return Contents{}, err
	}
	return d.readHosts(hosts)
}

// Write implements Backend.
func (d *dirStore) Write(ctx context.Context, heartbeat RawHeartbeat) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.write(heartbeat)
}

// WritePill implements Backend.
func (d *dirStore) WritePill(ctx context.Context, pill RawPill) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.writePill(pill)
}

// Init implements Backend.
func (d *dirStore) Init(ctx context.Context, options InitOptions) (Identity, error) {
	if err := ctx.Err(); err != nil {
		return Identity{}, err
	}
	if options.Erase != "" || options.Slots != 0 {
		return Identity{}, fmt.Errorf("create store: a directory takes neither a device to erase nor a number of slots")
	}
	return initStore(d.path, options)
}

// Check implements Backend.
func (d *dirStore) Check(ctx context.Context) (CheckReport, error) {
	if err := ctx.Err(); err != nil {
		return CheckReport{}, err
	}
	return d.check()
}

// Close implements Backend.
func (d *dirStore) Close() error {
	d.closeFiles()
	return nil
}
