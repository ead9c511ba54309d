package plain

// StaleMount describes a mount whose server no longer accepts its file handles. A repair of the server does
// not end that if the server has exported the storage again with other handles.
func StaleMount(point string) string { return "the mount " + point + " has stale file handles" }

// MountAgain returns the command that replaces a stale mount. The unmount is lazy, because VMs and
// heartbeats keep files open.
func MountAgain(point string) string {
	return "umount -l " + ShellQuote(point) + " && mount " + ShellQuote(point)
}

// StaleMountFix says what to do about a stale mount.
func StaleMountFix(point string) string {
	return "check that the server exports it, then mount it again: " + MountAgain(point)
}
