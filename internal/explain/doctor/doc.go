// Package doctor implements the checks of 'haven doctor'. Each host collects [Facts] about itself, and
// [Examine] turns them into findings: what is wrong, why it matters and how to fix it. The package
// does no I/O.
package doctor
