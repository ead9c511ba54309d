package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPlatformMistakes(t *testing.T) {
	const nova = "type: nova, clouds_file: /k/clouds.yaml"
	for section, want := range map[string]string{
		"clouds_file: /k/clouds.yaml":      "platform.type: is missing",
		"type: openstack":                  "nova, cloudstack",
		"type: nova":                       "platform.clouds_file: is missing",
		"type: cloudstack, url: https://c": "platform.secret_key_file: is missing",
		nova + ", url: https://c":          "is for cloudstack, but platform.type is nova",
		nova + ", image_disks: share":      `did you mean "shared"`,
		nova + ", paralllel: 2":            "did you mean parallel?",
		nova + ", parallel: 0":             "platform.parallel",
	} {
		if _, err := Parse("x.yaml", []byte(small+"platform: {"+section+"}\n")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", section, err, want)
		}
	}
}

func TestPlatformNames(t *testing.T) {
	const section = "platform: {type: nova, clouds_file: /k/clouds.yaml}\n"
	named := strings.NewReplacer("h1: {", "h1: {platform_name: c1.example.org, ", "h2: {", "h2: {platform_name: none, ").Replace(small)
	c := load(t, named+section)
	if a, b, own := c.PlatformName("h1"), c.PlatformName("h2"), c.PlatformName("h3"); a != "c1.example.org" || b != "" || own != "h3" {
		t.Errorf("names %q, %q, %q", a, b, own)
	}
	if c = load(t, named); c.PlatformName("h1") != "" || c.SectionFingerprints()["platform"] != "" {
		t.Error("a cluster without a platform has one")
	}
	_, err := Parse("x.yaml", []byte(strings.Replace(small, "h1: {", "h1: {platform_name: H2, ", 1)+section))
	if err == nil || !strings.Contains(err.Error(), "hosts h1 and h2 have the same name") {
		t.Errorf("two hosts with one name: %v", err)
	}
}

func TestLoadPlatformFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clouds.yaml")
	if err := os.WriteFile(path, []byte("a\nb\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := LoadPlatformFile(path, true); err != nil || string(data) != "a\nb\n" {
		t.Errorf("%q, %v", data, err)
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadPlatformFile(path, true); !errors.Is(err, ErrSecret) {
		t.Errorf("a file that others can read: %v", err)
	}
}
