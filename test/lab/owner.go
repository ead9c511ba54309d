package lab

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// WatchOwner returns a function, to be called once, that fails if the owner or mode of the VM's
// image has been set since, however briefly. The lab's storage lets a guest go on writing to an
// image that it no longer owns, but NFS does not.
func (g *Guest) WatchOwner() (unchanged func() error, err error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if _, err := unix.InotifyAddWatch(fd, g.Image(), unix.IN_ATTRIB); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return func() error {
		defer unix.Close(fd) //nolint:errcheck // opened for reading
		_, err := unix.Read(fd, make([]byte, unix.SizeofInotifyEvent))
		if errors.Is(err, unix.EAGAIN) {
			return nil
		}
		return errors.Join(fmt.Errorf("the owner or mode of %s was changed", g.DiskPath()), err)
	}, nil
}
