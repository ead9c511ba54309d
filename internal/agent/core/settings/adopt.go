package settings

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// adopt moves the settings from files into the ledger. It commits the master's configuration file and secret
// files as version 1, provided that every host has identical ones.
func (st *Store) adopt(ctx context.Context, q Request) (client.SettingsResult, error) {
	release, err := acquire(ctx, st.changeLock)
	if err != nil {
		return client.SettingsResult{}, err
	}
	defer release()
	switch base, err := st.baseForChange(ctx); {
	case err != nil:
		return client.SettingsResult{}, err
	case base != nil:
		return client.SettingsResult{Version: base.Version, Changes: []client.SettingChange{}, Warnings: []string{"the settings are in the ledger already"}}, nil
	}
	cfg := st.d.Config.Current()
	files := readSecretFiles(cfg.Settings())
	if found := st.compareFiles(ctx, cfg, files); len(found) > 0 {
		return client.SettingsResult{}, api.Refused("every host must answer, and have the same settings and secret files as the master, %s. %s", st.d.Host, found)
	}
	p := &Proposal{Request: q, Version: 1, Old: cfg, kind: ledger.RevisionAdopt}
	if err := st.propose(p, config.Cache{}, p.importSecrets(cfg.Settings(), files)); err != nil {
		return client.SettingsResult{}, err
	}
	if err := st.guard(ctx, p); err != nil {
		return client.SettingsResult{}, err
	}
	p.warnOfAdoption()
	return st.commitProposal(ctx, p)
}

// warnOfAdoption adds warnings about sensitive values that the ledger will hold unencrypted, and about programs
// that are allowed only because the configuration file still names them.
func (p *Proposal) warnOfAdoption() {
	if keys := maskedKeys(p.Cache.Settings); len(keys) > 0 {
		p.Warnings = append(p.Warnings, "the ledger and its backups hold these values in clear; check that none contains a credential: "+plain.JoinAtMost(keys, maxNamed))
	}
	if len(p.New.AllowedByFileOnly()) > 0 {
		p.Warnings = append(p.Warnings, p.New.FileTrimmingAdvice())
	}
}

// secretFiles holds the content of secret files by path. One that cannot be read has the zero value.
type secretFiles map[string]config.Secret

func readSecretFiles(s config.Settings) secretFiles {
	files := secretFiles{}
	for key, path := range s {
		if _, read := files[path]; !read && filepath.IsAbs(path) && config.NamesSecretFile(key) {
			files[path], _, _ = config.LoadSecret(path)
		}
	}
	return files
}

func (f secretFiles) digests(salt []byte) map[string]string {
	all := map[string]string{}
	for path, secret := range f {
		if all[path] = ""; !secret.IsZero() {
			mac := hmac.New(sha256.New, salt)
			_, _ = mac.Write([]byte(secret.Reveal())) // never fails
			all[path] = hex.EncodeToString(mac.Sum(nil)[:16])
		}
	}
	return all
}

// ServeFiles describes this host's configuration file and secret files to the master.
func (st *Store) ServeFiles(_ context.Context, _ haven.HostID, q peer.FilesRequest) (peer.Files, error) {
	cfg := st.d.Config.Current()
	f := peer.Files{Shared: cfg.SectionFingerprints(), Problem: st.fileProblem(cfg)}
	if digests := readSecretFiles(cfg.Settings()).digests(q.Salt); evidence.Fingerprint(digests) != q.Expect {
		f.Secrets = digests
	}
	return f, nil
}

// fileProblem returns why adopting the running configuration would lose an edit of the file, or "".
func (st *Store) fileProblem(running *config.Config) string {
	if st.d.ReadFile == nil {
		return ""
	}
	switch file, err := st.configDisk.read(st.d.ReadFile); {
	case err != nil:
		return "its file is not valid: " + problemsOnOneLine(err)
	case file.Fingerprint() != running.Fingerprint():
		return "its file was edited after its agent started; restart havend there"
	}
	return ""
}

// compareFiles returns how each host differs from the master.
func (st *Store) compareFiles(ctx context.Context, cfg *config.Config, files secretFiles) findings {
	q := peer.FilesRequest{Salt: []byte(rand.Text())}
	shared, digests := cfg.SectionFingerprints(), files.digests(q.Salt)
	q.Expect = evidence.Fingerprint(digests)
	return askAll(ctx, cfg.HostIDs(), func(ctx context.Context, id haven.HostID) string {
		f, err := st.d.Peers.SettingsFiles.Call(ctx, id, q)
		switch sections := differing(shared, f.Shared); {
		case err != nil:
			return "no answer; start its agent, or remove the host"
		case f.Problem != "":
			return clip(f.Problem)
		case len(sections) > 0:
			return "its file differs in " + plain.JoinAtMost(sections, maxNamed)
		case f.Secrets != nil:
			return "these files differ there or cannot be read: " + plain.JoinAtMost(differing(digests, f.Secrets), maxNamed)
		}
		return ""
	})
}

func differing(a, b map[string]string) []string {
	return slices.DeleteFunc(allKeys(a, b), func(key string) bool { return a[key] == b[key] })
}

// importSecrets adds the secret files to the request, and returns settings that name them as secrets.
func (p *Proposal) importSecrets(s config.Settings, files secretFiles) config.Settings {
	names := map[string]string{}
	p.Request.Secrets = map[string]config.Secret{}
	maps.Copy(p.Request.Secrets, p.Old.InlineSecrets())
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if files[path].IsZero() && path == s["platform.clouds_file"] {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s is not one line, so it stays a file that every host needs", path))
			continue
		}
		if files[path].IsZero() {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s is missing, or is not a secret on one line, so the settings still name that file: keep it on every host", path))
			continue
		}
		name := secretNameOf(path)
		for n := 2; !p.Request.Secrets[name].IsZero(); n++ {
			name = fmt.Sprintf("%s-%d", secretNameOf(path), n)
		}
		names[path], p.Request.Secrets[name] = name, files[path]
	}
	s = maps.Clone(s)
	for key, value := range s {
		if name := names[value]; name != "" && config.NamesSecretFile(key) {
			s[key] = config.SecretPrefix + name
		}
	}
	return s
}

// maxImportedName leaves room for a number within the length of a secret's name.
const maxImportedName = 100

// secretNameOf derives a secret's name from its file's.
func secretNameOf(path string) string {
	name := config.CleanSecretName(strings.ToLower(filepath.Base(path)))
	return name[:min(len(name), maxImportedName)]
}
