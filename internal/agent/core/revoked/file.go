package revoked

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

const fileVersion = 1

type file struct {
	Version     int             `json:"version"`
	Revocations pki.Revocations `json:"revocations"`
}

// Load reads the file. It must be called before the agent accepts connections. A damaged file does
// not stop the agent, because its VMs would then lose their protection.
func (l *List) Load() {
	if l.d.File == "" {
		return
	}
	saved, err := atomicfile.ReadVersioned[file](l.d.File, fileVersion)
	if err != nil {
		l.d.Log.Error("cannot read the revoked certificates; this host may accept them until it reaches a master", "error", err)
	}
	l.merge(saved.Revocations)
}

// RunSave writes the file after each change until ctx ends. It has its own loop, so that a hung disk
// delays no revocation.
func (l *List) RunSave(ctx context.Context) {
	var retry <-chan time.Time
	for l.d.File != "" {
		select {
		case <-ctx.Done():
			return
		case <-l.unsaved:
		case <-retry:
		}
		if err := atomicfile.WriteJSON(l.d.File, file{Version: fileVersion, Revocations: l.All()}); err != nil {
			l.d.Throttle.Warn(ctx, l.d.Log, "revoked/save", "cannot save the revoked certificates", "error", err)
			retry = time.After(retryEvery)
		}
	}
}
