//go:build !linux

package netx

import "syscall"

func useSmallSegments(string, string, syscall.RawConn) error { return nil }
