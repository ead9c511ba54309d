package fileid

import "strings"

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

// EnclosingKeys returns the keys of what a block device is a part of: the whole disks, and the partitions and volumes
// in between. A file and a whole disk have none.
func EnclosingKeys(id string) (keys []string) {
	d, ok := parseDevice(id)
	if !ok {
		return nil
	}
	whole := digest("")
	if d.volume == whole {
		return nil
	}
	for _, disk := range d.disks {
		keys = append(keys, whole+":"+disk)
	}
	for _, entry := range d.within {
		keys = append(keys, strings.Replace(entry, "@", ":", 1))
	}
	return keys
}

// KeysAsEnclosing returns the keys by which [EnclosingKeys] can name a block device. Two md arrays on the same disks
// have the same [Keys], so an array is named together with the partitions that it is built on.
func KeysAsEnclosing(id string) []string {
	d, _ := parseDevice(id)
	keys := Keys(id)
	for _, entry := range qualified(d.volume, d.within) {
		keys = append(keys, strings.Replace(entry, "@", ":", 1))
	}
	return keys
}

// IsDevice reports whether an identity is that of a block device.
func IsDevice(id string) bool {
	_, ok := parseDevice(id)
	return ok
}
