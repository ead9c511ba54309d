package config

import (
	"os"
	"regexp"
	"strings"
)

// SalvageSecrets is like SecretValues for a configuration file that cannot be loaded. It returns the
// contents of the secret files that the text or the cached settings name, and the cluster's stored
// secrets if one of those files has the gossip key. It skips whatever it cannot read.
func SalvageSecrets(file, dataDir string) (all []string) {
	data, _ := os.ReadFile(file)
	lines := []string{string(data)}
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
