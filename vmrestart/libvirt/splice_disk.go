package libvirt

import "path/filepath"

func targetOf(disk *xmlNode) string { return disk.child("target").attr("dev") }

func removableDrive(disk *xmlNode) bool {
	return disk.attr("device") == "cdrom" || disk.attr("device") == "floppy"
}

// localImage names a disk's source by its path or as "POOL/VOLUME". It returns "" for any other source.
func localImage(source *xmlNode) string {
	if pool := source.attr("pool"); pool != "" {
		return pool + "/" + source.attr("volume")
	}
	if path := source.attr("file") + source.attr("dev"); path != "" {
		return absolutePath(path)
	}
	return ""
}

// absolutePath resolves a path as libvirt does, whose working directory is the root.
func absolutePath(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return "/" + path
}
