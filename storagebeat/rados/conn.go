//go:build ceph

package rados

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	ceph "github.com/ceph/go-ceph/rados"

	"github.com/haven-ha/haven/storagebeat"
)

// session is a connection to a Ceph cluster. It connects on first use, and reconnects
// after an error that may have broken the connection.
type session struct {
	place Place
	conf  string
	user  string

	conn          *ceph.Conn
	io            *ceph.IOContext
	limit         time.Duration // operation timeout currently set in librados
	broken        bool          // the next operation must reconnect
	timeoutsSince time.Time     // start of the current run of timeouts; zero if Ceph responds
}

const (
	// defaultTimeout applies when the context has no deadline.
	defaultTimeout = 30 * time.Second
	// connectTime bounds a connection attempt. The attempt continues after its operation
	// has timed out, so that the next operation can use the connection.
	connectTime = 20 * time.Second
	// renewAfter is how long timeouts must last before the connection is replaced. Until
	// then librados is left to recover, which is cheaper and more reliable.
	renewAfter = time.Minute
)

// callTimeout returns the timeout for the next librados call: 90% of the time left in ctx, so
// that there is time to reply. Librados takes whole seconds, and 0 would disable the timeout.
func callTimeout(ctx context.Context) time.Duration {
	end, ok := ctx.Deadline()
	if !ok {
		return defaultTimeout
	}
	left := time.Until(end)
	return max((left - left/10).Truncate(time.Second), time.Second)
}

// openPool connects if necessary, sets the timeouts for the next call, and returns the
// pool's I/O context.
func (s *session) openPool(ctx context.Context) (*ceph.IOContext, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if s.broken {
		s.close()
	}
	if s.conn == nil {
		if err := s.connect(ctx); err != nil {
			return nil, fmt.Errorf("connect to Ceph: %w", s.noteError(err))
		}
	}
	if err := s.setTimeouts(ctx); err != nil {
		return nil, err
	}
	if s.io == nil {
		pool, err := s.conn.OpenIOContext(s.place.Pool)
		if errors.Is(err, ceph.ErrNotFound) {
			return nil, fmt.Errorf("there is no pool %q: %w", s.place.Pool, storagebeat.ErrNoIdentity)
		}
		if err != nil {
			return nil, fmt.Errorf("open pool %s: %w", s.place.Pool, s.noteError(err))
		}
		pool.SetNamespace(s.place.Namespace)
		s.io = pool
	}
	return s.io, ctx.Err()
}

func (s *session) connect(ctx context.Context) error {
	conn, err := ceph.NewConn()
	if s.user != "" {
		conn, err = ceph.NewConnWithUser(s.user)
	}
	if err != nil {
		return err
	}
	if s.conf != "" {
		err = conn.ReadConfigFile(s.conf)
	} else {
		err = conn.ReadDefaultConfigFile()
	}
	if err != nil {
		return fmt.Errorf("read Ceph configuration %s: %w", s.conf, err)
	}
	limit := callTimeout(ctx)
	for option, value := range map[string]string{
		"client_mount_timeout": seconds(connectTime), "rados_mon_op_timeout": seconds(limit), "rados_osd_op_timeout": seconds(limit),
		// The store's child process has no log. Its parent logs the returned errors.
		"log_to_stderr": "false", "log_file": "", "admin_socket": "",
	} {
		if err := conn.SetConfigOption(option, value); err != nil {
			return fmt.Errorf("set %s: %w", option, err)
		}
	}
	if err := conn.Connect(); err != nil {
		return err
	}
	s.conn, s.limit, s.broken, s.timeoutsSince = conn, limit, false, time.Time{}
	return nil
}

// setTimeouts updates the timeouts of librados, which reads them at the start of each
// operation.
func (s *session) setTimeouts(ctx context.Context) error {
	limit := callTimeout(ctx)
	if limit == s.limit {
		return nil
	}
	for _, option := range []string{"rados_osd_op_timeout", "rados_mon_op_timeout"} {
		if err := s.conn.SetConfigOption(option, seconds(limit)); err != nil {
			return fmt.Errorf("set %s: %w", option, err)
		}
	}
	s.limit = limit
	return nil
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }

// noteError records the effect of err on the connection and returns err, with ErrTimeout
// added to a timeout. Ordinary results such as ENOENT keep the connection. Other errors
// mark it as broken, because it may never work again, as when Ceph has blocklisted it.
func (s *session) noteError(err error) error {
	switch errnoOf(err) {
	case 0, int(syscall.ENOENT), int(syscall.EEXIST), int(syscall.ENOSPC), int(syscall.EDQUOT), int(syscall.EOPNOTSUPP), compareFailed:
		return err
	case int(syscall.ETIMEDOUT):
		if s.timeoutsSince.IsZero() {
			s.timeoutsSince = time.Now()
		}
		s.broken = s.broken || time.Since(s.timeoutsSince) > renewAfter
		return fmt.Errorf("%w: %w", err, storagebeat.ErrTimeout)
	}
	s.broken = true
	return err
}

// compareFailed is the value that code returns for any failed CmpExt.
const compareFailed = 4095

// errnoOf returns the positive errno in a librados error, or 0 if err has none.
func errnoOf(err error) int {
	var coded interface{ ErrorCode() int }
	if !errors.As(err, &coded) {
		return 0
	}
	// A failed CmpExt returns -4095 minus the offset of the mismatch.
	return min(-coded.ErrorCode(), compareFailed)
}

// closePool makes the next operation look up the pool by name again, in case the pool
// has been recreated.
func (s *session) closePool() {
	if s.io != nil {
		s.io.Destroy()
		s.io = nil
	}
}

func (s *session) close() {
	s.closePool()
	if s.conn != nil {
		s.conn.Shutdown()
		s.conn = nil
	}
	s.broken = false
}
