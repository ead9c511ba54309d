package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// SalvageSecrets is like SecretValues for a configuration file that cannot be loaded. It returns the
// contents of the secret files that the text or the cached settings name, and the cluster's stored
// secrets if one of those files has the gossip key. It adds the passwords and URLs in the text. It skips whatever it cannot read.
func SalvageSecrets(file, dataDir string) (all []string) {
	data, _ := os.ReadFile(file)
	lines := []string{string(data)}
	all = secretsInText(string(data))
	var sealed map[string][]byte
	if cache, err := ReadCache(dataDir); err == nil {
		sealed = cache.Secrets
		for key, value := range cache.Settings {
			lines = append(lines, key+": "+value)
		}
	}
	secretFile := regexp.MustCompile(`(?:key|password|secret|url|community|kg|clouds)_file\W+?(/[^\s"',}]+)`)
	for _, match := range secretFile.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		path := match[1]
		all = append(all, secretParts(fileText(path))...)
		keys, _, err := LoadGossipKeys(path)
		if err != nil {
			continue
		}
		stored, _ := OpenSecrets(keys, sealed)
		for _, secret := range stored {
			all = append(all, secretParts(secret.Reveal())...)
		}
	}
	return all
}

// secretsInText returns what may be passwords or the secret parts of URLs in a file that need not be YAML.
func secretsInText(text string) (all []string) {
	for _, url := range urlPath.FindAllString(text, -1) {
		all = append(all, secretParts(strings.TrimRight(url, "]"))...)
	}
	for line := range strings.Lines(text) {
		for _, m := range secretKey.FindAllStringIndex(line, -1) {
			words := strings.Fields(line[m[1]:])
			key := line[m[0]:m[1]]
			if len(words) > 0 && passwordKey.MatchString(key) && key != SecretPrefix { // secret:NAME only refers to one.
				all = append(all, strings.Trim(words[0], `*&!"',{}[]`))
			}
		}
	}
	return slices.DeleteFunc(all, func(secret string) bool { return secret == "" })
}
