// Manual generates the man pages: haven(1) and one for each subcommand, havend(8), haven-helper(8) and
// haven.yaml(5). Their text comes from the programs' help and from docs/reference/configuration.md,
// which tests keep consistent with the code. With -docs it also copies the Markdown manual for the
// packages.
//
//	go run ./packaging/manual -date 2026-01-02 -version 1.0 DIRECTORY
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/haven-ha/haven/internal/cli"
)

func main() {
	m := manual{}
	flag.StringVar(&m.date, "date", "", "`date` of the sources")
	flag.StringVar(&m.version, "version", "", "`version` of the programs")
	bin := flag.String("bin", "bin", "`directory` of the built programs")
	keys := flag.String("configuration", "docs/reference/configuration.md", "`file` that documents the configuration")
	docs := flag.String("docs", "", "`directory` to copy the Markdown manual to")
	flag.Parse()
	err := write(m, *bin, *keys, flag.Arg(0))
	if err == nil && *docs != "" {
		err = copyDocs(".", *docs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

// write generates all pages in dir, which must exist.
func write(m manual, bin, keys, dir string) error {
	pages := m.verbs(cli.Manual())
	for _, program := range []string{"havend", "haven-helper"} {
		// --help lists the flags and exits with 0.
		help, err := exec.Command(filepath.Join(bin, program), "--help").CombinedOutput()
		if err != nil {
			return fmt.Errorf("ask %s for its options: %w", program, err)
		}
		pages[program+".8"] = m.daemon(program, string(help))
	}
	doc, err := os.ReadFile(keys)
	if err != nil {
		return err
	}
	if pages["haven.yaml.5"], err = m.configuration(string(doc)); err != nil {
		return fmt.Errorf("read %s: %w", keys, err)
	}
	for name, text := range pages {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// fileName returns the name of a subcommand's page, such as haven-fence-off.
func fileName(path string) string { return strings.ReplaceAll(path, " ", "-") }
