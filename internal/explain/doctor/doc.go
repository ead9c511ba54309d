// Package doctor says what is wrong with a cluster, or doubtful, and what to do about
// it. It is pure: others gather the facts, each host those about itself, and it
// turns them into findings. Nothing here waits, asks or changes anything.
package doctor
