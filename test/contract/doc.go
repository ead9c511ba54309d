// Package contract groups the tests that check the source tree against the project's rules: imports,
// compatibility with the former version, the manual, wording and the scripts that run the tests.
package contract
