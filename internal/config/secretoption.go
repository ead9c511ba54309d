package config

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// secretOption reports whether the value of a fence agent's option is a secret, as fencing/command does.
func secretOption(name string) bool {
	return (strings.Contains(name, "passw") && !strings.HasSuffix(name, "_script")) || strings.Contains(name, "community")
}

// credentialOption reports whether an option's name suggests a credential, which Settings must not
// hold in clear. The name "key" does not count, because the key of fence_scsi is not secret.
func credentialOption(name string) bool {
	switch folded := foldKey(name); {
	case secretOption(name):
		return true
	case optionRunsOrWrites(name): // Its value names a program or a file.
		return false
	case strings.Contains(folded, "secret"):
		return true
	default:
		return strings.HasSuffix(folded, "token") || strings.HasSuffix(folded, "api_key") || strings.HasSuffix(folded, "apikey")
	}
}

// takesSecret reports whether an option's value may be secret:NAME. Options that run a program may
// not, because their value must be checked against allowed_programs.
func takesSecret(name string) bool { return secretOption(name) || !optionRunsOrWrites(name) }

// optionOf returns the name of the fence agent's option that a canonical key sets.
func optionOf(key string) (name string, ok bool) {
	if !strings.Contains(key, ".command.options.") {
		return "", false
	}
	parts := splitKey(key)
	return parts[len(parts)-1], parts[len(parts)-2] == "options"
}

// hideOption keeps a fence agent's secret option out of Settings, which the ledger stores unencrypted.
// A clear-text value in a host's own file moves to f.inline and is replaced by a reference; anywhere
// else it is an error. hideOption reports whether it handled the value.
func (f flattener) hideOption(key string, v *yaml.Node) bool {
	option, ok := optionOf(key)
	if !ok || !f.mustHide(option, v.Value) {
		return false
	}
	if f.inline == nil {
		f.reject(v, key, "is a secret, which the settings cannot hold in clear", "write secret:NAME, and set its value with --secret or 'haven config set-password'")
		return true
	}
	name := unusedName(key, func(name string) bool { return !f.inline[name].IsZero() })
	f.out[key], f.inline[name] = SecretPrefix+name, NewSecret(strings.TrimRight(v.Value, "\n"))
	return true
}

// mustHide reports whether the value of a fence agent's option must be kept out of Settings.
func (f flattener) mustHide(option, value string) bool {
	_, named := SecretName(value)
	switch {
	case value == "":
		return false
	case named && f.inline == nil: // It is a reference, and not the secret itself.
		return false
	case credentialOption(option):
		return true
	default: // In a host's own file secret:NAME is plain text, which Settings would take for a reference.
		return named && takesSecret(option)
	}
}

// InlineSecrets returns the clear-text secrets in the file's fence agent options, under the names by
// which Settings refers to them. It returns nil for a managed configuration.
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
		if _, named := SecretName(value); named && takesSecret(name) && c.Managed() {
			refs[name] = value
		}
	}
	return refs
}

// SecretRefs returns the files and references of all secrets that a device uses.
func (c *Config) SecretRefs(v Device) []string {
	refs := slices.AppendSeq([]string{v.PasswordFile, v.KGFile, v.NFS.KeyFile}, maps.Values(c.SecretOptions(v.Command)))
	return slices.DeleteFunc(refs, func(ref string) bool { return ref == "" })
}
