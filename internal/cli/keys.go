package cli

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// keyBytes makes gossip use AES-256.
const keyBytes = 32

const defaultKeyFile = "/etc/haven/gossip.key"

func (a *app) keys() *cobra.Command {
	return group("keys", "Create and rotate gossip keys",
		"  haven keys generate ./gossip.key\n  haven keys list\n  haven keys rotate",
		a.keysGenerate(), a.keysShow(), a.keysList(), a.keysRotate(), a.keysInstall(), a.keysUse(), a.keysRemove())
}

func (a *app) keysGenerate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "generate [FILE]", Short: "Create a gossip key", Args: cobra.MaximumNArgs(1),
		Long: `Create a gossip key of 32 random bytes in a file that only its owner can read
(default: gossip.key_file). Every host needs the same file, because hosts with
different keys cannot gossip. An existing file is overwritten only with
--replace.`,
		Example: "  haven keys generate\n  haven keys generate ./gossip.key",
	}
	replace := cmd.Flags().Bool("replace", false, "overwrite an existing file; every host then needs the new one")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		path := a.keyFile(args)
		key := make([]byte, keyBytes)
		if _, err := rand.Read(key); err != nil {
			return fmt.Errorf("cannot generate a key: %w", err)
		}
		if err := writeSecret(path, base64.StdEncoding.EncodeToString(key)+"\n", *replace); err != nil {
			return err
		}
		info := keyInfo{Number: 1, Bits: len(key) * 8, Fingerprint: seal.KeyID(key), Encrypts: true}
		if a.json() {
			return a.printJSON(keyFile{path, []keyInfo{info}})
		}
		a.printf("%s: a new key, fingerprint %s. Copy the file to every host.\n", path, info.Fingerprint)
		return nil
	}
	return cmd
}

type keyFile struct {
	File string    `json:"file"`
	Keys []keyInfo `json:"keys"`
}

// keyInfo describes a key without revealing it.
type keyInfo struct {
	Number      int    `json:"number"`
	Bits        int    `json:"bits"`
	Fingerprint string `json:"fingerprint"`
	Encrypts    bool   `json:"encrypts"` // the others only decrypt
}

func (a *app) keysShow() *cobra.Command {
	return &cobra.Command{
		Use: "show [FILE]", Short: "Show the fingerprints of the keys in a file", Args: cobra.MaximumNArgs(1),
		Long: `Show the fingerprints of the keys in a file (default: gossip.key_file of the
configuration), so that the files of two hosts can be compared. The keys
themselves are never shown. The first encrypts; all decrypt.`,
		Example: "  haven keys show\n  haven keys show ./gossip.key",
		RunE: func(_ *cobra.Command, args []string) error {
			path := a.keyFile(args)
			infos, err := a.readKeys(path)
			if err != nil {
				return err
			}
			if a.json() {
				return a.printJSON(keyFile{path, infos})
			}
			t := newTable("KEY", "BITS", "FINGERPRINT", "USE")
			for _, k := range infos {
				use := "decrypts"
				if k.Encrypts {
					use = "encrypts and decrypts"
				}
				t.row([]string{fmt.Sprint(k.Number), fmt.Sprint(k.Bits), k.Fingerprint, use})
			}
			a.printTable(t)
			return nil
		},
	}
}

func (a *app) keyFile(args []string) string {
	if len(args) > 0 {
		return args[0]
	}
	if c := a.readConfig(); c != nil {
		return c.Gossip.KeyFile
	}
	return defaultKeyFile
}

func (a *app) readKeys(path string) ([]keyInfo, error) {
	lines, warning, err := config.LoadSecrets(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the keys: %w", err)
	}
	if warning != "" {
		a.warnf("%s", warning)
	}
	var infos []keyInfo
	for i, l := range lines {
		key, err := base64.StdEncoding.DecodeString(l.Reveal())
		if err != nil || (len(key) != 16 && len(key) != 24 && len(key) != 32) {
			return nil, fmt.Errorf("key %d in %s is not 16, 24 or 32 bytes in base64", i+1, path)
		}
		infos = append(infos, keyInfo{Number: i + 1, Bits: len(key) * 8, Fingerprint: seal.KeyID(key), Encrypts: i == 0})
	}
	if len(infos) == 0 {
		return nil, fmt.Errorf("%s contains no keys", path)
	}
	return infos, nil
}

// writeSecret atomically writes a file of mode 0600.
func writeSecret(path, text string, replace bool) error {
	err := atomicfile.WriteWith(path, []byte(text), atomicfile.Options{TempPrefix: ".haven-", KeepExisting: !replace, Sync: atomicfile.SyncContent})
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists; use --replace to overwrite it", path)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
