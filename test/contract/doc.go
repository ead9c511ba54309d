// Package contract groups the tests that check the source tree against the project's rules: imports,
// compatibility with the former version, the manual, wording and the nightly script.
package contract
