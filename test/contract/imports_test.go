package contract

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers is the table in docs/dev/architecture.md. A package imports only from its own layer and
// earlier ones. It is in the layer of the nearest folder above it that is listed.
var layers = [][]string{
	{""}, // the root package
	{"internal/plain"},
	{"internal/obs", "internal/sys", "internal/pki", "internal/netx"},
	domains,
	{"internal/hostinfo"},
	{"internal/config", "internal/notify", "internal/ledger", "internal/client"},
	{"internal/explain"},
	{"internal/api", "web"},
	{"internal/recovery"},
	{"internal/daemon"},
	{"internal/agent/core"},
	{"internal/agent/watch"},
	{"internal/agent/host"},
	{"internal/agent/master"},
	{"internal/agent/operator"},
	{"internal/agent", "internal/agent/system"},
	{"internal/cli"},
	{"internal/testkit", "cmd", "packaging", "test"},
}

var domains = []string{"cluster", "detector", "election", "fencing", "storagebeat", "vmrestart"}

// domainsMay lists what a domain package and its adapters may import of ours,
// besides the shared nouns and, for adapters, their own domain.
var domainsMay = []string{"internal/plain", "internal/pki/seal", "internal/sys/mountinfo", "internal/sys/sleep", "internal/sys/atomicfile", "internal/sys/diskid", "internal/sys/blockio", "internal/sys/fileform", "internal/sys/fileid", "internal/sys/imagechain", "internal/sys/imagelock", "internal/sys/localnet", "internal/netx", "internal/obs", "internal/obs/redact", "internal/netx/bmckey", "internal/netx/tlsmux"}

// owners says which packages may import a library, or anything below it.
var owners = map[string][]string{
	"github.com/hashicorp/memberlist":               {"cluster"},
	"github.com/hashicorp/raft":                     {"election"},
	"github.com/hashicorp/raft-boltdb/v2":           {"election"},
	"go.etcd.io/bbolt":                              {"election"},
	"github.com/hashicorp/go-hclog":                 {"election", "internal/obs"}, // raft takes one; the bridge to slog gives it
	"github.com/hashicorp/go-metrics":               {"internal/obs/prom"},
	"github.com/prometheus/client_golang":           {"internal/obs/prom"},
	"github.com/DataDog/datadog-agent/pkg/template": {"internal/config", "internal/notify/email"}, // checks mails; writes them
	"github.com/digitalocean/go-libvirt":            {"vmrestart/libvirt", "vmrestart/libvirt/vmneeds", "vmrestart/libvirt/libvirttest"},
	"libvirt.org/go/libvirtxml":                     {"vmrestart/libvirt", "vmrestart/libvirt/vmneeds", "vmrestart/libvirt/libvirttest"},
	"github.com/gophercloud/gophercloud/v2":         {"vmrestart/nova"},
	"gopkg.in/yaml.v2":                              {"vmrestart/nova"},                                          // gophercloud's parser
	"github.com/bougou/go-ipmi":                     {"fencing/ipmi", "fencing/ipmi/ipmitest", "test/lab/gobmc"}, // the driver, and simulated BMCs
	"go.yaml.in/yaml/v4":                            {"internal/config", "internal/cli"},
	"github.com/spf13":                              {"internal/cli"},      // cobra and its flags
	"github.com/ceph/go-ceph":                       {"storagebeat/rados"}, // with the tag ceph
	"github.com/coreos/go-systemd/v22/daemon":       {"internal/daemon/service"},
	"github.com/godbus/dbus/v5":                     {"internal/sys/logind"},
	"github.com/cilium/ebpf":                        {"internal/sys/nfsgate", "internal/hostinfo/guestobserver"},
	"github.com/vishvananda/netlink":                {"internal/sys/nfsgate"},
	"github.com/gosnmp/gosnmp":                      {"internal/notify/snmp"},
	"github.com/hanwen/go-fuse/v2":                  {"test/lab/labfs", "test/lab/labdog", "test/scenarios"},
	"golang.org/x/crypto/ssh":                       {"internal/netx/sshcall", "internal/testkit/minicluster"}, // the client, and a simulated server
	"golang.org/x/term":                             {"internal/cli", "cmd/havend"},
	"golang.org/x/text":                             {"internal/sys/fileform"},
	"golang.org/x/time/rate":                        {"internal/netx/ratelimit"},
	"golang.org/x/sys/unix":                         {"internal/netx/ether", "internal/netx/pace", "internal/sys/blockio", "internal/sys/diskspace", "internal/sys/fileid", "internal/sys/imagelock", "internal/sys/localnet", "internal/sys/nfsgate", "internal/hostinfo/guestobserver", "internal/daemon/hook", "internal/daemon/lease", "internal/agent/host/vms/firmware", "storagebeat", "internal/agent/system", "internal/agent/operator/diagnose", "internal/agent/host/keyring", "internal/daemon/service", "fencing/watchdog", "test/lab", "test/lab/labfs"},
	// In tests anywhere; in other code only there.
	"pgregory.net/rapid":                 {"internal/testkit/property"},
	"github.com/anishathalye/porcupine":  {"internal/testkit/sim"},
	"github.com/rogpeppe/go-internal":    {},
	"github.com/hashicorp/go-msgpack/v2": {"internal/testkit/sim"},
	"github.com/google/jsonschema-go":    {},
}

// anyTest lists libraries that every test may use.
var anyTest = []string{"pgregory.net/rapid", "github.com/anishathalye/porcupine", "github.com/rogpeppe/go-internal", "github.com/google/jsonschema-go", "golang.org/x/sys/unix"}

// notInBinaries may not be linked into what is installed on a host.
var notInBinaries = []string{
	// Not "testing" itself: raft links it, for helpers of its own.
	"pgregory.net/rapid", "github.com/anishathalye/porcupine", "github.com/rogpeppe/go-internal/testscript", "github.com/hanwen/go-fuse",
	module + "/test", module + "/internal/testkit", module + "/fencing/ipmi/ipmitest", module + "/fencing/redfish/redfishtest", module + "/storagebeat/storetest",
	module + "/vmrestart/libvirt/libvirttest",
	"github.com/bougou/go-ipmi/pkg/server", "github.com/bougou/go-ipmi/pkg/hal",
}

// notInHelper may not be linked into the helper, which is to stay small.
var notInHelper = []string{"github.com/cilium/ebpf", "github.com/vishvananda/netlink", "github.com/prometheus", "github.com/hashicorp/memberlist", "github.com/hashicorp/raft", module + "/internal/agent"}

// notInTool may not be linked into the operator's tool, which is a client.
var notInTool = []string{
	"github.com/hashicorp/memberlist", "github.com/hashicorp/raft", "github.com/digitalocean/go-libvirt", "github.com/bougou/go-ipmi",
	module + "/internal/agent", module + "/cluster", module + "/election", module + "/fencing", module + "/vmrestart",
}

const (
	module = "github.com/haven-ha/haven"
	root   = "../.."
)

type pkg struct {
	ImportPath   string
	Name         string
	Imports      []string
	TestImports  []string
	XTestImports []string
	Deps         []string
	Module       *struct{ Path, Version string }
}

// own returns a path relative to the module, and whether it is of the module.
func own(path string) (string, bool) {
	if path == module {
		return "", true
	}
	return strings.CutPrefix(path, module+"/")
}

func thirdParty(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	_, ours := own(path)
	return !ours && strings.Contains(first, ".")
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// list asks the go tool for packages, with the build tags of the lab and of Ceph,
// so that no file is overlooked. It has to parse only, so cgo may be on where there
// is no C compiler.
func list(t *testing.T, patterns ...string) []pkg {
	t.Helper()
	args := append([]string{"list", "-tags=lab,ceph", "-json=ImportPath,Name,Imports,TestImports,XTestImports,Deps,Module"}, patterns...)
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=1")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}
	var pkgs []pkg
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatalf("go list: %v", err)
		}
		pkgs = append(pkgs, p)
	}
}

func TestPackageGraph(t *testing.T) {
	pkgs := list(t, "./...")
	if len(pkgs) < 5 {
		t.Fatalf("only %d packages were found", len(pkgs))
	}
	for _, p := range pkgs {
		for _, complaint := range complaints(p) {
			t.Error(complaint)
		}
	}
}

// complaints returns the rules that a package breaks.
func complaints(p pkg) []string {
	name, _ := own(p.ImportPath)
	layer, known := layerOf(name)
	if !known {
		return []string{name + " is in no layer: put it below one of the folders that docs/dev/architecture.md lists"}
	}
	var out []string
	complain := func(what, imported string) {
		out = append(out, cmp.Or(name, "the root package")+" imports "+imported+": "+what)
	}
	for _, path := range p.Imports {
		imported, ours := own(path)
		l, ok := layerOf(imported)
		switch {
		case name == "" && (ours || thirdParty(path)):
			complain("it imports the standard library only", path)
		case ours && ok && l > layer:
			complain("it is in a later layer", path)
		case thirdParty(path) && !allowed(path, name):
			complain("the library belongs to another package", path)
		}
		out = append(out, domainComplaints(name, path, imported, ours)...)
	}
	for _, path := range slices.Concat(p.TestImports, p.XTestImports) {
		imported, ours := own(path)
		if d, other := domainOf(name), domainOf(imported); ours && d != "" && other != "" && d != other {
			complain("domain packages never import each other, not in tests either", path)
		}
		if thirdParty(path) && !allowed(path, name) && !slices.ContainsFunc(anyTest, func(lib string) bool { return within(path, lib) }) {
			complain("the library belongs to another package", path)
		}
	}
	return out
}

func domainComplaints(name, path, imported string, ours bool) []string {
	d := domainOf(name)
	if d == "" || !ours || imported == "" {
		return nil
	}
	switch {
	case d == "detector" && imported != "internal/plain":
		return []string{"detector imports " + path + ": it is pure and imports only the shared nouns and internal/plain"}
	case domainOf(imported) == d || slices.Contains(domainsMay, imported):
		return nil
	}
	return []string{name + " imports " + path + ": a domain package imports the shared nouns and a few leaves only"}
}

// domainOf returns the domain package that a package is or adapts.
func domainOf(name string) string {
	for _, d := range domains {
		if within(name, d) {
			return d
		}
	}
	return ""
}

func layerOf(name string) (int, bool) {
	for {
		if i := slices.IndexFunc(layers, func(l []string) bool { return slices.Contains(l, name) }); i >= 0 {
			return i, true
		}
		// Each part of the agent belongs to one of its groups.
		if name = filepath.Dir(name); name == "." || name == "internal/agent" {
			return 0, false
		}
	}
}

func allowed(path, name string) bool {
	for lib, names := range owners {
		if within(path, lib) {
			return slices.Contains(names, name)
		}
	}
	return false
}

func TestBinariesLinkNothingForTests(t *testing.T) {
	for _, p := range list(t, "./cmd/...") {
		if p.Name != "main" {
			continue
		}
		name, _ := own(p.ImportPath)
		forbidden := notInBinaries
		switch name {
		case "cmd/haven":
			forbidden = slices.Concat(forbidden, notInTool)
		case "cmd/haven-demo": // It simulates hosts, and is in no package.
			forbidden = []string{"pgregory.net/rapid", "github.com/anishathalye/porcupine", "github.com/hanwen/go-fuse", module + "/test"}
		case "cmd/haven-helper":
			forbidden = slices.Concat(forbidden, notInHelper)
		}
		for _, dep := range p.Deps {
			for _, f := range forbidden {
				if within(dep, f) {
					t.Errorf("%s links %s", name, dep)
				}
			}
		}
	}
}

// Every module that is linked into a binary is listed in THIRD_PARTY.md, with
// the version that is built.
func TestThirdPartyNotices(t *testing.T) {
	text, err := os.ReadFile(root + "/THIRD_PARTY.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\| (v[^ ]+) \\|").FindAllStringSubmatch(string(text), -1) {
		listed[row[1]] = row[2]
	}
	if len(listed) < 10 {
		t.Fatalf("only %d modules are listed", len(listed))
	}
	for _, p := range list(t, "-deps", "./cmd/...", "./internal/agent") {
		if m := p.Module; m != nil && m.Path != module && listed[m.Path] != m.Version {
			t.Errorf("%s %s is linked; THIRD_PARTY.md has %q", m.Path, m.Version, listed[m.Path])
		}
	}
	for path, version := range listed {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Version}}", path).Output()
		if got := strings.TrimSpace(string(out)); err != nil || got != version {
			t.Errorf("THIRD_PARTY.md lists %s %s; the build has %q (%v)", path, version, got, err)
		}
	}
}

func TestEachKindOfBadImportIsFound(t *testing.T) {
	tests := []struct {
		name string
		pkg  pkg
		want string // empty: no complaint
	}{
		{"stdlib", pkg{ImportPath: module + "/detector", Imports: []string{"time", module}}, ""},
		{"root imports a library", pkg{ImportPath: module, Imports: []string{"golang.org/x/sys/unix"}}, "standard library only"},
		{"root imports ours", pkg{ImportPath: module, Imports: []string{module + "/internal/netx"}}, "standard library only"},
		{"later layer", pkg{ImportPath: module + "/internal/ledger", Imports: []string{module + "/internal/recovery"}}, "later layer"},
		{"later group", pkg{ImportPath: module + "/internal/agent/watch/detect", Imports: []string{module + "/internal/agent/master"}}, "later layer"},
		{"siblings", pkg{ImportPath: module + "/cluster", Imports: []string{module + "/election"}}, "leaves only"},
		{"sibling's adapter", pkg{ImportPath: module + "/vmrestart/libvirt", Imports: []string{module + "/fencing"}}, "leaves only"},
		{"siblings in a test", pkg{ImportPath: module + "/cluster", XTestImports: []string{module + "/storagebeat"}}, "not in tests either"},
		{"adapter and its domain", pkg{ImportPath: module + "/fencing/ipmi", Imports: []string{module + "/fencing", module + "/internal/netx"}}, ""},
		{"domain imports the file", pkg{ImportPath: module + "/election", Imports: []string{module + "/internal/config"}}, "leaves only"},
		{"detector imports a leaf", pkg{ImportPath: module + "/detector", Imports: []string{module + "/internal/obs"}}, "it is pure"},
		{"library of another", pkg{ImportPath: module + "/internal/agent", Imports: []string{"github.com/hashicorp/raft"}}, "belongs to another"},
		{"library below a library", pkg{ImportPath: module + "/internal/agent", Imports: []string{"github.com/bougou/go-ipmi/pkg/client"}}, "belongs to another"},
		{"library that nobody named", pkg{ImportPath: module + "/internal/agent", Imports: []string{"example.com/left/pad"}}, "belongs to another"},
		{"library in a test", pkg{ImportPath: module + "/internal/agent", TestImports: []string{"pgregory.net/rapid"}}, ""},
		{"test library in code", pkg{ImportPath: module + "/internal/agent", Imports: []string{"pgregory.net/rapid"}}, "belongs to another"},
		{"new package in a group", pkg{ImportPath: module + "/internal/agent/watch/fans", Imports: []string{module + "/internal/agent/watch/power"}}, ""},
		{"package beside the groups", pkg{ImportPath: module + "/internal/agent/fans"}, "in no layer"},
		{"package in no layer", pkg{ImportPath: module + "/internal/utils"}, "in no layer"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := strings.Join(complaints(tt.pkg), "\n")
			if tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
