// Package sys groups thin layers over Linux: files, block devices, disk images, systemd and logind.
//
// A package belongs here if it would make sense on a host without a cluster.
package sys
