// Package testkit groups the support for tests: the simulator, in-process clusters, the demo and fakes.
// No program that is installed on a host links any of it.
package testkit
