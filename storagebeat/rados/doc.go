// Package rados implements a heartbeat store in a Ceph pool, through librados and
// without a mount. The store needs the build tag ceph, and with it cgo and librados.
// Without the tag, the package only parses store locations.
//
// A pool, or one namespace of it, holds these objects:
//
//	haven.identity            the store's identity; its omap lists the records
//	haven.heartbeat.HOST.agent     the agent's heartbeat
//	haven.heartbeat.HOST.helper    the helper's heartbeat
//	haven.heartbeat.HOST.mailbox   the host's poison pill, if one was ever written
//	haven.check.RANDOM        a temporary object for a test write
//
// Each object is written atomically, so a record is never torn. Readers find the
// records through the omap, because the cost of listing a pool grows with its
// contents. The identity and its omap are replaced in one operation, so a recreated
// store has no old records. Erasure-coded pools have no omap and are rejected.
//
// Librados has no timeout by default, so each call is given the time left in its
// context, in whole seconds. An operation that runs late returns a timeout but
// continues in the background, and the next operation waits for it. This keeps the
// store's child process and its connection alive. Otherwise a connection attempt that
// takes longer than one heartbeat could never succeed. If librados hangs despite its
// timeouts, the child process is killed, as with any other store.
package rados

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// The options of a store of this type; see storagebeat.OpenOptions.
const (
	// OptionConf is the path of Ceph's configuration file; without it the usual
	// places are searched.
	OptionConf = "ceph_conf"
	// OptionUser is the Ceph user without the prefix "client."; by default admin.
	OptionUser = "ceph_user"
)

// Place is the location of a store.
type Place struct {
	Pool      string
	Namespace string // empty for the default namespace
}

// namePattern is stricter than Ceph, so that names are easy to type and print.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)

func isName(s string) bool { return len(s) <= 128 && namePattern.MatchString(s) }

// ParsePlace reads POOL or POOL/NAMESPACE.
func ParsePlace(s string) (Place, error) {
	pool, namespace, named := strings.Cut(s, "/")
	if !isName(pool) {
		return Place{}, fmt.Errorf("pool %q: want letters, digits, dots, dashes and underscores", pool)
	}
	if named && !isName(namespace) {
		return Place{}, fmt.Errorf("namespace %q: want letters, digits, dots, dashes and underscores", namespace)
	}
	return Place{pool, namespace}, nil
}

// String returns the form that ParsePlace accepts.
func (p Place) String() string {
	if p.Namespace == "" {
		return p.Pool
	}
	return p.Pool + "/" + p.Namespace
}

// ErrNotBuilt is returned when this program was built without Ceph.
var ErrNotBuilt = errors.New("this build has no Ceph support; build with -tags ceph")
