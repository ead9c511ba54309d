package config

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// SecretValues returns every secret that the configuration refers to, for redacting bug reports. If
// held is not nil, its cached values are included. Unreadable files are skipped.
func (c *Config) SecretValues(held *Secrets) []string {
	whole := held.values()
	for _, s := range c.InlineSecrets() {
		whole = append(whole, s.Reveal())
	}
	var all []string
	for _, f := range c.files() {
		switch f.kind {
		case privateKey, secretLine, ipmiPassword, redfishPassword, gossipKeys:
			whole = append(whole, fileText(f.path))
		case programFile:
			for _, m := range regexp.MustCompile(`(?m)^\s*key\s*=\s*(\S+)`).FindAllStringSubmatch(fileText(f.path), -1) {
				whole = append(whole, m[1])
			}
		case certificateFile, caBundle, mailBody, executable:
		}
	}
	if filepath.IsAbs(c.Platform.CloudsFile) {
		whole = append(whole, fileText(filepath.Join(filepath.Dir(c.Platform.CloudsFile), "secure.yaml")))
	}
	for key, value := range c.Settings() {
		switch {
		case Within(key, "notify.webhook") && strings.HasSuffix(key, ".url"):
			whole = append(whole, value) // For many chat services, the URL is the credential.
		case IsMasked(key):
			all = append(all, secretArguments(value)...)
		}
	}
	for _, text := range whole {
		all = append(all, secretParts(text)...)
	}
	return all
}

// values returns the secrets that are in memory.
func (s *Secrets) values() (all []string) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	files := slices.Collect(maps.Values(s.files))
	s.mu.Unlock()
	for _, f := range files {
		f.mu.Lock()
		all = append(all, f.cached.Reveal())
		f.mu.Unlock()
	}
	return all
}

// fileText returns the text of a file, or "" for a reference or an unreadable file.
func fileText(path string) string {
	if !filepath.IsAbs(path) {
		return ""
	}
	data, _ := LoadPlatformFile(path, false)
	text, _ := fileform.Text(data) // Haven takes no secret from a file that is not text.
	return string(text)
}

// minSecretPart is the length from which a part of a secret, such as a URL's path, is a secret too.
const minSecretPart = 12

// secretParts returns the strings to redact for the content of a secret file, including decoded forms
// and parts of URLs.
func secretParts(text string) (all []string) {
	var doc struct{ Clouds yaml.Node }
	if yaml.Unmarshal([]byte(text), &doc) == nil && doc.Clouds.Kind == yaml.MappingNode {
		return credentialsIn(&doc.Clouds)
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for _, line := range lines {
		line = strings.TrimSpace(line)
		if len(lines) > 1 && (len(line) < minSecretPart || strings.HasPrefix(line, "-----")) {
			continue
		}
		all = append(all, line)
		var parts []string
		if raw, err := base64.StdEncoding.DecodeString(line); err == nil {
			parts = append(parts, string(raw))
		}
		if raw, err := hex.DecodeString(strings.TrimPrefix(line, "0x")); err == nil {
			parts = append(parts, string(raw))
		}
		if u, err := url.Parse(line); err == nil && u.Host != "" {
			if password, _ := u.User.Password(); password != "" {
				all = append(all, password)
			}
			parts = append(parts, strings.FieldsFunc(u.RequestURI(), func(r rune) bool { return strings.ContainsRune("/?&=", r) })...)
		}
		all = append(all, slices.DeleteFunc(parts, func(p string) bool { return len(p) < minSecretPart })...)
	}
	return all
}

// credentialsIn returns the passwords, secrets and tokens of a clouds.yaml.
func credentialsIn(n *yaml.Node) (all []string) {
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 && credentialOption(n.Content[i-1].Value) {
			all = append(all, cmp.Or(child.Alias, child).Value)
		}
		all = append(all, credentialsIn(child)...)
	}
	return all
}

// secretArguments returns the values of options such as --password in a list of arguments.
func secretArguments(list string) (all []string) {
	var args []string
	if yaml.Unmarshal([]byte(list), &args) != nil {
		return nil
	}
	for i, arg := range args {
		name, value, joined := strings.Cut(arg, "=")
		if !joined && strings.HasPrefix(name, "-") && i+1 < len(args) {
			value = args[i+1]
		}
		if credentialOption(strings.TrimLeft(name, "-")) {
			all = append(all, value)
		}
	}
	return all
}
