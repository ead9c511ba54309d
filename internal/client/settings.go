package client

import (
	"time"

	"github.com/haven-ha/haven"
)

// Routes of the cluster's settings. PathConfig shows them (GET) and changes them (POST).
const (
	PathConfig         = "/v1/config"
	PathConfigKeys     = "/v1/config/keys"
	PathConfigHistory  = "/v1/config/history"
	PathConfigRollback = "/v1/config/rollback"
	PathConfigAdopt    = "/v1/config/adopt"
)

// MaxSettingsBytes bounds a request that carries settings.
const MaxSettingsBytes = 8 << 20

// Where a cluster keeps its settings.
const (
	SourceLedger = "ledger"
	SourceFile   = "file" // each host's haven.yaml; they cannot be changed through the API
)

// Where the value of a setting comes from.
const (
	OriginDefault = "default"
	OriginProfile = "profile" // the default of detection.profile
	OriginFile    = "file"    // a local key of the agent that answers
	OriginCluster = "cluster"
	OriginHost    = "host"
)

// Settings are the cluster's settings, or those that apply to one host.
type Settings struct {
	Source  string       `json:"source"`  // ledger or file
	Version uint64       `json:"version"` // 0 if the source is the file
	Host    haven.HostID `json:"host,omitempty"`
	// Stale means that no master answered, and that these are the settings of the agent that did.
	Stale bool `json:"stale,omitempty"`
	// Waiting is why the previous timing or a removed store still applies, if it does.
	Waiting string `json:"waiting,omitempty"`
	// Values holds every key that is set, for the cluster or for any host. Changes refer to these keys.
	Values map[string]string `json:"values"`
	// Effective lists the values in force, including defaults, by key.
	Effective []Setting      `json:"effective"`
	Secrets   []StoredSecret `json:"secrets"`
	Hosts     []HostSettings `json:"hosts"`
}

// Setting is one value in force.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"` // default, profile, cluster, host or file
	// Inherited is the value that a host would have without its override.
	Inherited string `json:"inherited,omitempty"`
}

// StoredSecret describes a secret. Its value cannot be read through the API.
type StoredSecret struct {
	Name    string `json:"name"`
	Version uint64 `json:"version"` // of the settings in which its value was last set
	Used    bool   `json:"used"`    // a setting refers to it
}

// HostSettings is the version of the settings that a host runs.
type HostSettings struct {
	Host    haven.HostID `json:"host"`
	Version uint64       `json:"version"`
	Current bool         `json:"current"`
	// Silent means that the master has no recent report from the host.
	Silent bool `json:"silent,omitempty"`
	// Problem is why the host cannot use or save the latest version.
	Problem string `json:"problem,omitempty"`
	// Restart lists keys that take effect only when the host's agent restarts.
	Restart []string `json:"restart,omitempty"`
}

// SettingKey describes a key that can be set. A * in it stands for a name.
type SettingKey struct {
	Key     string   `json:"key"`
	Type    string   `json:"type"`
	About   string   `json:"about,omitempty"`
	Default string   `json:"default,omitempty"`
	Allowed []string `json:"allowed,omitempty"`
	Range   string   `json:"range,omitempty"`
	Secret  bool     `json:"secret,omitempty"`   // the value is secret:NAME, or a file
	PerHost bool     `json:"per_host,omitempty"` // a host may override it
	Admin   bool     `json:"admin,omitempty"`    // changing it needs the admin role
}

// SettingsAct asks for a change of the settings. Force skips the test of changed fence devices.
type SettingsAct struct {
	Act
	// Base is the version that the change was prepared from; it is refused if there is a newer one.
	// With 0, it applies to whichever version is current.
	Base uint64            `json:"base,omitempty"`
	Set  map[string]string `json:"set,omitempty"`
	// Changes are applied before Unset and Set. They need canonical keys, and are refused if an old
	// value does not match.
	Changes []SettingChange `json:"changes,omitempty"`
	// Unset removes keys, each with all keys below it.
	Unset []string `json:"unset,omitempty"`
	// Replace removes every key that is not in Set.
	Replace bool `json:"replace,omitempty"`
	// Secrets sets secrets by name, and RemoveSecrets deletes them.
	Secrets       map[string]string `json:"secrets,omitempty"`
	RemoveSecrets []string          `json:"remove_secrets,omitempty"`
	// DryRun validates the change without testing fence devices or committing it.
	DryRun bool `json:"dry_run,omitempty"`
}

// RollbackAct asks for the values of an earlier version, as a new version. Secrets keep their values.
type RollbackAct struct {
	Act
	Base   uint64 `json:"base,omitempty"`
	To     uint64 `json:"version"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// AdoptAct asks to move the settings from the hosts' files into the ledger.
type AdoptAct struct {
	Act
	DryRun bool `json:"dry_run,omitempty"`
}

// SettingChange is the change of one key. Old is empty if it was not set, and New if it is removed.
type SettingChange struct {
	Key string `json:"key"`
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
}

// SettingsResult is the outcome of a change.
type SettingsResult struct {
	// Version is the new version, or the current one after a dry run or if nothing changed.
	Version   uint64          `json:"version"`
	Committed bool            `json:"committed"`
	Changes   []SettingChange `json:"changes"`
	Secrets   []string        `json:"secrets,omitempty"` // the names of those set or removed
	Warnings  []string        `json:"warnings,omitempty"`
	// Pending lists the hosts that did not run the new version within a few seconds.
	Pending []HostSettings `json:"pending,omitempty"`
}

// SettingsRevision is one entry in the history of the settings.
type SettingsRevision struct {
	ID      string    `json:"id"` // the version, as text
	Version uint64    `json:"version"`
	At      time.Time `json:"at"`
	By      string    `json:"by"`
	Reason  string    `json:"reason,omitempty"`
	// Kind is change, rollback, adopt, init, recover or reseal.
	Kind    string          `json:"kind"`
	Changes []SettingChange `json:"changes"`
	Secrets []string        `json:"secrets,omitempty"` // the names of those set or removed
}
