// Package config parses and validates a host's own file, haven.yaml, and the cluster's [Settings].
//
// Local keys, such as the data directory and the certificate paths, always come from the file; see
// [IsLocal]. In a managed cluster, the settings are in the ledger (the state that Raft replicates),
// and each host loads them from its [Cache]. In a file-based cluster, they are in the file too. [Live]
// holds the configuration that a running process uses.
//
// Parsing is strict: unknown keys, duplicate keys and missing values are errors, and ranges and the
// relations between values are checked. Problems are reported together, each with its location and
// advice on how to fix it.
//
// Each key is declared once, with its range and description, in the keys method of its section; start
// in keys.go. [Default] supplies the defaults. docs/reference/configuration.md is generated from both.
//
// A key for a secret names a file, a systemd credential or a secret that the cluster stores; see
// [Secrets]. The exception is a fence agent's options, which a host's own file may hold in clear.
package config
