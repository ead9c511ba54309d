package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// example is a code block or a command line of the manual.
type example struct{ page, text string }

// examples returns what the pattern's groups match in the user pages and the reference.
func examples(ts *testscript.TestScript, atLeast int, pattern string) (all []example) {
	re := regexp.MustCompile(pattern)
	for _, glob := range []string{"README.md", "docs/*.md", "docs/guide/*.md", "docs/recipes/*.md", "docs/reference/*.md"} {
		pages, err := filepath.Glob("../../" + glob)
		ts.Check(err)
		for _, page := range pages {
			text, err := os.ReadFile(page)
			ts.Check(err)
			for _, m := range re.FindAllStringSubmatch(string(text), -1) {
				all = append(all, example{page, strings.Join(m[1:], "")})
			}
		}
	}
	if len(all) < atLeast {
		ts.Fatalf("only %d examples match %s", len(all), pattern)
	}
	return all
}

// localKeys returns what the manual adds to each host's haven.yaml, in blocks marked "yaml local".
func localKeys(ts *testscript.TestScript) (yaml string) {
	for _, e := range examples(ts, 1, "(?ms)^```yaml local\n(.*?)^```$") {
		yaml += e.text
	}
	return yaml
}

// manual has the master check every settings example of the manual: the blocks marked only "yaml",
// and the command lines. They are dry runs, so each meets the same settings, and no agent contacts
// the addresses or runs the programs that they name.
func manual(ts *testscript.TestScript, _ bool, _ []string) {
	run := func(e example, line string) {
		if err := ts.Exec("sh", "-c", line+" --dry-run"); err != nil {
			ts.Fatalf("%s: this example fails: %v\n%s", e.page, err, e.text)
		}
	}
	for _, e := range examples(ts, 8, "(?ms)^ *```yaml\n(.*?)^ *```$") {
		ts.Check(os.WriteFile(ts.MkAbs("example.yaml"), []byte(e.text), 0o600))
		line := []string{"haven config apply --merge -f example.yaml"}
		for _, secret := range regexp.MustCompile(`secret:[\w.-]+`).FindAllString(e.text, -1) {
			line = append(line, "--secret", secret+"=secret.txt")
		}
		run(e, strings.Join(line, " "))
	}
	const command = "haven config (?:set|unset) [^A-Z][^`#\n]*"
	for _, e := range examples(ts, 10, "(?m)^(?: *|kvm-\\d+# )("+command+")|`("+command+")`") {
		run(e, regexp.MustCompile(`(--secret [\w.]+)( |$)`).ReplaceAllString(e.text, "${1}=secret.txt${2}")) // There is no terminal to ask on.
	}
}
