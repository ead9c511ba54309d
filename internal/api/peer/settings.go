package peer

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Paths of the calls about settings.
const (
	PathSettingsFetch = "/v1/agent/settings"
	PathSettingsCheck = "/v1/agent/settings/check"
	PathSettingsFiles = "/v1/agent/settings/files"
)

// SettingsID identifies one version of the cluster's settings. It is zero for a configuration file.
type SettingsID struct {
	ledger.Stamp
	Digest string `json:"digest"`
}

// SettingsState is what a host reports about its settings.
type SettingsState struct {
	Runs SettingsID `json:"runs,omitzero"`
	// Problem is why it cannot use or save the latest version that it has seen.
	Problem string `json:"problem,omitempty"`
	// Restart lists keys that take effect only when its agent restarts.
	Restart []string `json:"restart,omitempty"`
	// BadFile is the error in the host's configuration file that would keep its agent from starting again, or
	// empty.
	BadFile string `json:"bad_file,omitempty"`
}

// Settings is one version of the settings, with sealed secrets.
type Settings struct {
	ID SettingsID `json:"id"`
	// Partial means that only the differences from the caller's version are listed. An empty value
	// then removes the key or secret.
	Partial bool              `json:"partial,omitempty"`
	Seed    bool              `json:"seed,omitempty"`
	Values  map[string]string `json:"values,omitempty"`
	Secrets map[string][]byte `json:"secrets,omitempty"`
}

// SettingsCheck asks a host whether it could run a change.
type SettingsCheck struct {
	Base    ledger.Stamp           `json:"base"`
	Changes []client.SettingChange `json:"changes"`
}

// SettingsVerdict answers a SettingsCheck. Refusal is empty if the host could run the change.
type SettingsVerdict struct {
	Refusal string `json:"refusal,omitempty"`
}

// FilesRequest asks a host about its configuration file and secret files.
type FilesRequest struct {
	// Salt keys the digests of the secrets. Expect is the caller's digest of all of them.
	Salt   []byte `json:"salt"`
	Expect string `json:"expect"`
}

// Files describes a host's configuration file.
type Files struct {
	// Problem is why the file cannot be adopted, or empty.
	Problem string `json:"problem,omitempty"`
	// Shared has a fingerprint of each section.
	Shared map[string]string `json:"shared,omitempty"`
	// Secrets has a digest of each secret file by path, empty if it cannot be read. It is omitted
	// if all are as the caller expects.
	Secrets map[string]string `json:"secrets,omitempty"`
}
