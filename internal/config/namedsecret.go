package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
)

// SecretPrefix begins the name of a secret that the cluster stores, in place of a file's path.
const SecretPrefix = "secret:"

// kindSecretFile is the kind of the keys that name a secret.
const kindSecretFile = "path or credential" //nolint:gosec // not a credential

const maxSecretName = 200

var secretNamePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)

// SecretName returns the name in a reference of the form secret:NAME.
func SecretName(ref string) (name string, ok bool) {
	name, ok = strings.CutPrefix(ref, SecretPrefix)
	if !ok || len(name) > maxSecretName || !secretNamePattern.MatchString(name) {
		return "", false
	}
	return name, true
}

// namedSecret decodes a secret:NAME reference into dst. It returns false if the value lacks that prefix.
func (d *decoder) namedSecret(path string, n *yaml.Node, dst *string) bool {
	if n.Kind != yaml.ScalarNode || !strings.HasPrefix(n.Value, SecretPrefix) {
		return false
	}
	switch _, ok := SecretName(n.Value); {
	case IsLocal(path):
		d.reject(n, path, "cannot be a secret of the cluster: it is needed before the cluster's secrets can be opened", "name a file or a credential")
	case !d.namedSecrets:
		d.reject(n, path, "names a secret of the cluster, which a file cannot do", "name a file or a credential, or move the settings into the cluster with 'haven config adopt'")
	case !ok:
		d.reject(n, path, "is not a valid secret name", fmt.Sprintf("use 1 to %d of a-z, 0-9, '.', '_' and '-'", maxSecretName))
	default:
		*dst = n.Value
	}
	return true
}

// HoldsSecret reports whether a canonical key of Settings takes a secret's file or secret:NAME.
func HoldsSecret(key string) bool { return keyTree().holdsSecret(key) }

func (n *keyNode) holdsSecret(key string) bool {
	n, _ = n.find(key)
	option, isOption := optionOf(key)
	return n != nil && ((n.kind == kindSecretFile && !IsLocal(key)) || (isOption && takesSecret(option)))
}

// NeedsSecret reports whether a canonical key of Settings refuses a clear-text value.
func NeedsSecret(key string) bool {
	option, isOption := optionOf(key)
	return HoldsSecret(key) && (!isOption || credentialOption(option))
}

// NamesSecretFile reports whether a path at this canonical key names a file that holds a secret.
func NamesSecretFile(key string) bool {
	_, isOption := optionOf(key)
	return !isOption && HoldsSecret(key)
}

// SecretKeys returns the keys that refer to each secret, by the secret's name.
func (s Settings) SecretKeys() map[string][]string {
	root, all := keyTree(), map[string][]string{}
	for _, key := range sortedKeys(s) {
		if name, ok := SecretName(s[key]); ok && root.holdsSecret(key) {
			all[name] = append(all[name], key)
		}
	}
	return all
}

// SecretNames returns the names of the secrets that the settings refer to, sorted.
func (s Settings) SecretNames() []string { return sortedKeys(s.SecretKeys()) }

// SecretNameFor derives the name of a secret from the canonical key that refers to it.
func SecretNameFor(key string) string {
	name := CleanSecretName(strings.TrimSuffix(strings.Join(splitKey(key), "."), "_file"))
	return name[:min(len(name), maxSecretName-len("-1000"))]
}

// CleanSecretName replaces each character that a secret's name cannot contain with a hyphen.
func CleanSecretName(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '.', r == '_':
			return r
		default:
			return '-'
		}
	}, name)
}

func unusedName(key string, used func(name string) bool) string {
	name := SecretNameFor(key)
	for i := 2; used(name); i++ {
		name = fmt.Sprintf("%s-%d", SecretNameFor(key), i)
	}
	return name
}

// PasswordKeys returns the password key of each fence device that takes one, by the device's name.
// With a host, they are that host's devices, and the keys are relative to its section.
func (s Settings) PasswordKeys(host haven.HostID) map[string]string {
	keys := map[string]string{}
	for key, driver := range s {
		if id, rest, ok := SplitHostKey(key); ok && (host == "" || id == host) {
			key = rest
		}
		if !Within(key, "fencing.devices") || (Device{Driver: driver}).StorageOnly() {
			continue
		}
		if parts := splitKey(key); len(parts) == 4 && parts[3] == "driver" {
			keys[parts[2]] = strings.TrimSuffix(key, "driver") + "password_file"
		}
	}
	return keys
}

// OwnSecretName returns a name under which a new secret for this key changes no other key: the
// present one if only this key uses it, and otherwise an unused one.
func (s Settings) OwnSecretName(key string) string {
	users := s.SecretKeys()
	if name, ok := SecretName(s[key]); ok && slices.Equal(users[name], []string{key}) {
		return name
	}
	return unusedName(key, func(name string) bool { return len(users[name]) > 0 })
}

// CheckSecret returns an error if the value cannot be used as the named secret. The error does not
// contain the value.
func (c *Config) CheckSecret(name string, value Secret) error {
	text, most := value.Reveal(), maxSecret
	for _, f := range c.files() {
		if f.path == SecretPrefix+name {
			most = min(most, f.kind.maxLength())
		}
	}
	switch {
	case text == "":
		return fmt.Errorf("%w: %s is empty", ErrSecret, name)
	case strings.ContainsAny(text, "\n\r\x00"):
		return fmt.Errorf("%w: %s is not one line of text", ErrSecret, name)
	case len(text) > most:
		return fmt.Errorf("%w: %s is longer than the %d bytes that its device or server accepts", ErrSecret, name, most)
	}
	return c.Notify.checkSecret(name, text)
}

// Replace puts the cluster's secrets in force, by name; File serves them as secret:NAME. Names that
// are missing are forgotten. It returns the names whose values changed, sorted.
func (s *Secrets) Replace(values map[string]Secret) (changed []string) {
	for name := range values {
		s.File(SecretPrefix + name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ref := range sortedKeys(s.files) {
		if name, ok := strings.CutPrefix(ref, SecretPrefix); ok && s.files[ref].replace(values[name]) {
			changed = append(changed, name)
		}
	}
	return changed
}

func (f *SecretFile) isClusterSecret() bool { return strings.HasPrefix(f.path, SecretPrefix) }

func (f *SecretFile) replace(value Secret) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if changed = f.cached.Reveal() != value.Reveal(); changed {
		f.cached, f.rejected = value, false
		f.changes++
	}
	return changed
}

// checkHasValue returns an error if a named secret has no value.
func (f *SecretFile) checkHasValue() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cached.IsZero() {
		return fmt.Errorf("%w: this host has no value for %s; set it with 'haven config set-password %[2]s'", ErrSecret, f.path)
	}
	return nil
}
