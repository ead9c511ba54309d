package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/haven-ha/haven/test/lab/labfs"
)

// AccessChanges returns each "deny" and "admit" of [HostInfo.NFSFenceProgram] for the
// host, oldest first.
func (h *Host) AccessChanges() ([]PowerCommand, error) {
	return readCommands(h.lab.spec.accessLog(h.Name))
}

func (s *spec) nfsFenceProgram() string      { return s.file("bin", "nfs-fence") }
func (s *spec) accessLog(host string) string { return filepath.Join(s.hostDir(host), "access.log") }

func (s *spec) installNFSFence() error {
	script := fmt.Sprintf("#!/bin/sh\nexec %s %s %s \"$@\"\n", s.binary(), childNFSFence, s.Dir)
	return os.WriteFile(s.nfsFenceProgram(), []byte(script), 0o755)
}

// runNFSFence is the child behind [HostInfo.NFSFenceProgram]. args are the host's
// addresses, for admit after "--denial ID".
func runNFSFence(dir, action string, args []string) error {
	s, err := loadSpec(dir)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.Hosts, func(h HostInfo) bool { return slices.Contains(args, h.StorageAddress) })
	if i < 0 {
		return fmt.Errorf("no host of this lab has a storage address among %v", args)
	}
	host := s.Hosts[i].Name
	denial, err := s.denial(host)
	switch {
	case err != nil || action == "status":
	case action == "admit" && denial != "" && args[0] == "--denial" && !slices.Contains(args, denial):
		err = fmt.Errorf("%s has been denied again in the meantime", host)
	default:
		if err = s.changeAccess(host, action); err == nil {
			denial, err = s.denial(host)
		}
	}
	if err != nil {
		return err
	}
	answer := "access=admitted"
	if denial != "" {
		answer = "access=denied denial=" + denial
	}
	_, err = fmt.Fprintln(os.Stdout, answer)
	return err
}

// denial returns the ID of the host's denial, or "" if it is admitted.
func (s *spec) denial(host string) (string, error) {
	changes, err := readCommands(s.accessLog(host))
	if err != nil || len(changes) == 0 || changes[len(changes)-1].Command != "deny" {
		return "", err
	}
	return strconv.Itoa(len(changes)), nil
}

func (s *spec) changeAccess(host, action string) error {
	storage := labfs.Control(s.storage(host))
	change, known := map[string]func(context.Context) error{"deny": storage.Deny, "admit": storage.Admit}[action]
	if !known {
		return fmt.Errorf("unknown action %q", action)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := change(ctx); err != nil {
		return err
	}
	return chassis{spec: s, host: host}.noteIn(s.accessLog(host), action)
}
