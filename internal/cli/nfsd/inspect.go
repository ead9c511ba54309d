package nfsd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// Check fails if this server could not deny the hosts at these addresses, now or after a reboot.
// It changes nothing.
func (s Server) Check(addrs []netip.Addr) error {
	if _, err := s.FindClients(addrs); err != nil {
		return err
	}
	if _, err := s.findWorkers(); err != nil {
		return err
	}
	if err := errors.Join(s.checkExportsDir(), s.checkNoFailoverPair()); err != nil {
		return err
	}
	for _, addr := range addrs {
		if err := s.checkExportFiles(addr); err != nil {
			return err
		}
	}
	_, err := s.planDenials(addrs)
	return err
}

// Inspect is Check for one host, and returns what the server knows about it.
func (s Server) Inspect(ctx context.Context, addrs []netip.Addr) (view client.NFSServerView, _ error) {
	if err := s.Check(addrs); err != nil {
		return view, err
	}
	status, err := s.Status(ctx, addrs)
	if err != nil {
		return view, err
	}
	view.Denied = status.Denial != ""
	clients, err := s.FindClients(addrs)
	if err != nil {
		return view, err
	}
	for _, addr := range addrs {
		if slices.ContainsFunc(clients, func(c Client) bool { return c.Address == addr }) || s.connected([]netip.Addr{addr}) {
			view.Seen = append(view.Seen, addr.String())
		}
	}
	view.Exports, err = s.exportsFor(addrs)
	return view, err
}

// exportsFor returns the active exports that a host may use, including those that CoveredExports leaves out.
func (s Server) exportsFor(addrs []netip.Addr) (exports []client.NFSExport, _ error) {
	whole := s
	whole.CoveredExports = nil
	table, err := whole.activeExports()
	for _, e := range table {
		if slices.ContainsFunc(addrs, func(a netip.Addr) bool { return e.match(a) != noMatch }) {
			exports = append(exports, client.NFSExport{
				Path: e.directory(), Root: e.hasOption("fsid=0"), Async: e.hasOption("rw") && e.hasOption("async"), LeftOut: e.hasOption("rw") && s.isUncovered(e),
			})
		}
	}
	return exports, err
}

// checkMountsCovered fails if a denial would leave one of the host's mounts writable (P2).
func (s Server) checkMountsCovered(addrs []netip.Addr) error {
	exports, err := s.exportsFor(addrs)
	for _, dir := range s.MountedDirs {
		for _, e := range client.NFSExportsAt(dir, exports) {
			if e.LeftOut {
				return fmt.Errorf("the key does not cover the export %s, which the host uses; repeat 'haven nfs authorize' on the server, and add --export %s",
					e.Path, plain.ShellQuote(e.Path))
			}
		}
	}
	return err
}

// checkNoFailoverPair fails if a program runs that moves an NFS service between machines.
func (s Server) checkNoFailoverPair() error {
	stats, err := filepath.Glob(filepath.Join(s.Proc, "[0-9]*/stat"))
	for _, file := range stats {
		stat, _ := os.ReadFile(file) // The process may have ended.
		if name, _, _ := parseStat(string(stat)); slices.Contains([]string{"pacemakerd", "keepalived", "ctdbd", "drbd-reactor"}, name) {
			return fmt.Errorf("%s runs here, and the other server of a failover pair would not know of a denial; use the hosts' watchdogs instead", name)
		}
	}
	return err
}

// checkExportFiles checks the entries that the next exportfs -r or reboot activates.
func (s Server) checkExportFiles(addr netip.Addr) error {
	files, err := filepath.Glob(filepath.Join(s.ExportsDir, "*.exports"))
	if err != nil {
		return err
	}
	var table []export
	for _, file := range append([]string{s.ExportsFile}, files...) {
		text, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the exports: %w", err)
		}
		table = append(table, parseExportsFile(string(text))...)
	}
	if _, err := readOnlyOverrides(slices.DeleteFunc(table, s.isUncovered), nil, addr); err != nil {
		return fmt.Errorf("%w. The entry is in %s or %s; run 'exportfs -ra' after you change it", err, s.ExportsFile, s.ExportsDir)
	}
	return nil
}

// parseExportsFile reads the format of exports(5). It leaves syntax errors to exportfs.
func parseExportsFile(text string) (all []export) {
	word := regexp.MustCompile(`(?:"[^"]*"|[^\s"])+`)
	text = regexp.MustCompile(`(?m)(^|[ \t])#.*$`).ReplaceAllString(text, "")
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		words, defaults := word.FindAllString(line, -1), ""
		for _, w := range words[min(1, len(words)):] {
			if options, ok := strings.CutPrefix(w, "-"); ok {
				defaults = options
				continue
			}
			name, options, _ := strings.Cut(strings.TrimSuffix(w, ")"), "(")
			e := export{filepath.Clean(strings.ReplaceAll(words[0], `"`, "")), name, options}
			if !e.hasOption("ro") {
				e.options = defaults + "," + options
			}
			all = append(all, e)
		}
	}
	return all
}

// DeniedAddresses lists the addresses that have a denial.
func (s Server) DeniedAddresses() (addrs []string) {
	entries, _ := os.ReadDir(s.ExportsDir) // It is created with the first denial.
	for _, e := range entries {
		if rest, ok := strings.CutPrefix(e.Name(), denialPrefix); ok && filepath.Ext(rest) == ".exports" {
			addrs = append(addrs, strings.TrimSuffix(rest, ".exports"))
		}
	}
	return addrs
}
