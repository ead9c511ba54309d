package cli

import (
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

// fieldName converts the XML spelling of a field (io-error) to the JSON spelling (io_error), so that both are
// accepted.
func fieldName(s string) string { return strings.ReplaceAll(s, "-", "_") }

// parsePolicy parses FIELD=VALUE arguments.
func parsePolicy(words []string) (haven.Policy, error) {
	var p haven.Policy
	seen := map[string]bool{}
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		name = fieldName(name)
		switch {
		case !ok:
			return p, fmt.Errorf("%q is not FIELD=VALUE", word)
		case seen[name]:
			return p, fmt.Errorf("%s is set twice", name)
		}
		seen[name] = true
		if err := config.SetPolicyField(&p, name, value); err != nil {
			return p, fmt.Errorf("%s: %w", name, err)
		}
	}
	return p, p.Validate()
}
