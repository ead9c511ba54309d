package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// NFS holds the settings of a device with driver nfs.
type NFS struct {
	Command []string      // reaches "haven nfs fence" on the server
	Timeout time.Duration // 0 for the default; see RunTimeout

	// The remaining fields configure the built-in SSH client. They are omitted when unset, so that
	// the device's fingerprint matches the one that the ledger has stored.
	Address netip.Addr `json:",omitzero"`
	Port    int        `json:",omitzero"` // 0 for the default; see Server
	HostKey string     `json:",omitzero"`
	KeyFile string     `json:",omitzero"`
}

const (
	// SSHPort is the default of nfs.port.
	SSHPort = 22
	// NFSKeyName is the name of the secret that "haven nfs setup" makes. It serves for all NFS servers.
	NFSKeyName = "nfs-ssh-key"
)

// Server returns the address and port of the server's sshd.
func (n NFS) Server() netip.AddrPort {
	return netip.AddrPortFrom(n.Address, uint16(cmp.Or(n.Port, SSHPort)))
}

// IsSSHFingerprint reports whether text has the form that ssh-keygen -l prints.
func IsSSHFingerprint(text string) bool { return sshFingerprintPattern.MatchString(text) }

var sshFingerprintPattern = regexp.MustCompile(`^SHA256:[A-Za-z0-9+/]{43}$`)

// NFSMount is a directory of an NFS server that a host has mounted.
type NFSMount struct {
	Server netip.Addr
	Dir    string // the absolute path on the server
}

func (m NFSMount) String() string { return m.Server.String() + ":" + m.Dir }

const maxCheckedNFSMounts = 256

func checkedNFSMountsKey(dst *[]NFSMount) field {
	var entries []string
	f := texts("checked_nfs_mounts", &entries, maxCheckedNFSMounts, "Set by Haven when the host has passed the checks of \"haven nfs enable\": the directories that it mounts, as ADDRESS:/PATH. A denial counts only if it covers them. Do not set or copy this key yourself.")
	readEntries := f.set
	f.set = func(d *decoder, path string, n *yaml.Node) {
		readEntries(d, path, n)
		var mounts []NFSMount
		for _, entry := range entries {
			address, dir, found := strings.Cut(entry, ":/")
			server, err := netip.ParseAddr(address)
			if !found || err != nil {
				d.reject(n, path, fmt.Sprintf("has the entry %q, which is not ADDRESS:/PATH", entry), "remove the key, and Haven sets it again")
				return
			}
			mounts = append(mounts, NFSMount{server, filepath.Clean("/" + dir)})
		}
		*dst = mounts
	}
	return f
}

// CheckedNFSDirs returns the directories of a device's server that a denial of the host must cover.
func (h Host) CheckedNFSDirs(device string) (dirs []string) {
	for _, m := range h.CheckedNFSMounts {
		if m.Server == h.Fencing.Devices[device].NFS.Address {
			dirs = append(dirs, m.Dir)
		}
	}
	return dirs
}

// AwaitsNFSCheck reports whether "haven nfs enable" has made a device, and the master has yet to check
// the host's mounts and address for it. Until then, the device neither acts nor proves anything.
func (h Host) AwaitsNFSCheck(device string) bool {
	n := h.Fencing.Devices[device].NFS
	inUse := h.Role != haven.RoleWitness && slices.Contains(h.Fencing.Storage, device)
	checked := len(h.StorageAddresses) > 0 && len(h.CheckedNFSDirs(device)) > 0
	return inUse && n.Address.IsValid() && n.KeyFile == SecretPrefix+NFSKeyName && !checked
}

// defaultNFSTimeout leaves room for SSH around the 15 s after which the server gives up.
const defaultNFSTimeout = 20 * time.Second

// RunTimeout returns how long one run of the command may take.
func (n NFS) RunTimeout() time.Duration { return cmp.Or(n.Timeout, defaultNFSTimeout) }

func (n *NFS) keys() []field {
	timeout := duration("timeout", &n.Timeout, time.Second, 2*time.Minute, "How long one call to the server may take. After that, Haven closes the connection or kills the command.")
	timeout.defaultText = defaultNFSTimeout.String()
	sshPort := port(&n.Port, "With address: the port of the server's sshd.")
	sshPort.defaultText = fmt.Sprint(SSHPort)
	return []field{
		address("address", &n.Address, "Address of the NFS server. Haven logs in there as root, with its built-in SSH client. \"haven nfs enable\" sets this key and the next three."),
		sshPort,
		line("host_key", &n.HostKey, "With address: the fingerprint of the server's SSH key, as SHA256: and 43 characters."),
		secretFile("key_file", &n.KeyFile, "With address: the private key that \"haven nfs setup\" has made. It is an Ed25519 seed in base64, not a key file of OpenSSH."),
		texts("command", &n.Command, 64, "Absolute path of a program, then its arguments, that together run \"haven nfs fence\" on the server, usually through ssh. Haven appends the action and the host's address and storage_addresses. It runs as root, without a shell. Required unless address is set."),
		timeout,
	}
}

// nfsFault returns the first thing that is wrong with a device of driver nfs.
func nfsFault(name string, v Device) fault {
	switch command := v.NFS.Command; {
	case v.Driver != "nfs":
	case len(v.Covers.RBDPools) > 0:
		return fault{"covers.rbd_pools", fmt.Sprintf("device %s is an NFS server, so it cannot cut off Ceph pools", name), "remove rbd_pools, and add a device with driver ceph"}
	case v.NFS.Address.IsValid():
		return v.NFS.sshFault(name)
	case len(command) == 0 || !filepath.IsAbs(command[0]):
		return fault{
			"nfs.command", fmt.Sprintf("the command of device %s does not begin with the absolute path of a program", name),
			"write it as in [/usr/bin/ssh, -F, /etc/haven/ssh_config, nfs1-fence]; no shell is used",
		}
	}
	return fault{}
}

func (n NFS) sshFault(name string) fault {
	const advice = "run 'haven nfs setup', which leads to a complete device"
	switch {
	case len(n.Command) > 0:
		return fault{"nfs.command", fmt.Sprintf("device %s has both nfs.command and nfs.address", name), "remove one of them"}
	case !IsSSHFingerprint(n.HostKey):
		return fault{"nfs.host_key", fmt.Sprintf("device %s needs the server's fingerprint in nfs.host_key, as SHA256: and 43 characters", name), advice}
	case n.KeyFile == "":
		return fault{"nfs.key_file", fmt.Sprintf("device %s needs a key in nfs.key_file", name), advice}
	}
	return fault{}
}
