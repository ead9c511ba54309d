package upgrade

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// goType matches the name of a struct type in a schema file.
var goType = regexp.MustCompile(`\b[a-z]+\.[A-Z]\w*`)

// withoutGoNames rewrites a ledger's schema file so that renaming a Go type does not change it. The types are
// numbered in the order in which the commands and the state refer to them.
func withoutGoNames(schema []byte) string {
	blocks := strings.Split(strings.TrimSpace(string(schema)), "\n\n")
	const roots = 2 // the commands and the state
	fields := map[string]string{}
	for _, block := range blocks[roots:] {
		name, rest, _ := strings.Cut(block, "\n")
		fields[name] = rest
	}
	queue := slices.Clone(blocks[:roots])
	numbers := map[string]string{}
	for i := 0; i < len(queue); i++ {
		text := goType.ReplaceAllStringFunc(queue[i], func(name string) string {
			body, described := fields[name]
			if !described { // time.Time
				return name
			}
			if numbers[name] == "" {
				numbers[name] = fmt.Sprint("#", len(queue))
				queue = append(queue, body)
			}
			return numbers[name]
		})
		queue[i] = text
	}
	return strings.Join(queue, "\n\n")
}

func TestSchemasDifferByFieldsAndNotByGoNames(t *testing.T) {
	const schema = "commands\nset ledger.Set\n\nstate ledger.State\n\nledger.Set\n  at time.Time\n\nledger.State\n  all []ledger.Set\n"
	want := withoutGoNames([]byte(schema))
	for change, same := range map[[2]string]bool{{"ledger.Set", "ledger.Update"}: true, {"  at ", "  when "}: false, {"time.Time", "int"}: false} {
		if got := withoutGoNames([]byte(strings.ReplaceAll(schema, change[0], change[1]))); (got == want) != same {
			t.Errorf("after the change %q, the schema is %q", change, got)
		}
	}
}
