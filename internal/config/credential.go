package config

import (
	"fmt"
	"regexp"
	"strings"
)

// credentialPrefix marks the name of a systemd credential in place of a file path. Without a prefix, a
// path that lacks its leading slash would be mistaken for a credential.
const credentialPrefix = "credential:"

// credentialName matches the names that systemd allows. "." and ".." must be rejected separately.
var credentialName = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

// IsCredential reports whether path names a systemd credential that was not resolved to a file,
// because the credentials directory is unknown.
func IsCredential(path string) bool { return strings.HasPrefix(path, credentialPrefix) }

// NeedsCredentials returns an error when the configuration names credentials and
// the program was given none, as when it is started by hand.
func (c *Config) NeedsCredentials() error {
	for _, f := range c.files() {
		if IsCredential(f.path) {
			return fmt.Errorf("%s names %s, but systemd gave this program no credentials; add LoadCredential= or LoadCredentialEncrypted= to its unit", f.keys[0], f.path)
		}
	}
	return nil
}
