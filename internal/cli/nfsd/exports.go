package nfsd

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// export is one entry of the export table: a path, who may use it, and how.
type export struct {
	path    string // with octal escapes, as in the table
	client  string
	options string
}

func (e export) String() string { return fmt.Sprintf("%s %s(%s)", e.path, e.client, e.options) }

// parseExports reads a table with one client on each line, such as etab. It skips comments.
func parseExports(text string) ([]export, error) {
	var all []export
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0][0] == '#' {
			continue
		}
		client, options, _ := strings.Cut(fields[len(fields)-1], "(")
		options, closed := strings.CutSuffix(options, ")")
		if len(fields) != 2 || !closed {
			return nil, fmt.Errorf("%q is not an export entry", strings.TrimSpace(line))
		}
		all = append(all, export{fields[0], client, options})
	}
	return all, nil
}

// directory returns the path without its escapes.
func (e export) directory() string {
	return regexp.MustCompile(`\\[0-3][0-7]{2}`).ReplaceAllStringFunc(e.path, func(escape string) string {
		b, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern allows nothing else
		return string([]byte{byte(b)})
	})
}

func (e export) hasOption(option string) bool {
	return slices.Contains(strings.Split(e.options, ","), option)
}

// readOnlyFor returns the same export for one address, without write access. Each
// security flavor has an rw option of its own.
func (e export) readOnlyFor(addr netip.Addr) export {
	options := strings.Split(e.options, ",")
	for i, o := range options {
		if o == "rw" {
			options[i] = "ro"
		}
	}
	return export{e.path, addr.String(), strings.Join(options, ",")}
}

// match is how an entry's client relates to an address. rpc.mountd uses the first
// kind in this order that applies.
type match int

const (
	byAddress match = iota
	maybeByName
	byNetwork
	maybeByGroup // a wildcard or a netgroup
	byAnyone
	noMatch
)

func (e export) match(addr netip.Addr) match {
	yes := func(m match, applies bool) match {
		if applies {
			return m
		}
		return noMatch
	}
	if a, err := netip.ParseAddr(e.client); err == nil {
		return yes(byAddress, canonical(a) == addr)
	}
	if network, ok := parseNetwork(e.client); ok {
		return yes(byNetwork, network.Contains(addr))
	}
	switch {
	case e.client == "*" || e.client == "":
		return byAnyone
	case strings.ContainsAny(e.client, "@*?["):
		return maybeByGroup
	}
	return maybeByName // or gss/krb5, which no address overrides either
}

// parseNetwork accepts a prefix length or a netmask after the slash.
func parseNetwork(text string) (netip.Prefix, bool) {
	base, mask, _ := strings.Cut(text, "/")
	if m, err := netip.ParseAddr(mask); err == nil {
		ones, bits := net.IPMask(m.AsSlice()).Size()
		if bits == 0 {
			return netip.Prefix{}, false
		}
		text = fmt.Sprintf("%s/%d", base, ones)
	}
	network, err := netip.ParsePrefix(text)
	return network, err == nil
}

// activeExports returns the entries that a denial covers.
func (s Server) activeExports() ([]export, error) {
	text, err := os.ReadFile(s.Etab)
	if err != nil {
		return nil, fmt.Errorf("read the export table: %w", err)
	}
	all, err := parseExports(string(text))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.Etab, err)
	}
	for _, path := range s.CoveredExports {
		if !slices.ContainsFunc(all, func(e export) bool { return e.directory() == path }) {
			return nil, fmt.Errorf("--export %s: this path is not exported; exportfs -s lists those that are", path)
		}
	}
	return slices.DeleteFunc(all, s.isUncovered), nil
}

func (s Server) isUncovered(e export) bool {
	return len(s.CoveredExports) > 0 && !slices.Contains(s.CoveredExports, e.directory())
}

// readOnlyOverrides returns the read-only entries that keep an address from writing to any
// export in table. They grant no access that it does not have. own are the entries
// of an earlier denial.
func readOnlyOverrides(table, own []export, addr netip.Addr) ([]export, error) {
	var paths []string
	entries := map[string][]export{}
	for _, e := range table {
		m := e.match(addr)
		if m == noMatch || (m == byAddress && hasPath(own, e.path) && !e.hasOption("rw")) {
			continue
		}
		if entries[e.path] == nil {
			paths = append(paths, e.path)
		}
		entries[e.path] = append(entries[e.path], e)
	}
	var all []export
	for _, path := range paths {
		e, needed, err := readOnlyOverride(entries[path], addr)
		if err != nil {
			return nil, fmt.Errorf("cannot deny %s on export %s: %w", addr, entries[path][0].directory(), err)
		}
		if needed {
			all = append(all, e)
		}
	}
	return all, nil
}

// readOnlyOverride returns the read-only entry that denies addr on one path, if one is needed. entries are that path's
// entries that may apply to addr. It fails if such an entry would not reliably stop the writes.
func readOnlyOverride(entries []export, addr netip.Addr) (e export, needed bool, err error) {
	slices.SortStableFunc(entries, func(a, b export) int { return int(a.match(addr) - b.match(addr)) })
	inNetwork := slices.ContainsFunc(entries, func(e export) bool { return e.match(addr) == byNetwork })
	for _, e := range entries {
		switch m := e.match(addr); {
		case !e.hasOption("rw"):
		case e.hasOption("pnfs"):
			return e, false, fmt.Errorf("with the option pnfs, clients of %s write to the disks directly; remove the option", e.client)
		case m == byAddress:
			return e, false, fmt.Errorf("its entry for this address would win over the denial; write the client as %s/%d", addr, addr.BitLen())
		case m == maybeByName, m == maybeByGroup && !inNetwork:
			return e, false, fmt.Errorf("the client %s may be this host; write clients as networks, such as %s/%d, or leave this export out with --export",
				e.client, addr, addr.BitLen())
		default:
			needed = true
		}
	}
	if !needed || entries[0].match(addr) == byAddress { // The administrator's own entry is read-only.
		return e, false, nil
	}
	i := slices.IndexFunc(entries, func(e export) bool { return e.match(addr) == byNetwork || e.match(addr) == byAnyone })
	return entries[i].readOnlyFor(addr), true, nil
}

func hasPath(entries []export, path string) bool {
	return slices.ContainsFunc(entries, func(e export) bool { return e.path == path })
}

// hasReadOnlyEntry reports whether the table has a read-only entry for the path and address of e.
func hasReadOnlyEntry(table []export, e export, addr netip.Addr) bool {
	return slices.ContainsFunc(table, func(t export) bool { return t.path == e.path && t.match(addr) == byAddress && !t.hasOption("rw") })
}

// target names an entry on the command line of exportfs.
func (e export) target() string {
	if strings.Contains(e.client, ":") {
		return "[" + e.client + "]:" + e.directory()
	}
	return e.client + ":" + e.directory()
}

// addExports activates entries. It does not use exportfs -r, which would also apply
// unfinished edits of /etc/exports and remove exports that are in no file.
func (s Server) addExports(ctx context.Context, entries []export) error {
	targets := map[string][]string{}
	for _, e := range entries {
		targets[e.options] = append(targets[e.options], e.target())
	}
	for options, same := range targets {
		if err := s.Exportfs(ctx, append([]string{"-i", "-o", options}, same...)...); err != nil {
			return err
		}
	}
	return nil
}

func runExportfs(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "/usr/sbin/exportfs", args...)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run exportfs: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
