package nfsd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// checkExportsDir fails if the server cannot keep a denial file. Before TrueNAS starts or
// reloads NFS it deletes every file there, which would lift a denial, and it does not
// start NFS while one remains.
func (s Server) checkExportsDir() error {
	if _, err := os.Stat(s.TrueNASMarker); err == nil {
		return fmt.Errorf("TrueNAS deletes a denial in %s or stops serving NFS; use another fence device or a watchdog", s.ExportsDir)
	}
	const writable = 2 // W_OK
	// A missing directory is created with the first denial.
	if err := syscall.Access(s.ExportsDir+"/", writable); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot save a denial in %s: %w; make it a writable directory", s.ExportsDir, err)
	}
	return nil
}
