package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"
)

// NFS holds the settings of a device with driver nfs.
type NFS struct {
	Command []string      // reaches "haven nfs fence" on the server
	Timeout time.Duration // 0 for the default; see RunTimeout
}

// defaultNFSTimeout leaves room for SSH around the 15 s after which the server gives up.
const defaultNFSTimeout = 20 * time.Second

// RunTimeout returns how long one run of the command may take.
func (n NFS) RunTimeout() time.Duration { return cmp.Or(n.Timeout, defaultNFSTimeout) }

func (n *NFS) keys() []field {
	timeout := duration("timeout", &n.Timeout, time.Second, 2*time.Minute, "How long one run of the command may take before its process group is killed.")
	timeout.preset = defaultNFSTimeout.String()
	return []field{
		texts("command", &n.Command, 64, "Absolute path of a program, then its arguments, that together run \"haven nfs fence\" on the server, usually through ssh. Haven appends the action and the host's address and storage_addresses. It runs as root, without a shell. Required."),
		timeout,
	}
}

// nfsFault returns the first thing that is wrong with a device of driver nfs.
func nfsFault(name string, v Device) fault {
	switch command := v.NFS.Command; {
	case v.Driver != "nfs":
	case len(v.Covers.RBDPools) > 0:
		return fault{"covers.rbd_pools", fmt.Sprintf("device %s is an NFS server, so it cannot cut off Ceph pools", name), "remove rbd_pools, and add a device with driver ceph"}
	case len(command) == 0 || !filepath.IsAbs(command[0]):
		return fault{
			"nfs.command", fmt.Sprintf("the command of device %s does not begin with the absolute path of a program", name),
			"write it as in [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1-fence]; no shell is used",
		}
	}
	return fault{}
}
