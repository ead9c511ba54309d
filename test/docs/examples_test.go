package docs

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/nova"
)

// TestConfigurationExamples checks that each YAML example is valid. Its sections replace
// those of a minimal configuration.
func TestConfigurationExamples(t *testing.T) {
	minimal := map[string]string{
		"cluster":   " c\n",
		"gossip":    " {key_file: /k}\n",
		"api":       " {ca_file: /a, cert_file: /c, key_file: /k}\n",
		"helper":    " {cert_file: /c, key_file: /k, username: u, password_file: /p}\n",
		"heartbeat": " {stores: [{name: s, type: dir, path: /s}]}\n",
		"hosts":     " {kvm-01: {address: 10.0.0.11}}\n",
	}
	block := regexp.MustCompile("(?ms)^( *)```yaml\n(.*?)^ *```$")
	section := regexp.MustCompile(`(?m)^(\w+):(.*\n(?: .*\n)*)`)
	n := 0
	for _, page := range pages(t) {
		for _, m := range block.FindAllStringSubmatch(read(t, page), -1) {
			n++
			example := strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")
			if strings.HasPrefix(example, "\nclouds:") { // OpenStack's file
				if _, err := nova.New(nova.Config{Clouds: []byte(example), Dial: netx.Offline{}.DialContext}); err != nil {
					t.Errorf("%s: %v", page, err)
				}
				continue
			}
			example = strings.ReplaceAll(example, "…", strings.Repeat("0", 60)) // completes a pin
			sections := maps.Clone(minimal)
			found := section.FindAllStringSubmatch(example, -1)
			if len(found) == 0 {
				t.Errorf("%s: an example has no top-level key:%s", page, example)
			}
			for _, s := range found {
				sections[s[1]] = s[2]
			}
			var file strings.Builder
			for _, key := range slices.Sorted(maps.Keys(sections)) {
				file.WriteString(key + ":" + sections[key])
			}
			if _, err := config.Parse(page, []byte(file.String())); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
	if n < 8 {
		t.Errorf("only %d examples were found", n)
	}
}
