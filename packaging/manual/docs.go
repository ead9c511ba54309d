package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// online is the base URL for files that the packages do not include.
const online = "https://github.com/haven-ha/haven/blob/main/"

// copyDocs copies the README, the user pages and the reference from the sources in root to
// dir. Links to anything else become links to the repository.
func copyDocs(root, dir string) error {
	var files []string
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/guide/*.md", "docs/recipes/*.md", "docs/reference/*.md", "docs/images/*"} {
		found, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	for _, file := range files {
		data, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return err
		}
		if path.Ext(file) == ".md" {
			data = []byte(relink(file, string(data), files))
		}
		to := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(to, data, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// relink makes a page's relative links absolute, unless they lead to a shipped file.
func relink(page, text string, shipped []string) string {
	return regexp.MustCompile(`\]\([^)\s#]+`).ReplaceAllStringFunc(text, func(link string) string {
		target := path.Join(path.Dir(page), strings.TrimPrefix(link, "]("))
		if strings.Contains(link, ":") || slices.Contains(shipped, target) {
			return link
		}
		return "](" + online + target
	})
}
