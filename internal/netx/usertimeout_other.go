//go:build !linux

package netx

import (
	"errors"
	"syscall"
	"time"
)

func setUserTimeout(syscall.RawConn, time.Duration) error { return errors.ErrUnsupported }
