package config

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// CheckFiles checks the files that the configuration names, on this machine. Any of the problems would
// prevent the agent from starting.
func (c *Config) CheckFiles() (problems, warnings []Problem) {
	k := newChecker(c, nil)
	reported := map[string]bool{} // A file with two uses is reported once.
	for _, f := range c.files() {
		if _, named := SecretName(f.path); named {
			continue
		}
		report := k.reject
		if c.Managed() && !IsLocal(f.keys[0]) {
			report = k.warn // Only a running agent receives corrected settings.
		}
		if IsCredential(f.path) {
			k.warn("is a systemd credential of the service, so it cannot be checked from here", "check the service's log after starting it; it does not start with an unusable credential", f.keys...)
			continue
		}
		found, err := f.check()
		if what := fmt.Sprint(f.path, found, err); reported[what] {
			continue
		} else if len(found) > 0 || err != nil {
			reported[what] = true
		}
		switch {
		case f.kind == executable && err != nil:
			// The program may be installed later, and other fence devices still work.
			k.warn("cannot be run on this machine: "+err.Error(), "install it before this host has to fence", f.keys...)
		case f.kind == programFile && err != nil:
			k.warn("cannot be used on this machine: "+err.Error(), "provide it before this host has to fence; a witness without the program does not need it", f.keys...)
		case errors.Is(err, fs.ErrNotExist):
			report("there is no such file on this machine: "+f.path, "create the file, or correct its name", f.keys...)
		case err != nil:
			report("cannot be used on this machine: "+err.Error(), "fix the file (secrets and keys need mode 0600), or name another", f.keys...)
		}
		for _, d := range found {
			k.warn(d.message, d.advice, f.keys...)
		}
	}
	sortProblems(k.problems)
	sortProblems(k.warnings)
	return k.problems, k.warnings
}

// fileKind is the expected content of a file.
type fileKind int

const (
	certificateFile fileKind = iota // a certificate
	caBundle                        // PEM certificates, at least one of them usable
	privateKey                      // rejected if other users can access it
	secretLine                      // a password on one line
	ipmiPassword                    // a password within IPMI's length limit
	redfishPassword                 // a password within the Redfish driver's length limit
	gossipKeys                      // one on each line
	mailBody                        // a template
	executable                      // a program
	programFile                     // read by a fence program, not by the agent
)

// maxLength returns the maximum length in bytes of a password of this kind.
func (k fileKind) maxLength() int {
	return cmp.Or(map[fileKind]int{ipmiPassword: 20, redfishPassword: 256}[k], maxSecret)
}

// fileUse is one use of a file by the configuration.
type fileUse struct {
	path string
	kind fileKind
	keys []string // the keys that may name it, most specific first
}

func (f fileUse) check() ([]fileWarning, error) {
	switch f.kind {
	case secretLine, ipmiPassword, redfishPassword:
		return checkPassword(f.path, f.kind.maxLength())
	case gossipKeys:
		_, loose, err := LoadGossipKeys(f.path)
		return modeWarning(f.path, loose), err
	case caBundle:
		return nil, checkAuthorities(f.path)
	case executable:
		return nil, checkExecutable(f.path)
	case mailBody:
		_, err := LoadMailBody(f.path)
		return nil, err
	case certificateFile, privateKey, programFile:
	}
	file, mode, err := openRegular(f.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // opened for reading
	if _, err := file.Read(make([]byte, 1)); errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s is empty", f.path)
	} else if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", f.path, err)
	}
	if loose := looseMode(f.path, mode); loose != "" && f.kind == privateKey {
		return nil, fmt.Errorf("%w: %s", ErrSecret, loose)
	}
	return nil, nil
}

func checkPassword(path string, most int) ([]fileWarning, error) {
	s, found, err := loadSecret(path)
	if err == nil && len(s.Reveal()) > most {
		return found, fmt.Errorf("%w: %s is longer than the %d bytes that the device accepts", ErrSecret, path, most)
	}
	return found, err
}

func checkAuthorities(path string) error {
	file, _, err := openRegular(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // opened for reading
	data, err := io.ReadAll(io.LimitReader(file, maxFile))
	if err != nil {
		return err
	}
	if err := fileform.AddRoots(x509.NewCertPool(), data); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func checkExecutable(path string) error {
	info, err := os.Stat(path)
	if err == nil && (!info.Mode().IsRegular() || info.Mode().Perm()&0o111 == 0) {
		err = fmt.Errorf("%s is not an executable file", path)
	}
	return err
}

// files returns each distinct pair of path and kind that the configuration names.
func (c *Config) files() []fileUse {
	var uses []fileUse
	type pathAndKind struct {
		path string
		kind fileKind
	}
	seen := map[pathAndKind]bool{}
	add := func(path string, kind fileKind, keys ...string) {
		if w := (pathAndKind{path, kind}); path != "" && !seen[w] {
			seen[w] = true
			uses = append(uses, fileUse{path, kind, keys})
		}
	}
	add(c.Gossip.KeyFile, gossipKeys, "gossip.key_file")
	add(c.API.CAFile, certificateFile, "api.ca_file")
	add(c.API.CertFile, certificateFile, "api.cert_file")
	add(c.API.KeyFile, privateKey, "api.key_file")
	if !c.Helper.Plain {
		add(c.Helper.CertFile, certificateFile, "helper.cert_file")
		add(c.Helper.KeyFile, privateKey, "helper.key_file")
	}
	add(c.Helper.PasswordFile, secretLine, "helper.password_file")
	c.Notify.files(add)
	c.Platform.files(add)
	for i, s := range c.LockRelease {
		add(s.Command[0], executable, fmt.Sprintf("lock_release.%d.command.0", i))
		if len(s.TestCommand) > 0 {
			add(s.TestCommand[0], executable, fmt.Sprintf("lock_release.%d.test_command.0", i))
		}
	}
	for _, id := range c.Hypervisors() {
		h := c.Hosts[id].Fencing
		for _, n := range sortedKeys(h.Devices) {
			h.Devices[n].files(slices.Contains(h.InUse(), n), func(path string, kind fileKind, key string) {
				add(path, kind, deviceKey(id, n)+"."+key, "fencing.devices."+n+"."+key)
			})
		}
	}
	return uses
}

// files calls add for each file of a fence device. Driver-specific checks are skipped for an unused
// device, where a fault does no harm.
func (v Device) files(used bool, add func(path string, kind fileKind, key string)) {
	password := secretLine
	switch {
	case !used:
	case v.Driver == "ipmi":
		password = ipmiPassword
	case v.Driver == "redfish":
		password = redfishPassword
		add(v.Redfish.CAFile, caBundle, "redfish.ca_file")
	case v.Driver == "nfs" && len(v.NFS.Command) > 0:
		add(v.NFS.Command[0], executable, "nfs.command")
	case v.Driver == "ceph":
		add(v.Ceph.ProgramPath(), executable, "ceph.program")
		add(v.Ceph.Conf, programFile, "ceph.conf")
		add(v.Ceph.Keyring, programFile, "ceph.keyring")
	case v.Driver == "command":
		add(v.Command.Program, executable, "command.program")
	}
	add(v.PasswordFile, password, "password_file")
	add(v.KGFile, secretLine, "kg_file")
	add(v.NFS.KeyFile, secretLine, "nfs.key_file")
}
