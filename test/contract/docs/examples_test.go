package docs

import (
	"regexp"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/nova"
)

// TestConfigurationExamples checks that every YAML block is of a kind that some test reads, and
// reads those for OpenStack. The word after "yaml" gives the kind.
func TestConfigurationExamples(t *testing.T) {
	clouds := 0
	for _, page := range pages(t) {
		for _, m := range regexp.MustCompile("(?ms)^ *```(ya?ml[^\n]*)\n(.*?)^ *```$").FindAllStringSubmatch(read(t, page), -1) {
			switch {
			case m[1] == "yaml", m[1] == "yaml local": // test/cli applies them to a cluster.
			case m[1] == "yaml haven.yaml" && page == "docs/reference/install.md": // TestInstallConfiguration
			case m[1] == "yaml rules.yaml":
				rules, err := config.ParseRules(page, []byte(m[2]))
				if err == nil {
					err = rules.Err()
				}
				if err != nil {
					t.Error(err)
				}
			case m[1] == "yaml clouds.yaml":
				clouds++
				if _, err := nova.New(nova.Config{Clouds: []byte(m[2]), Dial: netx.Offline{}.DialContext}); err != nil {
					t.Errorf("%s: %v", page, err)
				}
			default:
				t.Errorf("%s: no test reads a block marked %q", page, m[1])
			}
		}
	}
	if clouds == 0 {
		t.Error("the example of clouds.yaml was not found")
	}
}
