package client

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
)

// Routes that set up NFS fencing. The NFS server must authorize the cluster's key between the two.
const (
	PathNFSSetup  = "/v1/nfs/setup"
	PathNFSEnable = "/v1/nfs/enable"
)

// NFSAct asks for one step of the set-up of NFS fencing.
type NFSAct struct {
	Act
	// Server is the address that the hosts mount from, with the port of SSH unless that is 22. It may be
	// empty if they use only one server.
	Server string `json:"server,omitempty"`
	// HostKey is the fingerprint of the server's SSH key. Enabling needs it.
	HostKey string `json:"host_key,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty"`
}

// NFSFencing is what Haven has found out about an NFS server and its hosts.
type NFSFencing struct {
	Server    string    `json:"server"`
	HostKey   string    `json:"host_key"`             // the fingerprint of the key that the server showed
	PublicKey string    `json:"public_key,omitempty"` // of the cluster; only from setup
	Networks  []string  `json:"networks"`             // in which the key must be allowed to deny hosts
	Paths     []string  `json:"paths"`                // the covered mount points
	Hosts     []NFSHost `json:"hosts"`
	Warnings  []string  `json:"warnings,omitempty"`
	// Settings is the change that enabling makes.
	Settings *SettingsResult `json:"settings,omitempty"`
}

// NFSHost has the addresses from which a hypervisor reaches an NFS server.
type NFSHost struct {
	Host      haven.HostID `json:"host"`
	Addresses []string     `json:"addresses"`
}

// NFSServerView is what "haven nfs fence inspect" prints about one host.
type NFSServerView struct {
	// Denied is set if the host is denied, fully or in part.
	Denied bool `json:"denied,omitempty"`
	// Seen lists those of the host's addresses at which the server has a client.
	Seen    []string    `json:"seen"`
	Exports []NFSExport `json:"exports"`
}

// NFSExport is an export that a host may use.
type NFSExport struct {
	Path    string `json:"path"`
	Root    bool   `json:"root,omitempty"`     // NFSv4 clients mount it as /
	Async   bool   `json:"async,omitempty"`    // writes are acknowledged before they are on disk
	LeftOut bool   `json:"left_out,omitempty"` // it would stay writable during a denial
}

// NFSExportsAt returns the exports that a mount of a server's directory leads to: the nearest one above
// it, and all below it.
func NFSExportsAt(dir string, exports []NFSExport) []NFSExport {
	within := func(inner, outer string) bool {
		return strings.HasPrefix(inner+"/", strings.TrimSuffix(outer, "/")+"/")
	}
	nearest := ""
	for _, e := range exports {
		if within(dir, e.Path) && len(e.Path) > len(nearest) {
			nearest = e.Path
		}
	}
	return slices.DeleteFunc(slices.Clone(exports), func(e NFSExport) bool { return e.Path != nearest && !within(e.Path, dir) })
}

const mountedPrefix = "--mounted="

// NFSFenceCommand returns what an agent sends over SSH to "haven nfs fence". mounted are the server's
// directories that a denial must cover. They are escaped as in a URL, because spaces separate the words.
func NFSFenceCommand(args, mounted []string) string {
	words := slices.Clone(args)
	for _, dir := range mounted {
		words = append(words, mountedPrefix+url.PathEscape(dir))
	}
	return strings.Join(words, " ")
}

// ParseNFSFenceCommand is the reverse of NFSFenceCommand.
func ParseNFSFenceCommand(command string) (args, mounted []string, _ error) {
	for word := range strings.FieldsSeq(command) {
		escaped, found := strings.CutPrefix(word, mountedPrefix)
		if !found {
			args = append(args, word)
			continue
		}
		dir, err := url.PathUnescape(escaped)
		if err != nil || !strings.HasPrefix(dir, "/") {
			return nil, nil, fmt.Errorf("%q does not name an absolute path", word)
		}
		mounted = append(mounted, dir)
	}
	return args, mounted, nil
}
