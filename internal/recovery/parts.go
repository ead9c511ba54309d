package recovery

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// stepContext is all that the parts of a Machine share: the configuration, the input and
// output of the current step, and the acts in flight.
type stepContext struct {
	cfg Config

	// These are set at the start of each step.
	now     time.Time
	in      Input
	out     Output
	hostIDs []haven.HostID // in the ledger, sorted
	vmIDs   []haven.VMID   // in the ledger, sorted
	lacking []haven.HostID // hosts that do not meet the needs of some VM

	// These last from step to step.
	firstStep     time.Time
	inFlight      map[string]time.Time // when each unfinished act began, by its key
	healthySince  map[haven.HostID]time.Time
	holdRefreshed map[haven.VMID]time.Time // when the detail of a VM's hold was last written
}

func newStepContext(cfg Config) *stepContext {
	return &stepContext{
		cfg:           cfg,
		inFlight:      map[string]time.Time{},
		healthySince:  map[haven.HostID]time.Time{},
		holdRefreshed: map[haven.VMID]time.Time{},
	}
}

// inventoryCache queries hosts for their inventories, and decides which answers are recent
// enough to prove that a host does not have a VM (P1).
type inventoryCache struct {
	*stepContext

	replies map[haven.HostID]inventoryReply // the latest from each host
	queried map[haven.HostID]time.Time      // when each host was last queried
	phases  map[haven.VMID]phaseRecord
	atOwner map[haven.VMID]time.Time // when a VM was last seen on its owner
	// helperLists has the last VM list from the helper of a host that runs without its agent.
	helperLists map[haven.HostID]BeatList
	survey      hostSurvey // of the current step

	handOvers    int // how many were requested
	lastHandOver time.Time
}

func newInventoryCache(sc *stepContext) *inventoryCache {
	return &inventoryCache{
		stepContext: sc,
		replies:     map[haven.HostID]inventoryReply{},
		queried:     map[haven.HostID]time.Time{},
		phases:      map[haven.VMID]phaseRecord{},
		atOwner:     map[haven.VMID]time.Time{},
		helperLists: map[haven.HostID]BeatList{},
	}
}

// vmLocator tracks VMs that appear on a host other than their owner: manual migrations and
// starts, duplicates, and the stale copies that interrupted migrations leave.
type vmLocator struct {
	*stepContext
	inventories *inventoryCache

	// These describe the current step.
	copies       copies
	anyMigrating bool                // some running VM is missing from copies because it migrates
	duplicates   map[haven.VMID]bool // VMs that run, or may still run, on two hosts

	duplicateSince    map[haven.VMID]time.Time
	duplicateReported map[haven.VMID]bool // for unprotected VMs
	// visiting is the other host on which a VM was seen since its owner last had it alone.
	visiting map[haven.VMID]haven.HostID
	// visitEnded is since when that host has not had the VM, while the owner still migrates it.
	visitEnded map[haven.VMID]time.Time
	// pausedSince is since when a paused copy left by a migration is all there is of a VM.
	pausedSince map[haven.VMID]time.Time
	// staleEpoch is the epoch in which a VM ran elsewhere while its owner had it paused.
	staleEpoch map[haven.VMID]haven.Epoch
	// ranOn is where a VM ran while its owner could not report its state.
	ranOn map[haven.VMID]haven.HostID
	// departedAt is when the heartbeats of a VM's silent owner last listed it as leaving.
	departedAt map[haven.VMID]time.Time
}

func newVMLocator(sc *stepContext, inventories *inventoryCache) *vmLocator {
	return &vmLocator{
		stepContext:       sc,
		inventories:       inventories,
		duplicateSince:    map[haven.VMID]time.Time{},
		duplicateReported: map[haven.VMID]bool{},
		visiting:          map[haven.VMID]haven.HostID{},
		visitEnded:        map[haven.VMID]time.Time{},
		pausedSince:       map[haven.VMID]time.Time{},
		staleEpoch:        map[haven.VMID]haven.Epoch{},
		ranOn:             map[haven.VMID]haven.HostID{},
		departedAt:        map[haven.VMID]time.Time{},
	}
}

// placer knows which hosts could take a VM: their spare memory, and the disks that they can read.
type placer struct {
	*stepContext
	// pendingStops returns 1 for a VM that a response is stopping, which will need memory elsewhere.
	pendingStops func(*ledger.VM) int

	disks diskChecks
}

func newPlacer(sc *stepContext, pendingStops func(*ledger.VM) int) *placer {
	return &placer{
		stepContext:  sc,
		pendingStops: pendingStops,
		disks:        diskChecks{byHost: map[haven.HostID]map[string]diskCheck{}},
	}
}

// incidentHandler records verdicts, opens an incident for each host in trouble, and takes it
// through confirmation and proof to its close.
type incidentHandler struct {
	*stepContext
	inventories *inventoryCache
	fencing     *fencer
	responses   *responder
	shutdowns   *shutdownHandler

	verdicts map[haven.HostID]*verdictHistory
	// troubledSince is since when a host's verdict has warranted an incident.
	troubledSince map[haven.HostID]time.Time
	// rebootedSince is since when a host's helper has run in a boot that has not registered.
	rebootedSince map[haven.HostID]time.Time
	// watchdogRefreshed is when the watchdog status in an incident's hold was last updated.
	watchdogRefreshed map[haven.IncidentID]time.Time
}

func newIncidentHandler(
	sc *stepContext, inventories *inventoryCache, fencing *fencer,
	responses *responder, shutdowns *shutdownHandler,
) *incidentHandler {
	return &incidentHandler{
		stepContext:       sc,
		inventories:       inventories,
		fencing:           fencing,
		responses:         responses,
		shutdowns:         shutdowns,
		verdicts:          map[haven.HostID]*verdictHistory{},
		troubledSince:     map[haven.HostID]time.Time{},
		rebootedSince:     map[haven.HostID]time.Time{},
		watchdogRefreshed: map[haven.IncidentID]time.Time{},
	}
}

// fencer powers failed hosts off and on again, within the safety limits (P6).
type fencer struct {
	*stepContext

	// These keep the results of acts until the ledger has them.
	attemptEnds map[haven.IncidentID]ledger.EndFence
	proofs      map[haven.IncidentID]ledger.ProveDead
	powerOnEnds map[haven.IncidentID]ledger.EndOn

	fenceBackoff   map[haven.IncidentID]backoff
	powerOnBackoff map[haven.IncidentID]backoff
	offSince       map[haven.HostID]time.Time // since when this master has known that a boot ended
	lastBlink      map[haven.IncidentID]time.Time
	blinkReported  map[haven.IncidentID]bool
}

func newFencer(sc *stepContext) *fencer {
	return &fencer{
		stepContext:    sc,
		attemptEnds:    map[haven.IncidentID]ledger.EndFence{},
		proofs:         map[haven.IncidentID]ledger.ProveDead{},
		powerOnEnds:    map[haven.IncidentID]ledger.EndOn{},
		fenceBackoff:   map[haven.IncidentID]backoff{},
		powerOnBackoff: map[haven.IncidentID]backoff{},
		offSince:       map[haven.HostID]time.Time{},
		lastBlink:      map[haven.IncidentID]time.Time{},
		blinkReported:  map[haven.IncidentID]bool{},
	}
}

// responder carries out the configured responses for live hosts that are isolated or have lost
// their storage: their VMs are stopped, so that they can restart elsewhere.
type responder struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer

	storageLostSince map[haven.HostID]time.Time
	lastStop         map[string]time.Time // when each Stop was last sent, by its key
}

func newResponder(sc *stepContext, inventories *inventoryCache, locations *vmLocator, placement *placer) *responder {
	return &responder{
		stepContext:      sc,
		inventories:      inventories,
		locations:        locations,
		placement:        placement,
		storageLostSince: map[haven.HostID]time.Time{},
		lastStop:         map[string]time.Time{},
	}
}

// remediator resumes, resets or stops VMs that are paused or hung on their host.
type remediator struct {
	*stepContext
	locations *vmLocator
	placement *placer

	attempts map[haven.VMID]remedyAttempts // of the remedies in progress
}

func newRemediator(sc *stepContext, locations *vmLocator, placement *placer) *remediator {
	return &remediator{
		stepContext: sc,
		locations:   locations,
		placement:   placement,
		attempts:    map[haven.VMID]remedyAttempts{},
	}
}

// migrator begins the live migrations that operators, maintenance and host shutdowns ask for,
// and follows each to its end.
type migrator struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer
	responses   *responder
	// shuttingDown reports whether a VM's guest was asked to shut down. It must not migrate then.
	shuttingDown func(*ledger.VM) bool

	progress     map[haven.VMID]*migrationProgress
	lastBlocked  map[haven.VMID]time.Time // when a VM was last found unable to migrate
	lastDeferred map[haven.VMID]time.Time // when the reason was last written to the ledger
}

func newMigrator(
	sc *stepContext, inventories *inventoryCache, locations *vmLocator,
	placement *placer, responses *responder, shuttingDown func(*ledger.VM) bool,
) *migrator {
	return &migrator{
		stepContext:  sc,
		inventories:  inventories,
		locations:    locations,
		placement:    placement,
		responses:    responses,
		shuttingDown: shuttingDown,
		progress:     map[haven.VMID]*migrationProgress{},
		lastBlocked:  map[haven.VMID]time.Time{},
		lastDeferred: map[haven.VMID]time.Time{},
	}
}

// shutdownHandler shuts guests down for planned work on their host, and holds those that went
// down with it.
type shutdownHandler struct {
	*stepContext
	inventories *inventoryCache
	migrations  *migrator

	leavingSince map[haven.HostID]time.Time // since when a host has been shutting down
	requests     map[haven.VMID]*shutdownRequest
}

func newShutdownHandler(sc *stepContext, inventories *inventoryCache, migrations *migrator) *shutdownHandler {
	return &shutdownHandler{
		stepContext:  sc,
		inventories:  inventories,
		migrations:   migrations,
		leavingSince: map[haven.HostID]time.Time{},
		requests:     map[haven.VMID]*shutdownRequest{},
	}
}

// protector decides which VMs the ledger records, and keeps their definitions there up to date.
type protector struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	migrations  *migrator

	lastFetch map[string]time.Time // by the act's key and the definition's digest
	// nextFetchHost is the first host that was skipped because too many fetches were in flight.
	nextFetchHost haven.HostID
	// managers caches the cloud manager of each freed VM's definition, by digest.
	managers map[string]haven.Manager

	idleSince    map[haven.VMID]time.Time // since when nothing has needed a passenger's record
	nextReminder map[haven.VMID]time.Time // when to report that a passenger's autostart is still off
}

func newProtector(sc *stepContext, inventories *inventoryCache, locations *vmLocator, migrations *migrator) *protector {
	return &protector{
		stepContext: sc,
		inventories: inventories,
		locations:   locations,
		migrations:  migrations,
		lastFetch:   map[string]time.Time{},
	}
}

// vmMonitor compares each owned VM with its owner's reports, and records when it has stopped,
// crashed, moved or been undefined.
type vmMonitor struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	responses   *responder
	remedies    *remediator
	shutdowns   *shutdownHandler

	listedInBoot   map[haven.VMID]haven.BootID // the boot in which the owner last listed a VM
	definedInEpoch map[haven.VMID]haven.Epoch  // the epoch in which the owner last had its definition
}

func newVMMonitor(
	sc *stepContext, inventories *inventoryCache, locations *vmLocator,
	responses *responder, remedies *remediator, shutdowns *shutdownHandler,
) *vmMonitor {
	return &vmMonitor{
		stepContext:    sc,
		inventories:    inventories,
		locations:      locations,
		responses:      responses,
		remedies:       remedies,
		shutdowns:      shutdowns,
		listedInBoot:   map[haven.VMID]haven.BootID{},
		definedInEpoch: map[haven.VMID]haven.Epoch{},
	}
}

// restarter starts freed VMs: it chooses a host for each, commits an order, and follows the
// order to its end. Only Machine calls it, and the other parts see its work in the ledger and in
// the step's commands. Another way to restart VMs can therefore take its place.
type restarter struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer
	migrations  *migrator

	lastSent map[haven.OrderID]time.Time
}

func newRestarter(
	sc *stepContext, inventories *inventoryCache, locations *vmLocator,
	placement *placer, migrations *migrator,
) *restarter {
	return &restarter{
		stepContext: sc,
		inventories: inventories,
		locations:   locations,
		placement:   placement,
		migrations:  migrations,
		lastSent:    map[haven.OrderID]time.Time{},
	}
}

// alerter notifies operators of holds, and of what waits for them. It changes nothing.
type alerter struct {
	*stepContext

	holds          map[holdKey]*holdRecord
	announced      map[Notice]announcement
	disarmWaitsFor string // the work in progress that delays a disarm
}

func newAlerter(sc *stepContext) *alerter {
	return &alerter{
		stepContext: sc,
		holds:       map[holdKey]*holdRecord{},
	}
}
