package service

import (
	"time"

	"golang.org/x/sys/unix"
)

// Boottime reads a monotonic clock that also counts while the machine is suspended.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // the clock is there since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}
