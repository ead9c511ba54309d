package fencing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// onReadingValidFor is how long an "on", read while the host was running, verifies a device whose GUID cannot be
	// compared.
	onReadingValidFor = 10 * time.Minute
	// aliveWithin is how close to a reading a sign of life must be to show that the host was running then.
	aliveWithin = 10 * time.Second
	// It takes lifeSigns signs of life to contradict an "off", each at least lifeMargin after the "off" or
	// the previous sign. Messages of a dead host that were in flight, or buffered by a stalled reader,
	// arrive in one burst; only a live host keeps sending.
	lifeSigns  = 3
	lifeMargin = 2 * time.Second
	// noRebootWithin is too short for a server to lose its power and answer again.
	noRebootWithin = 5 * time.Second
)

// Trust decides whether one device's readings of one host may be a proof. It is pure: the caller
// passes in readings and signs of life.
//
// A device is trusted if it has the GUID recorded for the host, or reported "on" in the last ten
// minutes while the host was running. It is never trusted if:
//
//   - it shares an address or a GUID with another host's device (CrossCheck);
//   - it reported "off" between two answers of the host, and not "on" since;
//   - its GUID is not the one that was recorded;
//   - it reported "off" for a host that kept running in the same boot.
//
// The last two stay until an operator clears them.
type Trust struct {
	recorded      GUID
	guid          GUID // last one seen
	lastHadNoGUID bool // the last reading had none

	verifiedOn    Reading // the last "on" that was read while the host was running
	hasVerifiedOn bool    // verifiedOn is valid
	unverifiedOn  Reading // an "on" that waits for a sign of life close to it

	boot    haven.BootID // of the last sign of life
	aliveAt time.Time
	off     Reading      // an "off" that a later sign of life would contradict
	offBoot haven.BootID // the boot that it would be contradicted by, or empty
	signAt  time.Time    // of the last sign of life that counts against it
	signs   int

	lastProbeSent      time.Time // when the latest answered probe was sent
	probeSentBeforeOff time.Time // asked, as of the first "off" that no answered probe has followed yet
	offRead            time.Time // when that reading ended; zero if there is none
	falseOff           bool      // see Answered

	conflict string // of the configuration; ends with it
	distrust string // sticky
}

// Record sets the GUID that the ledger holds for the host. Empty, or a placeholder, means none.
func (t *Trust) Record(g GUID) {
	t.recorded = g.Clean()
	t.distrustIfGUIDChanged()
}

// Learned returns the GUID that is worth recording in the ledger: the one that
// came with an "on" while the host was running, if none is recorded yet.
func (t *Trust) Learned() (GUID, bool) {
	if t.recorded != "" || !t.hasVerifiedOn || t.verifiedOn.GUID == "" || t.conflict != "" || t.distrust != "" {
		return "", false
	}
	return t.verifiedOn.GUID, true
}

// Seen returns the last GUID that the device reported, if any.
func (t *Trust) Seen() GUID { return t.guid }

// Expected returns the GUID for [ExpectDevice]. It is empty if the device's last reading had none.
func (t *Trust) Expected() GUID {
	if t.lastHadNoGUID {
		return ""
	}
	return cmp.Or(t.recorded, t.guid)
}

// Conflict sets what CrossCheck found, or clears it when why is empty.
func (t *Trust) Conflict(why string) { t.conflict = why }

// Clear ends a lasting distrust at an operator's request. The last seen GUID becomes the recorded one, and
// is returned for the ledger.
func (t *Trust) Clear() GUID {
	t.distrust, t.falseOff = "", false
	t.offBoot = ""
	if t.guid != "" {
		t.recorded = t.guid
	}
	return t.recorded
}

// Distrusted returns why an operator must check the device, or "".
func (t *Trust) Distrusted() string { return t.distrust }

// Alive records a sign of life of this boot, which arrived at the given time of the reader's clock. Only
// what the host itself sent or wrote counts, not what others remember of it.
func (t *Trust) Alive(boot haven.BootID, at time.Time) {
	if boot != t.boot {
		t.falseOff, t.offRead = false, time.Time{}
	}
	if t.offBoot != "" && boot != t.offBoot {
		t.offBoot = "" // it booted again: the "off" may well have been true
	}
	if t.offBoot != "" && at.Sub(t.signAt) >= lifeMargin {
		t.signAt = at
		t.signs++
		if t.signs >= lifeSigns && t.distrust == "" {
			t.distrust = fmt.Sprintf("it reported off at %s, but the host was still running %s later without a reboot: it belongs to another host, or it is faulty",
				t.off.Finish.Format(time.TimeOnly), plain.Duration(at.Sub(t.off.Finish)))
		}
	}
	t.boot, t.aliveAt = boot, at
	// Its first sign of life often comes a moment after the first reading.
	if t.unverifiedOn.State == haven.PowerOn {
		t.recordOn(t.unverifiedOn)
	}
}

// Answered records that the host's agent or helper answered a probe. Unlike a report, an answer cannot
// be older than its request. So an "off" between two answers that are close together was false, and
// the device proves nothing until it reports "on" or the host reboots.
func (t *Trust) Answered(asked, answered time.Time) {
	if !t.offRead.IsZero() && asked.After(t.offRead) {
		t.falseOff = t.falseOff || answered.Sub(t.probeSentBeforeOff) <= noRebootWithin
		t.offRead = time.Time{}
	}
	t.lastProbeSent = asked
}

// recordOn accepts an "on" as verification if the host gave a sign of life close to it.
func (t *Trust) recordOn(on Reading) {
	t.unverifiedOn = on
	if t.boot != "" && on.Start.Sub(t.aliveAt).Abs() <= aliveWithin {
		t.verifiedOn, t.hasVerifiedOn, t.unverifiedOn = on, true, Reading{}
	}
}

// Meet records the GUID of the device that answered.
func (t *Trust) Meet(g GUID) {
	if g = g.Clean(); g != "" {
		t.guid = g
		t.distrustIfGUIDChanged()
	}
}

// Read records a successful reading.
func (t *Trust) Read(r Reading) {
	r.GUID = r.GUID.Clean()
	t.lastHadNoGUID = r.GUID == ""
	t.Meet(r.GUID)
	switch r.State {
	case haven.PowerOn:
		t.falseOff, t.offRead = false, time.Time{}
		t.recordOn(r)
	case haven.PowerOff:
		if t.offRead.IsZero() {
			t.probeSentBeforeOff, t.offRead = t.lastProbeSent, r.Finish
		}
		t.unverifiedOn = Reading{}
		if t.boot != "" && t.offBoot == "" {
			t.off, t.offBoot, t.signAt, t.signs = r, t.boot, r.Finish, 0
		}
	case haven.PowerUnknown:
	}
}

func (t *Trust) distrustIfGUIDChanged() {
	if t.recorded != "" && t.guid != "" && t.recorded != t.guid && t.distrust == "" {
		t.distrust = fmt.Sprintf("its GUID changed from %s to %s: another device has its address, or the BMC was replaced", t.recorded, t.guid)
	}
}

// Judge reports whether an "off", first read at firstOff from a device with this GUID, may be a proof, and
// why.
func (t *Trust) Judge(firstOff time.Time, guid GUID) (bool, string) {
	guid = guid.Clean()
	switch {
	case t.conflict != "":
		return false, t.conflict
	case t.distrust != "":
		return false, t.distrust + "; after checking the device, clear this with 'haven host trust-bmc'"
	case t.falseOff:
		return false, "it reported off while the host was answering, and has not reported on since"
	case t.recorded != "" && guid != "" && guid != t.recorded:
		return false, "its GUID differs from the recorded one"
	case t.recorded != "" && guid == t.recorded:
		return true, "BMC identity verified"
	case !t.hasVerifiedOn:
		return false, "identity not verified: it has no recorded GUID and has never reported on while the host was running"
	case t.verifiedOn.GUID != "" && guid != "" && t.verifiedOn.GUID != guid:
		return false, "its GUID changed after it last reported on"
	}
	if age := firstOff.Sub(t.verifiedOn.Finish); age > onReadingValidFor {
		return false, fmt.Sprintf("identity not verified: it has no recorded GUID and last reported on %s earlier, which is too long ago", plain.Duration(age))
	}
	return true, fmt.Sprintf("it reported on %s earlier, while the host was running", plain.Duration(firstOff.Sub(t.verifiedOn.Finish)))
}

// Station is one configured device of one host, for CrossCheck.
type Station struct {
	Host    haven.HostID
	Key     string // names the device; unique
	Address string // normalised address and port
	GUID    GUID   // as recorded or seen last, or empty
	// UUID is the host's DMI product UUID, or empty.
	UUID string
	// Accepted is set if an operator confirmed that the device belongs to this host.
	Accepted bool
}

// CrossCheck compares all configured devices with each other and returns, by
// key, why some of them must not be taken for a proof: an address that is
// configured for two hosts, one device that answers at two hosts' addresses,
// a device whose GUID is another host's UUID and not its own host's.
func CrossCheck(stations []Station) map[string]string {
	found, at := map[string]string{}, map[string][]Station{}
	for _, s := range stations {
		at[s.Address] = append(at[s.Address], s)
	}
	for _, a := range stations {
		var whys []string
		others := stations
		if a.GUID == "" { // As with all of them when an agent starts.
			others = at[a.Address]
		}
		for _, b := range others {
			if b.Host == a.Host {
				continue
			}
			switch {
			case a.Address == b.Address:
				whys = append(whys, fmt.Sprintf("its address %s is also configured for %s", a.Address, b.Host))
			case a.GUID != "" && a.GUID == b.GUID:
				whys = append(whys, fmt.Sprintf("its GUID %s is also that of the device of %s", a.GUID, b.Host))
			case a.GUID.MatchesUUID(b.UUID) == haven.Yes && a.GUID.MatchesUUID(a.UUID) != haven.Yes:
				whys = append(whys, fmt.Sprintf("its GUID is the UUID of %s", b.Host))
			}
		}
		if len(whys) > 0 {
			slices.Sort(whys)
			found[a.Key] = strings.Join(slices.Compact(whys), "; ")
		}
	}
	return found
}
