package fileid

// Keys returns index keys for an identity. Identities that are the [Same] have a key in common.
// There are none for something that could not be identified.
func Keys(id string) (keys []string) {
	if f, ok := parseFile(id); ok {
		return []string{f.inode}
	}
	d, _ := parseDevice(id)
	for _, disk := range d.disks {
		keys = append(keys, d.volume+":"+disk)
	}
	return keys
}

// SameOnHost is [Same] for two identities from one host. Equal identities of local files count
// only if they have more than an inode number, which two file systems may have in common.
func SameOnHost(a, b string) bool {
	f, ok := parseFile(a)
	return (ok && a == b && f.birth+f.generation != "") || Same(a, b)
}

// DiskKeys returns the [Keys] of the whole disks that a block device is on, and whether the device is only a part
// of them, such as a partition or a logical volume. A file has none.
func DiskKeys(id string) (keys []string, part bool) {
	d, ok := parseDevice(id)
	if !ok {
		return nil, false
	}
	whole := digest("")
	for _, disk := range d.disks {
		keys = append(keys, whole+":"+disk)
	}
	return keys, d.volume != whole
}
