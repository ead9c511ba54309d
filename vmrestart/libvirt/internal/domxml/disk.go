package domxml

import "path/filepath"

// TargetOf returns a disk's name in the guest, such as vda.
func TargetOf(disk *Node) string { return disk.Child("target").Attr("dev") }

// RemovableDrive reports whether a disk element is a CD or floppy drive.
func RemovableDrive(disk *Node) bool {
	return disk.Attr("device") == "cdrom" || disk.Attr("device") == "floppy"
}

// LocalImage names a disk's source by its path or as "POOL/VOLUME". It returns "" for any other source.
func LocalImage(source *Node) string {
	if pool := source.Attr("pool"); pool != "" {
		return pool + "/" + source.Attr("volume")
	}
	if path := source.Attr("file") + source.Attr("dev"); path != "" {
		return AbsolutePath(path)
	}
	return ""
}

// AbsolutePath resolves a path as libvirt does, whose working directory is the root.
func AbsolutePath(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return "/" + path
}
