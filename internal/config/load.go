package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// maxFile bounds a file's size in bytes. 1000 hosts with all their keys need half of it.
const maxFile = 1 << 20

// Option changes what Load and Parse accept.
type Option func(*options)

type options struct {
	storeTypes   []string
	credentials  string
	withoutCache bool
	// startFrom says where to get a valid file, if this one is not a configuration.
	startFrom string
}

// WithCredentials sets systemd's credentials directory for this service. Credential names are resolved
// to paths only with this option.
func WithCredentials(dir string) Option {
	return func(o *options) { o.credentials = dir }
}

// WithoutCache makes Load read the file alone, even if the host has the cluster's settings.
func WithoutCache() Option {
	return func(o *options) { o.withoutCache = true }
}

func newOptions(opts []Option) (o options) {
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// ErrNoSettings is returned for a file that has only local keys, on a host without a cache.
var ErrNoSettings = errors.New("this host has no copy of the cluster's settings")

// Load reads and checks the file at path. If its data directory has a Cache, only the local keys of
// the file count, and the rest comes from the cache. The error is an *Error when the file
// was read and something in it, or in the cache, is wrong.
func Load(path string, opts ...Option) (*Config, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	o := newOptions(opts)
	src, root, err := readYAML(path, data)
	if err != nil {
		return nil, err
	}
	dir := Default(ProfileNormal).DataDir
	if n := child(root, "data_dir"); n != nil {
		dir = strings.TrimRight(n.Value, "\n")
	}
	if o.withoutCache || !filepath.IsAbs(dir) {
		return parse(src, root, o)
	}
	cache, err := ReadCache(dir)
	complete := child(root, "hosts") != nil
	switch {
	case err == nil:
		local, err := parseLocal(path, data, o)
		if err != nil {
			return nil, err
		}
		return local.WithSettings(cache.Settings, cache.Version)
	case errors.Is(err, ErrCacheDamaged):
		return nil, cacheError(dir, err, "remove it and start the agent, which fetches the settings from the other hosts; or copy the file from another host")
	case errors.Is(err, fs.ErrPermission) && complete && os.Geteuid() != 0: // Users who cannot read the cache may still check the file.
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case !complete && onlyLocal(path, data, o):
		return nil, cacheError(dir, fmt.Errorf("%w: %s has no hosts, and %s does not exist", ErrNoSettings, path, CachePath(dir)),
			"run 'haven init' or 'haven join'; on a host that has joined before, list other hosts in peers and start the agent")
	}
	return parse(src, root, o)
}

func cacheError(dataDir string, cause error, advice string) error {
	return &Error{Problems: []Problem{{File: CachePath(dataDir), Message: cause.Error(), Advice: advice}}, cause: cause}
}

// onlyLocal reports whether a file without hosts is meant to get them from the cluster.
func onlyLocal(path string, data []byte, o options) bool {
	c, err := parseLocal(path, data, o, "cluster", "api.port")
	if err != nil {
		return false
	}
	s := c.Settings()
	delete(s, "cluster")
	delete(s, "api.port")
	return len(s) == 0 || len(c.Peers) > 0
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot %w", err) // The error begins with "open" and the path.
	}
	defer func() { _ = f.Close() }() // opened for reading
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration: %w", err)
	}
	return data, nil
}

// DataDir returns the data directory that a configuration file sets, even if the file is otherwise
// invalid. It returns the default if the file or the key is missing, and an error if the file is not text.
func DataDir(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("cannot read the configuration: %w", err)
	}
	src := newSource(path, data)
	if src.notText { // It may name another directory than the default.
		return "", fmt.Errorf("cannot read the configuration: %s is %w", path, fileform.ErrNotText)
	}
	if root, problem := parseYAML(src); problem == nil {
		if dir, ok := (&decoder{src: src}).scalar("", cmp.Or(child(root, "data_dir"), &yaml.Node{})); ok {
			return dir, nil
		}
	}
	for _, line := range src.lines {
		if dir, ok := strings.CutPrefix(line, "data_dir:"); ok {
			return strings.Trim(strings.TrimSpace(dir), `"'`), nil
		}
	}
	return Default(ProfileNormal).DataDir, nil
}

// Parse parses and validates a configuration in memory, ignoring any cache. name is the file name to
// use in messages. The error is always an *Error.
func Parse(name string, data []byte, opts ...Option) (*Config, error) {
	src, root, err := readYAML(name, data)
	if err != nil {
		return nil, err
	}
	return parse(src, root, newOptions(opts))
}

func readYAML(name string, data []byte) (*source, *yaml.Node, error) {
	src := newSource(name, data)
	if len(data) > maxFile {
		p := src.problem(pos{}, "", "is larger than 1 MiB", "check that this is the right file")
		p.Excerpt = ""
		return nil, nil, &Error{Problems: []Problem{p}}
	}
	root, problem := parseYAML(src)
	if problem != nil {
		return nil, nil, &Error{Problems: []Problem{*problem}}
	}
	return src, root, nil
}

func parse(src *source, root *yaml.Node, o options) (*Config, error) {
	src.options = o
	c := defaultsFor(root)
	d := c.decoder(src)
	d.section("", root, d.root)
	return c.validate(d.problems)
}

// defaultsFor returns the defaults that apply to a document.
func defaultsFor(root *yaml.Node) *Config {
	profile, plain := peekProfileAndPlain(root)
	c := Default(profile)
	if plain {
		c.Helper.Port = helperPortPlain
	}
	return c
}

// decoder makes src the source of c, and returns a decoder that writes to c.
func (c *Config) decoder(src *source) *decoder {
	c.src = src
	return &decoder{src: src, root: c.keys(), credentials: src.options.credentials, ports: map[string]*yaml.Node{}}
}

// validate completes a decoded configuration and checks the relations between its values.
func (c *Config) validate(found []Problem) (*Config, error) {
	k := newChecker(c, found)
	k.storeTypes = c.src.options.storeTypes
	k.driverDefaults()
	k.checkRelations()
	sortProblems(k.problems)
	sortProblems(k.warnings)
	k.problems, k.warnings = capProblems(k.problems, "error"), capProblems(k.warnings, "warning")
	c.Warnings = k.warnings
	if len(k.problems) > 0 {
		return nil, &Error{Problems: k.problems, Warnings: k.warnings}
	}
	return c, nil
}

// peekProfileAndPlain returns detection.profile and helper.plain, on which the defaults of other keys depend. Invalid
// values are reported later, during decoding.
func peekProfileAndPlain(root *yaml.Node) (profile Profile, plain bool) {
	profile = ProfileNormal
	if n := child(child(root, "detection"), "profile"); n != nil {
		if p, ok := matchWord(strings.TrimSpace(n.Value), []Profile{ProfileFast, ProfileCalm}); ok {
			profile = p
		}
	}
	if n := child(child(root, "helper"), "plain"); n != nil {
		plain, _ = parseBool(n.Value)
	}
	return profile, plain
}

func child(n *yaml.Node, key string) *yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if foldKey(n.Content[i].Value) == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// Examine loads the file at path and checks the files that it names on this machine. The agent can
// start if there are no problems. An invalid configuration yields a nil c and at least one problem;
// err is set only if the configuration could not be read.
func Examine(path string, opts ...Option) (c *Config, problems, warnings []Problem, err error) {
	c, err = Load(path, opts...)
	if e := (*Error)(nil); errors.As(err, &e) {
		return nil, e.Problems, e.Warnings, nil
	} else if err != nil {
		return nil, nil, nil, err
	}
	problems, loose := c.CheckFiles()
	warnings = slices.Concat(c.Warnings, loose)
	sortProblems(warnings)
	return c, problems, warnings, nil
}

// Check examines the file at path and writes all errors and warnings to w. It returns an exit code: 0
// if the agent can start, possibly with warnings, 1 if there are errors, and 2 if the file could not
// be read.
func Check(path string, w io.Writer, opts ...Option) int {
	report, err := Inspect(path, nil, opts...)
	if err != nil {
		fmt.Fprintf(w, "error: %v\n", err)
		return 2
	}
	return report.Print(w)
}
