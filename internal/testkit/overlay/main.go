// Command overlay writes the build overlay with which a simulator seed repeats, and prints the flags
// for "go test" that apply it. If the overlay does not fit the installed Go, it says so on standard
// error and prints no flags. See docs/dev/seeds.md.
//
// Usage: overlay GO DIRECTORY
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: overlay GO DIRECTORY")
		os.Exit(2)
	}
	tc, err := findToolchain(os.Args[1])
	if err == nil {
		err = tc.prepare(os.Args[2], os.Stdout, os.Stderr)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

type toolchain struct {
	command string
	Root    string `json:"GOROOT"`
	Version string `json:"GOVERSION"`
}

func findToolchain(command string) (toolchain, error) {
	tc := toolchain{command: command}
	out, err := exec.Command(command, "env", "-json", "GOROOT", "GOVERSION").Output()
	if err != nil {
		return tc, fmt.Errorf("%s env: %w", command, err)
	}
	err = json.Unmarshal(out, &tc)
	return tc, err
}

// prepare writes the overlay into dir and prints its flags. An overlay that does not fit is not an error.
func (tc toolchain) prepare(dir string, stdout, stderr io.Writer) error {
	index := filepath.Join(dir, "overlay.json")
	files, misfit := tc.patch()
	if misfit == nil {
		if err := tc.write(index, files); err != nil {
			return err
		}
		misfit = tc.compile(index)
	}
	if misfit != nil {
		fmt.Fprintf(stderr, "Simulator seeds will not repeat, because internal/testkit/overlay does not fit %s: %v\n"+
			"The tests run with Go's own scheduling. See docs/dev/seeds.md.\n", tc.Version, misfit)
		return nil
	}
	_, err := fmt.Fprintln(stdout, "-tags=seeded -overlay="+index)
	return err
}

// patch returns the changed and added files by their paths in the standard library.
func (tc toolchain) patch() (map[string]string, error) {
	if release, _, _ := strings.Cut(tc.Version, " "); version.Lang(release) != supported {
		return nil, errors.New("it is written for " + supported)
	}
	files := map[string]string{}
	for _, e := range edits() {
		if _, read := files[e.file]; !read {
			data, err := os.ReadFile(filepath.Join(tc.Root, "src", e.file))
			if err != nil {
				return nil, err
			}
			files[e.file] = string(data)
		}
		if n := strings.Count(files[e.file], e.old); n == 0 || n > 1 && !e.many {
			return nil, fmt.Errorf("%s contains %q %d times", e.file, e.old, n)
		}
		files[e.file] = strings.ReplaceAll(files[e.file], e.old, e.new)
	}
	return files, fs.WalkDir(added, "added", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := added.ReadFile(name)
		files[strings.TrimSuffix(strings.TrimPrefix(name, "added/"), ".txt")] = string(data)
		return err
	})
}

// write stores the files beside their index. Go's build cache goes by their content, so checkouts share it.
func (tc toolchain) write(index string, files map[string]string) error {
	dir, err := filepath.Abs(filepath.Dir(index))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	paths := map[string]string{}
	for name, text := range files {
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+".txt") // "./..." would match a .go file.
		paths[filepath.Join(tc.Root, "src", name)] = path
		if err := writeAtomically(path, []byte(text)); err != nil {
			return err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": paths})
	if err != nil {
		return err
	}
	return writeAtomically(index, data)
}

// writeAtomically keeps a concurrent build from reading half a file.
func writeAtomically(path string, data []byte) error {
	temp := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := os.WriteFile(temp, data, 0o644); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

// compile builds the changed packages. The simulator's build then finds them in the cache.
func (tc toolchain) compile(index string) error {
	out, err := exec.Command(tc.command, "build", "-overlay", index, "runtime", "math/rand/...", "crypto/rand").CombinedOutput()
	if err != nil {
		return fmt.Errorf("go build: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
