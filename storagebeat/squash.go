package storagebeat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// permissionAdvice says what to do when making a store at path was refused.
func permissionAdvice(path string) string {
	if os.Geteuid() != 0 {
		return "Run this as root, as the agent does"
	}
	place := path
	if parent, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		place = filepath.Join(parent, filepath.Base(path))
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		place = target
	} else if _, local, err := blockio.FileSystem(filepath.Dir(place)); err == nil && local {
		return "Check the permissions and attributes of its parent directory"
	}
	table, _ := os.ReadFile("/proc/self/mountinfo") // Without it the advice is less exact.
	server, exported := serverPath(string(table), place)
	// Never change the mode of a directory that exists, nor the owner of what is not a store.
	command := "install -d -o 65534 -g 65534 -m 700 "
	if _, err := os.Lstat(filepath.Join(path, identityName)); err == nil {
		command = "chown -R 65534:65534 "
	} else if _, err := os.Lstat(path); err == nil {
		command = "chown 65534:65534 "
	}
	where := "the storage server"
	if server != "" {
		where += " " + server
	}
	if exported == "" {
		where, exported = where+", with the server's path of this directory for DIRECTORY", "DIRECTORY"
	}
	return fmt.Sprintf("The export probably has root_squash, which maps root to user 65534 (or to its anonuid and anongid). "+
		"Run this on %s, then try again: %s%s", where, command, plain.ShellQuote(exported))
}

// serverPath returns the server of the mount that holds path, and the path's name there.
// Either is empty if the mount table does not show it.
func serverPath(table, path string) (server, exported string) {
	longest := 0
	for _, m := range mountinfo.Parse(table) {
		point, source := m.Point, m.Source
		rest, err := filepath.Rel(point, path)
		if err != nil || !filepath.IsLocal(rest) || len(point) < longest {
			continue
		}
		longest, server, exported = len(point), "", ""
		if host, dir, ok := strings.Cut(source, ":/"); ok {
			server, source = host, "/"+dir
		}
		if filepath.IsAbs(source) && !strings.HasPrefix(source, "/dev/") {
			exported = filepath.Join(source, m.Root, rest)
		}
	}
	return server, exported
}
