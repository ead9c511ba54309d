package client

import (
	"log/slog"

	"github.com/haven-ha/haven"
)

// Paths of the gossip keys, and of the ledger's backups.
const (
	PathKeys      = "/v1/keys"
	PathRaft      = "/v1/raft"
	PathTransfer  = "/v1/raft/transfer"
	PathBackup    = "/v1/raft/snapshot"
	PathRestore   = "/v1/raft/restore"
	MaxBackup     = 128 << 20              // bytes of a backup that is sent
	MaxRestore    = MaxBackup*4/3 + 64<<10 // with its base64 and an act around it
	KeyStepAdd    = "install"
	KeyStepUse    = "use"
	KeyStepRemove = "remove"
)

// SecretKey is a gossip key on its way. It is told to nobody who prints it.
type SecretKey []byte

// String keeps the key out of whatever prints it.
func (SecretKey) String() string { return "a key" }

// GoString keeps the key out of %#v.
func (k SecretKey) GoString() string { return k.String() }

// LogValue keeps the key out of logs.
func (k SecretKey) LogValue() slog.Value { return slog.StringValue(k.String()) }

// KeyMark says how a gossip key stands in a rotation.
type KeyMark string

// The marks. A key without one is as its operator put it into the file.
const (
	KeyNew      KeyMark = "new"      // installed, to be used next
	KeyReplaced KeyMark = "replaced" // another one took its place; to be removed
)

// GossipKey is what may be seen of a gossip key.
type GossipKey struct {
	Fingerprint string  `json:"fingerprint"`
	Encrypts    bool    `json:"encrypts,omitempty"` // the others only decrypt
	Mark        KeyMark `json:"mark,omitempty"`
}

// HostKeys are the gossip keys of one host.
type HostKeys struct {
	Host haven.HostID `json:"host"`
	Keys []GossipKey  `json:"keys,omitempty"`
	// File is where the host keeps them, Begins the first one in it: with that the host
	// would encrypt after a restart.
	File   string `json:"file,omitempty"`
	Begins string `json:"begins,omitempty"`
	// Fixed says that only a person can change the file: it is a credential of systemd.
	Fixed bool `json:"fixed,omitempty"`
	// Trouble says why the host's keys cannot be changed now: it does not answer, or its
	// file holds other keys than it uses.
	Trouble string `json:"trouble,omitempty"`
	// Out says why the host is not waited for.
	Out string `json:"out,omitempty"`
}

// KeyStep is one step of a rotation.
type KeyStep struct {
	// Do is install, use or remove; empty when the keys must be seen to first. Install
	// means that no rotation is under way.
	Do          string `json:"do,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Why         string `json:"why,omitempty"`
	// Ends says that the rotation is over with it.
	Ends bool `json:"ends,omitempty"`
}

// Keys are the gossip keys of all hosts, and what comes next in a rotation.
type Keys struct {
	Hosts []HostKeys `json:"hosts"`
	Next  KeyStep    `json:"next"`
}

// Backup is a saved ledger; see package backup.
type Backup struct {
	File []byte `json:"file"`
}
