package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Reservation is a host's SCSI persistent reservation, as configured for fence_scsi or fence_mpath.
type Reservation struct {
	Devices []string
	Key     uint64
	// Reader is the program with which the agent reads the reservations.
	Reader string
}

// Reservation returns the registration that the device removes. It returns false for other
// programs, and if the options do not name the devices and the key.
func (c Command) Reservation() (Reservation, bool) {
	if !c.usesReservations() {
		return Reservation{}, false
	}
	r := Reservation{Reader: cmp.Or(c.option("sg_persist_path"), "/usr/bin/sg_persist")}
	if c.multipath() {
		r.Reader = cmp.Or(c.option("mpathpersist_path"), "/usr/sbin/mpathpersist")
	}
	r.Devices = strings.FieldsFunc(c.option("devices"), func(r rune) bool { return r == ',' || r == ' ' })
	key, err := strconv.ParseUint(strings.TrimPrefix(strings.ToLower(c.reservationKey()), "0x"), 16, 64)
	r.Key = key
	return r, err == nil && key != 0 && len(r.Devices) > 0 && filepath.IsAbs(r.Reader)
}

func (c Command) multipath() bool { return filepath.Base(c.Program) == "fence_mpath" }

// usesReservations reports whether the program is fence_scsi or fence_mpath, configured so that its status
// action proves that the host is cut off from storage.
func (c Command) usesReservations() bool {
	if filepath.Base(c.Program) != "fence_scsi" && !c.multipath() {
		return false
	}
	confirmsByStatus := c.Words.Status != "" && c.OffCompletionTimeout() == 0
	return c.Style == "fence-agents" && c.Proves == ProvesStorage && confirmsByStatus
}

func (c Command) reservationKey() string {
	if c.multipath() {
		return cmp.Or(c.option("key"), c.option("plug"), c.option("port"))
	}
	return c.option("key")
}

// option returns an option of a fence agent, which accepts dashes for underscores.
func (c Command) option(name string) string {
	for _, given := range sortedKeys(c.Options) {
		if strings.ReplaceAll(given, "-", "_") == name {
			return c.Options[given]
		}
	}
	return ""
}

// reservationFault returns the first reason why fence_scsi or fence_mpath cannot be used in
// fencing.storage.
func reservationFault(n string, c Command) fault {
	agent := filepath.Base(c.Program)
	if agent != "fence_scsi" && !c.multipath() {
		return fault{}
	}
	r, complete := c.Reservation()
	key := c.reservationKey()
	if !c.multipath() {
		key = strings.TrimLeft(key, "0") // as fence_scsi does
	}
	switch {
	case c.Style != "fence-agents":
		return fault{"command.style", fmt.Sprintf("device %s runs %s with arguments, so Haven cannot verify its reservations", n, agent), "use style: fence-agents, with the options devices and key"}
	case len(r.Devices) == 0 || slices.ContainsFunc(r.Devices, func(d string) bool { return !filepath.IsAbs(d) }):
		return fault{"command.options.devices", fmt.Sprintf("device %s does not name its LUNs", n), "set the option devices to their absolute paths, separated by commas"}
	case r.Key == 0 || key != strconv.FormatUint(r.Key, 16):
		return fault{
			"command.options.key", fmt.Sprintf("%q is not a key that %s can find on a LUN (device %s)", c.reservationKey(), agent, n),
			"give each host its own option key: 1 to 16 hexadecimal digits in lower case, without 0x or leading zeros",
		}
	case !complete:
		return fault{"command.options", fmt.Sprintf("%s is not an absolute path (device %s)", r.Reader, n), "write the program's full path"}
	}
	return fault{}
}
