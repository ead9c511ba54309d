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
	MaxBackup     = 128 << 20              // size limit of a backup, in bytes
	MaxRestore    = MaxBackup*4/3 + 64<<10 // the same, base64-encoded inside an Act
	KeyStepAdd    = "install"
	KeyStepUse    = "use"
	KeyStepRemove = "remove"
)

// SecretKey is a gossip key in a request. It is redacted when printed or logged.
type SecretKey []byte

// String returns a placeholder instead of the key.
func (SecretKey) String() string { return "a key" }

// GoString keeps the key out of %#v.
func (k SecretKey) GoString() string { return k.String() }

// LogValue keeps the key out of logs.
func (k SecretKey) LogValue() slog.Value { return slog.StringValue(k.String()) }

// KeyMark is the stage of a gossip key in a rotation.
type KeyMark string

// The stages. A key that an operator put into the file has no mark.
const (
	KeyNew      KeyMark = "new"      // installed, to be used next
	KeyReplaced KeyMark = "replaced" // superseded, to be removed
)

// GossipKey describes a gossip key without revealing it.
type GossipKey struct {
	Fingerprint string  `json:"fingerprint"`
	Encrypts    bool    `json:"encrypts,omitempty"` // the others only decrypt
	Mark        KeyMark `json:"mark,omitempty"`
}

// HostKeys are the gossip keys of one host.
type HostKeys struct {
	Host haven.HostID `json:"host"`
	Keys []GossipKey  `json:"keys,omitempty"`
	// File is the host's key file. Begins identifies its first key, with which the host would encrypt
	// after a restart.
	File   string `json:"file,omitempty"`
	Begins string `json:"begins,omitempty"`
	// Fixed is set if the file is a systemd credential, which the agent cannot change.
	Fixed bool `json:"fixed,omitempty"`
	// Trouble is the reason why the host's keys cannot be changed now: it does not answer, or its file
	// differs from the keys in use.
	Trouble string `json:"trouble,omitempty"`
	// Out is the reason why a rotation does not wait for this host.
	Out string `json:"out,omitempty"`
}

// KeyStep is one step of a rotation.
type KeyStep struct {
	// Do is install, use or remove. It is install if no rotation is in progress, and empty if a problem
	// must be fixed first.
	Do          string `json:"do,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Why         string `json:"why,omitempty"`
	// Ends is set if this step completes the rotation.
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
