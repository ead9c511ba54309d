package fileid

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// The files in which this host's file servers list what they export.
const (
	kernelTable     = "/var/lib/nfs/etab"
	ganeshaConfig   = "/etc/ganesha/ganesha.conf"
	sambaConfig     = "/etc/samba/smb.conf"
	sambaUserShares = "/var/lib/samba/usershares/*"
)

// maxConfigFiles bounds the files that are read for one server, because they may include each other.
const maxConfigFiles = 256

// Export is a directory that this host offers to others.
type Export struct {
	Dir string
	// CrossesMounts is set if the export goes on at a mount point below Dir.
	CrossesMounts bool
}

// Exports returns what the kernel's NFS server, NFS-Ganesha and Samba are configured to export. root is this host's
// root directory. It skips files on storage that can hang.
func (ms Mounts) Exports(root fs.FS) []Export {
	files := configFiles{mounts: ms, root: root}
	all := kernelExports(files.read(kernelTable))
	samba := files.readWithIncludes(sambaIncludes, sambaConfig, sambaUserShares)
	if sambaUsesRegistry.MatchString(samba) {
		samba += registryShares(files.read(sambaRegistry))
	}
	dirs := slices.Concat(ganeshaDirs(files.readWithIncludes(ganeshaIncludes, ganeshaConfig)), sambaDirs(samba))
	for _, dir := range dirs {
		if path.IsAbs(dir) {
			resolved, _ := ms.resolve(dir)
			all = append(all, Export{Dir: resolved, CrossesMounts: true})
		}
	}
	return all
}

// ExportOf returns the directory through which this host exports an absolute path.
func (ms Mounts) ExportOf(name string, exports []Export) (export string, found bool) {
	resolved, holder := ms.holder(name)
	for _, e := range exports {
		if within(resolved, e.Dir) && (e.CrossesMounts || within(e.Dir, holder.Point)) {
			return e.Dir, true
		}
	}
	return "", false
}

// configFiles reads the configuration of file servers.
type configFiles struct {
	mounts Mounts
	root   fs.FS
}

// read returns the content of a file, or "" if it is missing or on storage that can hang.
func (c configFiles) read(name string) string {
	if c.mounts.Remote(name) {
		return ""
	}
	text, _ := fs.ReadFile(c.root, strings.TrimPrefix(name, "/"))
	return string(text)
}

// readWithIncludes joins the files that match the patterns, and the files that those include. Only the last element
// of a pattern may have wildcards.
func (c configFiles) readWithIncludes(includes func(text string) []string, patterns ...string) string {
	var all strings.Builder
	seen := map[string]bool{}
	for len(patterns) > 0 {
		pattern := patterns[0]
		patterns = patterns[1:]
		if c.mounts.Remote(pattern) {
			continue
		}
		names, _ := fs.Glob(c.root, strings.TrimPrefix(path.Clean(pattern), "/")) // An invalid pattern matches nothing.
		for _, name := range names {
			if seen[name] || len(seen) == maxConfigFiles {
				continue
			}
			seen[name] = true
			text := c.read("/" + name)
			all.WriteString(text + "\n")
			patterns = append(patterns, includes(text)...)
		}
	}
	return all.String()
}

// kernelExports parses the table of exportfs, whose lines are DIRECTORY <tab> CLIENT(OPTION,…).
func kernelExports(table string) (all []Export) {
	for line := range strings.Lines(table) {
		if dir, options, valid := strings.Cut(line, "\t"); valid {
			all = append(all, Export{Dir: mountinfo.Unescape(dir), CrossesMounts: strings.Contains(options, ",crossmnt")})
		}
	}
	return all
}

var (
	ganeshaInclude = regexp.MustCompile(`(?m)^\s*%(include|dir)\s+"?([^"\s]+)`)
	// ganeshaToken matches a comment, a quoted string, a word or punctuation.
	ganeshaToken = regexp.MustCompile(`#.*|"[^"]*"|'[^']*'|[^\s"'#{}=;]+|[{}=;]`)
)

func ganeshaIncludes(text string) (patterns []string) {
	for _, match := range ganeshaInclude.FindAllStringSubmatch(text, -1) {
		directive, name := match[1], match[2]
		if !path.IsAbs(name) {
			name = path.Join(path.Dir(ganeshaConfig), name)
		}
		if directive == "dir" {
			name += "/*"
		}
		patterns = append(patterns, name)
	}
	return patterns
}

// ganeshaDirs returns the Path of each EXPORT block that serves a local file system. With another FSAL, such as CEPH,
// the Path is not one of this host.
func ganeshaDirs(text string) (dirs []string) {
	tokens := slices.DeleteFunc(ganeshaToken.FindAllString(text, -1), func(token string) bool { return token[0] == '#' })
	var block, dir string // block names the open blocks, as in "/export/fsal"
	local := false
	for i := 1; i < len(tokens); i++ {
		before := strings.ToLower(tokens[i-1])
		switch {
		case tokens[i] == "{":
			block += "/" + before
		case tokens[i] == "}" && block == "/export":
			if local {
				dirs = append(dirs, dir)
			}
			block = ""
			dir = ""
			local = false
		case tokens[i] == "}":
			block, _, _ = strings.CutLast(block, "/")
		case tokens[i] == "=" && i+1 < len(tokens):
			value := strings.Trim(tokens[i+1], `"'`)
			switch block + "/" + before {
			case "/export/path":
				dir = value
			case "/export/fsal/name":
				local = strings.EqualFold(value, "VFS") || strings.EqualFold(value, "XFS")
			}
		}
	}
	return dirs
}

func sambaIncludes(text string) []string { return sambaValues(text, "include") }

// sambaDirs returns the path of each share that serves a local file system. With the module for Ceph or GlusterFS,
// the path is not one of this host.
func sambaDirs(text string) (dirs []string) {
	for _, share := range sambaSection.Split(text, -1) {
		modules := strings.Join(sambaValues(share, "vfsobjects", "vfsobject"), " ")
		if !sambaRemoteModule.MatchString(modules) {
			dirs = append(dirs, sambaValues(share, "path", "directory")...)
		}
	}
	return dirs
}

var (
	// sambaSection matches the head of a share, also in the file of a user's share.
	sambaSection      = regexp.MustCompile(`(?m)^\s*\[|^#VERSION`)
	sambaRemoteModule = regexp.MustCompile(`\b(ceph|ceph_new|glusterfs)\b`)
)

// sambaValues returns the values of the given keys. Samba ignores the case of a key, and spaces in it.
func sambaValues(text string, keys ...string) (values []string) {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, "=")
		if slices.Contains(keys, strings.ToLower(strings.Join(strings.Fields(key), ""))) {
			values = append(values, strings.Trim(strings.TrimSpace(value), `"`))
		}
	}
	return values
}
