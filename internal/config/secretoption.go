package config

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// secretOption reports whether the value of a fence agent's option is a secret, as fencing/command does.
func secretOption(name string) bool {
	return strings.Contains(name, "passw") && !strings.HasSuffix(name, "_script") || strings.Contains(name, "community")
}

func isSecretOption(key string) bool {
	if !strings.Contains(key, ".command.options.") {
		return false
	}
	parts := splitKey(key)
	return parts[len(parts)-2] == "options" && secretOption(parts[len(parts)-1])
}

// hideOption keeps the secret of an option out of Settings, which every viewer can read. A host's
// own file may have it in clear; it then becomes a reference. It returns whether it handled the value.
func (f flattener) hideOption(key string, v *yaml.Node) bool {
	if _, named := SecretName(v.Value); !isSecretOption(key) || named && f.inline == nil {
		return false
	}
	if f.inline == nil {
		f.bad(v, key, "is a secret, which the settings cannot hold in clear", "write secret:NAME, and set its value with --secret or 'haven config set-password'")
		return true
	}
	name := unusedName(key, func(name string) bool { return !f.inline[name].IsZero() })
	f.out[key], f.inline[name] = SecretPrefix+name, NewSecret(strings.TrimRight(v.Value, "\n"))
	return true
}

// InlineSecrets returns the secrets that the file has in options of fence agents, by the names that
// Settings has in their place. A configuration that was built from Settings has none.
func (c *Config) InlineSecrets() map[string]Secret {
	if c.Managed() {
		return nil
	}
	return c.fileSettings().inline
}

// SecretOptions returns those options of a fence agent whose values are references to secrets.
func (c *Config) SecretOptions(of Command) map[string]string {
	refs := map[string]string{}
	for name, value := range of.Options {
		if _, named := SecretName(value); named && secretOption(name) && c.Managed() {
			refs[name] = value
		}
	}
	return refs
}

// SecretRefs returns the files and references of all secrets that a device uses.
func (c *Config) SecretRefs(v Device) []string {
	refs := slices.AppendSeq([]string{v.PasswordFile, v.KGFile}, maps.Values(c.SecretOptions(v.Command)))
	return slices.DeleteFunc(refs, func(ref string) bool { return ref == "" })
}
