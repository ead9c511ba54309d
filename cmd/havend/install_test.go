package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// "go install MODULE@VERSION" refuses a go.mod with replace or exclude, and ignores its godebug lines.
func TestGoInstallBuildsTheSameAgent(t *testing.T) {
	mod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	if line := regexp.MustCompile(`(?m)^(replace|exclude)\b.*`).Find(mod); line != nil {
		t.Errorf("go.mod has %q", line)
	}
	for _, m := range regexp.MustCompile(`(?m)^godebug (.*)`).FindAllStringSubmatch(string(mod), -1) {
		if !strings.Contains(string(source), "\n//go:debug "+m[1]+"\n") {
			t.Errorf("main.go lacks //go:debug %s", m[1])
		}
	}
}
