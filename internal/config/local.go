package config

import (
	"slices"
	"strings"
)

const maxPeers = 64

// IsLocal reports whether a key belongs to each host's own file, and never to Settings. The key must be
// canonical, that is, spelled as [Settings.Key] returns it.
func IsLocal(key string) bool {
	switch top, _, _ := strings.Cut(key, "."); top {
	case "data_dir", "log", "libvirt", "recorder", "allowed_programs", "peers":
		return true
	}
	switch key {
	case "gossip.key_file", "api.ca_file", "api.cert_file", "api.key_file", "api.socket", "helper.cert_file", "helper.key_file", "helper.password_file":
		return true
	}
	return false
}

// hasLocal reports whether a key is local, or a section with local keys.
func hasLocal(key string) bool {
	return IsLocal(key) || key == "gossip" || key == "api" || key == "helper"
}

// copyLocal gives c the values of the local keys of from.
func (c *Config) copyLocal(from *Config) {
	c.DataDir, c.Log, c.Libvirt, c.Recorder = from.DataDir, from.Log, from.Libvirt, from.Recorder
	c.AllowedPrograms, c.Peers = from.AllowedPrograms, from.Peers
	c.Gossip.KeyFile = from.Gossip.KeyFile
	c.API.CAFile, c.API.CertFile, c.API.KeyFile, c.API.Socket = from.API.CAFile, from.API.CertFile, from.API.KeyFile, from.API.Socket
	c.Helper.CertFile, c.Helper.KeyFile, c.Helper.PasswordFile = from.Helper.CertFile, from.Helper.KeyFile, from.Helper.PasswordFile
}

// refuseLocal reports a local key as a problem, and returns whether it is one.
func (d *decoder) refuseLocal(key string) bool {
	if IsLocal(key) {
		d.reject(syntheticNode(""), key, "is a local key, not a cluster setting", "edit haven.yaml on each host")
	}
	return IsLocal(key)
}

// LoadLocal reads only what a host needs before it has the cluster's settings: the local keys,
// cluster and api.port. The result has no hosts; WithSettings completes it.
func LoadLocal(path string, opts ...Option) (*Config, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return ParseLocal(path, data, opts...)
}

// ParseLocal is LoadLocal for a file that is in memory. The error is always an *Error.
func ParseLocal(name string, data []byte, opts ...Option) (*Config, error) {
	return parseLocal(name, data, newOptions(opts), "cluster", "api.port")
}

func parseLocal(name string, data []byte, o options, also ...string) (*Config, error) {
	src, root, err := readYAML(name, data)
	if err != nil {
		return nil, err
	}
	src.options = o
	c := Default(ProfileNormal)
	d := c.decoder(src)
	d.skip = func(key string) bool { return !hasLocal(key) && !slices.Contains(also, key) }
	d.section("", root, d.root)
	if err := d.err(); err != nil {
		return nil, err
	}
	return c, nil
}
