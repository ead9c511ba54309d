package config

import (
	"fmt"

	"github.com/haven-ha/haven/internal/plain"
)

// managed is the origin of a Config that was built from Settings.
type managed struct {
	settings Settings
	version  uint64
	file     *fileSettings
}

// fileSettings holds the valid cluster settings that are found in a host's own file.
type fileSettings struct {
	settings Settings
	programs []Program
	inline   map[string]Secret
}

// Managed reports whether the configuration was built from the cluster's Settings, and not from
// the file alone.
func (c *Config) Managed() bool { return c.src != nil && c.src.managed != nil }

// Version returns the version of the Settings that the configuration was built from, or 0.
func (c *Config) Version() uint64 {
	if !c.Managed() {
		return 0
	}
	return c.src.managed.version
}

// Settings returns the settings that the configuration was built from, or those of its file.
func (c *Config) Settings() Settings {
	if c.Managed() {
		return c.src.managed.settings.clone()
	}
	return c.fileSettings().settings
}

func (c *Config) fileSettings() *fileSettings {
	if c.Managed() {
		return c.src.managed.file
	}
	own := &fileSettings{settings: Settings{}, inline: map[string]Secret{}}
	if c.src == nil {
		return own
	}
	root, problem := parseYAML(c.src)
	if problem != nil {
		return own
	}
	d, tree := settingsDecoder(c.src.withoutPositions())
	flattener{decoder: d, out: own.settings, inline: own.inline}.flatten(tree, "", root)
	named := defaultsFor(root)
	d = named.decoder(c.src.withoutPositions())
	d.section("", root, d.root)
	own.programs = named.Programs()
	for name, v := range named.Fencing.Devices { // The hosts section may be gone.
		own.programs = append(own.programs, v.programs(subKey("fencing.devices", name))...)
	}
	return own
}

// WithSettings returns the configuration that has the local keys of c and these settings, checked
// as a whole. It reads no file. The error is an *Error, whose problems name keys and no lines.
func (c *Config) WithSettings(s Settings, version uint64) (*Config, error) {
	src := newSource("", nil)
	if c.src != nil {
		src = c.src.withoutPositions()
		for key, at := range c.src.positions {
			if IsLocal(key) {
				src.positions[key] = at
			}
		}
	}
	src.managed = &managed{settings: s.clone(), version: version, file: c.fileSettings()}

	keys, tree := settingsDecoder(src)
	line := settingsLine
	root := s.branches(keys, tree).yamlNode(keys, &line)
	next := defaultsFor(root)
	next.copyLocal(c)
	d := next.decoder(src)
	d.skip, d.namedSecrets, d.problems = IsLocal, true, keys.problems
	d.section("", root, d.root)
	// bootstrap_expect matters only before the cluster exists, so it must not block changes of the host list.
	if next.BootstrapExpect != 0 {
		next.BootstrapExpect = max(min(next.BootstrapExpect, len(next.Hosts)), next.Majority())
	}
	return next.validate(d.problems)
}

// ignoredKeys warns, once, of settings in the file that differ from those in force.
func (k *checker) ignoredKeys() {
	if !k.c.Managed() {
		return
	}
	const shown = 3
	var keys []string
	m := k.src.managed
	for _, key := range sortedKeys(m.file.settings) {
		// "haven config adopt" replaces secret files with secret:NAME, which does not count as a difference.
		if _, imported := SecretName(m.settings[key]); m.file.settings[key] != m.settings[key] && !imported {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return
	}
	list := plain.JoinAtMost(keys, shown)
	advice := "change settings with 'haven config set', and keep only local keys in the file"
	if first := k.c.FileTrimmingAdvice(); first != "" {
		advice = "change settings with 'haven config set'; " + first
	}
	k.warnings = append(k.warnings, Problem{
		File:    k.src.name,
		Message: fmt.Sprintf("the cluster's settings are in force, so other values in %s are ignored: %s", k.src.name, list),
		Advice:  advice,
	})
}
