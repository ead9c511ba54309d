// Package real groups the tests against other systems: kernels, storage, cloud managers, package
// managers and a browser. It also has their set-up scripts, and the fakes that follow their source.
package real
