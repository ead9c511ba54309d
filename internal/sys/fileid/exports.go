package fileid

import (
	"strings"

	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

// ExportTable is the file in which exportfs lists what the kernel's NFS server exports.
const ExportTable = "/var/lib/nfs/etab"

// ExportOf returns the directory through which this host exports an absolute path. table is the content of
// ExportTable. An export ends at a mount point below it, unless it has the option crossmnt.
func (ms Mounts) ExportOf(name, table string) (export string, found bool) {
	resolved, holder := ms.holder(name)
	for line := range strings.Lines(table) {
		dir, options, valid := strings.Cut(line, "\t") // DIRECTORY <tab> CLIENT(OPTION,…)
		dir = mountinfo.Unescape(dir)
		if !valid || !within(resolved, dir) {
			continue
		}
		if within(dir, holder.Point) || strings.Contains(options, ",crossmnt") {
			return dir, true
		}
	}
	return "", false
}
