package suggest

import (
	"strings"
	"testing"
)

func TestHint(t *testing.T) {
	names := []string{"status", "maintenance", "on", "off", "kvm-01", "kvm-02", "kvm-03", "kvm-04", "Web"}
	for word, want := range map[string]string{
		"stauts":                   `; did you mean "status"?`,
		"STATUS":                   `; did you mean "status"?`,
		"maint":                    `; did you mean "maintenance"?`,
		"of":                       `; did you mean "on" or "off"?`,
		"kvm02":                    `; did you mean "kvm-02"?`,
		"kvm-09":                   `; did you mean "kvm-01", "kvm-02" or "kvm-03"?`,
		"web":                      `; did you mean "Web"?`,
		"x":                        "",
		"":                         "",
		"reboot":                   "",
		strings.Repeat("a", 1<<20): "",
	} {
		if got := Hint(word, names); got != want {
			t.Errorf("%.20q: got %q, want %q", word, got, want)
		}
	}
}
