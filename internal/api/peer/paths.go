package peer

// Paths of calls between any two agents.
const (
	PathHello      = "/v1/agent/hello"
	PathPromise    = "/v1/agent/promise"
	PathWithdrawn  = "/v1/agent/withdrawn"
	PathPower      = "/v1/agent/power"
	PathFacts      = "/v1/agent/facts"
	PathLockPlaces = "/v1/agent/locks"      // where a host's VMs hold locks
	PathStandby    = "/v1/agent/standby"    // what a voter reaches without the master
	PathLockHold   = "/v1/agent/locks/hold" // hold a probe lock and have peers try it
	PathLockTry    = "/v1/agent/locks/try"  // try a peer's probe lock
	PathHostKeys   = "/v1/agent/keys"       // read or change one host's gossip keys
)

// Paths of calls from a host to the master.
const (
	PathReport             = "/v1/agent/report"
	PathConfirm            = "/v1/agent/confirm"          // is this order still valid?
	PathPermit             = "/v1/agent/power/permit"     // may this power command or pill still be sent?
	PathPill               = "/v1/agent/pill"             // is this pill still valid?
	PathConfirmMigration   = "/v1/agent/migrate/stands"   // is this migration still in progress?
	PathConfirmRemediation = "/v1/master/treat"           // is this remediation still valid?
	PathRestoredFirmware   = "/v1/agent/firmware/restore" // fetch a restored firmware state, or report on it
	PathFirmware           = "/v1/agent/firmware"         // store a VM's firmware state
	PathTokenLookup        = "/v1/master/token"           // look up a token by its hash
	PathLockTests          = "/v1/agent/locks/tests"      // record how this host's locks can be released
	PathNFSLookups         = "/v1/agent/locks/lookups"    // record which NFS clients of other hosts this voter finds
	PathRecord             = "/v1/master/record"          // write an audit entry
)

// Paths of calls from the master to a host.
const (
	PathInventory        = "/v1/agent/inventory"
	PathCopyDefinition   = "/v1/agent/vms/{vm}/definition-copy"
	PathDefinition       = "/v1/agent/vms/{vm}/definition"
	PathOrders           = "/v1/agent/orders"
	PathProbe            = "/v1/agent/probe"
	PathDisableAutostart = "/v1/agent/take-over"
	PathDisks            = "/v1/agent/disks"          // are a suspect's VMs writing?
	PathExamine          = "/v1/agent/examine"        // can this host read these disks?
	PathRevise           = "/v1/agent/revise"         // is there a newer definition of this VM?
	PathLockRelease      = "/v1/agent/locks/release"  // end a dead host's NFSv4 locks
	PathNeeds            = "/v1/agent/needs"          // which needs does this host meet?
	PathTestStorage      = "/v1/agent/storage/test"   // does the storage of these disks work?
	PathNetworks         = "/v1/agent/guest-networks" // do the guests' networks work?
	PathFirmwareRead     = "/v1/agent/firmware/read"  // read a VM's firmware state
	PathStop             = "/v1/agent/stop"           // stop a VM and prove that it is gone
	PathStopStale        = "/v1/agent/stop-stale"     // destroy stale copies after a storage cut
	PathUnfence          = "/v1/agent/unfence"        // run the on command of an on_at_boot device
	PathRemediate        = "/v1/agent/treat"          // remediate a VM
	PathPillLeave        = "/v1/agent/pill/leave"     // write a pill to the stores
	PathMigrate          = "/v1/agent/migrate"        // start or poll a migration at its source
	PathFinishMigration  = "/v1/agent/migrate/land"   // finish it at its target; the source also calls this
	PathShutDown         = "/v1/agent/shut-down"      // ask a guest to shut down
	PathReboot           = "/v1/agent/reboot"         // ask a guest to reboot
)

// Limits of the bodies of large requests and answers, in bytes.
const (
	MaxReportBytes    = 16 << 20
	MaxOrderBytes     = 4 << 20
	MaxInventoryBytes = 16 << 20
)
