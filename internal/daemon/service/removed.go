package service

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// ExitRemoved is the exit status of a service on a host that was removed from its cluster. The
// units count it as a success, and do not restart the service.
const ExitRemoved = 3

// RemovedPath returns the file whose existence says that this host was removed.
func RemovedPath(dataDir string) string { return filepath.Join(dataDir, "removed") }

// MarkRemoved records that this host was removed. If the record is lost, the agent finds out again.
func MarkRemoved(dataDir, cluster string) error {
	text := fmt.Sprintf("This host was removed from cluster %s on %s.\n", cluster, time.Now().UTC().Format(time.RFC3339))
	return os.WriteFile(RemovedPath(dataDir), []byte(text), 0o600)
}

// CheckMember returns an error for the operator if this host was removed.
func CheckMember(dataDir string) error {
	if _, err := os.Stat(RemovedPath(dataDir)); err == nil {
		return fmt.Errorf("this host was removed from its cluster (%s): uninstall Haven, or bring it back with 'haven host add' and 'haven join'", RemovedPath(dataDir))
	}
	return nil
}

// UntilRemoved returns a context that ends with ctx, or soon after this host was removed.
func UntilRemoved(ctx context.Context, dataDir string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() { // It is not waited for: the file system may hang.
		defer cancel()
		tick := time.NewTicker(5 * time.Second)
		defer tick.Stop()
		for CheckMember(dataDir) == nil {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}()
	return ctx, cancel
}
