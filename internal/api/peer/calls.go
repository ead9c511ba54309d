package peer

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/vmrestart"
)

// Calls holds every call that an agent can make and must answer. The fields are grouped by who
// calls whom. Each request type describes its call.
type Calls struct {
	// Any agent to any other.
	Hello        *Endpoint[None, Hello]
	Promise      *Endpoint[election.PromiseRequest, election.PromiseReply]
	Withdrawn    *Endpoint[election.Promise, bool]
	Power        *Endpoint[PowerRequest, PowerAnswer]
	BugReport    *Endpoint[BugReportRequest, client.BugReportPart]
	Facts        *Endpoint[None, doctor.Facts]
	LockPlaces   *Endpoint[haven.HostID, []doctor.LockPlace]
	HoldLock     *Endpoint[LockRequest, []doctor.LockTest]
	TryLock      *Endpoint[LockRequest, LockAnswer]
	Keys         *Endpoint[None, client.HostKeys]
	ChangeKeys   *Endpoint[KeyChange, client.HostKeys]
	TrustsSigner *Endpoint[Chain, None]
	Certificate  *Endpoint[None, pki.CertificateID]
	Revocations  *Endpoint[Revocations, Revocations]

	// About the cluster's settings.
	FetchSettings *Endpoint[SettingsID, Settings]
	CheckSettings *Endpoint[SettingsCheck, SettingsVerdict]
	SettingsFiles *Endpoint[FilesRequest, Files]

	// About snapshot and checkpoint metadata.
	FetchHistory   *Endpoint[HistoryRequest, HistoryAnswer]
	SaveHistory    *Endpoint[HistoryUpdate, None]
	RestoreHistory *Endpoint[FinishMigrationRequest, None]

	// Before a migration: the master to the source, and the source to the target.
	MigrationNeeds   *Endpoint[MigrationNeedsRequest, MigrationNeeds]
	PrepareMigration *Endpoint[PrepareRequest, Prepared]

	// The master to a host, about a stopped VM.
	StartDefined   *Endpoint[StoppedRequest, None]
	StoppedHistory *Endpoint[StoppedRequest, vmrestart.History]
	ReceiveStopped *Endpoint[ReceiveRequest, None]

	// A host to the master.
	SignerChain        *Endpoint[None, Chain]
	RenewCertificate   *Endpoint[RenewRequest, Chain]
	Report             *Endpoint[Report, Ack]
	ConfirmOrder       *Endpoint[ConfirmRequest, ConfirmAnswer]
	ConfirmMigration   *Endpoint[ConfirmMigrationRequest, ConfirmAnswer]
	ConfirmRemediation *Endpoint[RemediateRequest, ConfirmRemediationAnswer]
	ConfirmPill        *Endpoint[PillRequest, PillAnswer]
	Permit             *Endpoint[PermitRequest, PermitAnswer]
	SaveFirmware       *Endpoint[FirmwareUpdate, client.Done]
	RestoreFirmware    *Endpoint[FirmwareRestoreReport, PendingFirmware]
	Audit              *Endpoint[RecordRequest, client.Done]
	LookUpToken        *Endpoint[TokenLookup, client.Token]
	LockInputs         *Endpoint[None, LockInputs]
	SaveLockTests      *Endpoint[ledger.LockTests, None]
	SaveNFSLookups     *Endpoint[NFSLookups, None]
	ForeignImages      *Endpoint[ImageQuery, ForeignImages]
	Claim              *Endpoint[ClaimRequest, ClaimAnswer]
	CheckMemory        *Endpoint[MemoryRequest, ClaimAnswer]
	Guard              *Endpoint[GuardReport, GuardList]
	GuestRecords       *Endpoint[GuestRecordsRequest, GuestRecords]
	Owners             *Endpoint[OwnersRequest, Owners]

	// The master to a host. A migration's source also calls FinishMigration.
	Inventory        *Endpoint[uint64, haven.Inventory]
	LookUp           *Endpoint[LookUpRequest, haven.Inventory]
	Definition       *Endpoint[haven.VMID, DefinitionAnswer]
	CopyDefinition   *Endpoint[haven.VMID, DefinitionAnswer] // of a VM that stays unprotected
	Revise           *Endpoint[ReviseRequest, ReviseAnswer]
	ImageLocks       *Endpoint[ImageLocksRequest, ImageLocks]
	Order            *Endpoint[OrderRequest, haven.OrderReport]
	DisableAutostart *Endpoint[DisableAutostartRequest, DisableAutostartAnswer]
	Migrate          *Endpoint[MigrateRequest, haven.MigrationReport]
	FinishMigration  *Endpoint[FinishMigrationRequest, bool]
	ShutDown         *Endpoint[ShutDownRequest, StopAnswer]
	Reboot           *Endpoint[RebootRequest, None]
	CanRoll          *Endpoint[CanRollRequest, string]
	RunJob           *Endpoint[JobRequest, JobAnswer]
	Halt             *Endpoint[HaltRequest, None]
	Stop             *Endpoint[StopRequest, StopAnswer]
	StopStale        *Endpoint[StopStaleRequest, StopAnswer]
	Unfence          *Endpoint[UnfenceRequest, None]
	Remediate        *Endpoint[RemediateRequest, StopAnswer]
	Probe            *Endpoint[ProbeRequest, ProbeAnswer]
	Standby          *Endpoint[StandbyRequest, StandbyAnswer]
	LacksAddresses   *Endpoint[Addresses, Addresses]
	Disks            *Endpoint[DiskRequest, DiskAnswer]
	Examine          *Endpoint[ExamineRequest, ExamineAnswer]
	Needs            *Endpoint[NeedsRequest, NeedsAnswer]
	TestStorage      *Endpoint[StorageRequest, StorageAnswer]
	GuestNetworks    *Endpoint[NetworksRequest, NetworksAnswer]
	ReadFirmware     *Endpoint[FirmwareRequest, FirmwareUpdate]
	LeavePill        *Endpoint[LeavePillRequest, LeavePillAnswer]
	ReleaseNFS       *Endpoint[NFSRelease, NFSReleaseAnswer]
	NFSMounts        *Endpoint[NFSMountsRequest, NFSMounts]
	NFSInspect       *Endpoint[NFSInspectRequest, NFSInspection]

	self   haven.HostID
	client *client.Client
	routes []api.Route
}

// New returns the calls of the agent on host self, which reaches other agents through remote.
// With an empty self, every call is remote.
func New(self haven.HostID, remote *client.Client) *Calls {
	const small, large = client.MaxSmallBytes, client.MaxAnswerBytes
	c := &Calls{self: self, client: remote}

	c.Hello = add[None, Hello](c, "GET "+PathHello, 0, small, noRequest)
	c.Promise = add[election.PromiseRequest, election.PromiseReply](c, "POST "+PathPromise, small, large, strict)
	c.Withdrawn = add[election.Promise, bool](c, "POST "+PathWithdrawn, small, large, strict)
	c.Power = add[PowerRequest, PowerAnswer](c, "POST "+PathPower, small, large, strict)
	c.BugReport = add[BugReportRequest, client.BugReportPart](c, "POST "+PathBugReport, small, client.MaxAnswerBytes, lenient)
	c.Facts = add[None, doctor.Facts](c, "GET "+PathFacts, 0, large, noRequest)
	c.LockPlaces = add[haven.HostID, []doctor.LockPlace](c, "GET "+PathLockPlaces, 0, large, decodeLockPlaces)
	c.HoldLock = add[LockRequest, []doctor.LockTest](c, "POST "+PathLockHold, small, large, lenient)
	c.TryLock = add[LockRequest, LockAnswer](c, "POST "+PathLockTry, small, large, lenient)
	c.Keys = add[None, client.HostKeys](c, "GET "+PathHostKeys, 0, large, noRequest)
	c.ChangeKeys = add[KeyChange, client.HostKeys](c, "POST "+PathHostKeys, small, large, strict)
	c.TrustsSigner = add[Chain, None](c, "POST "+PathTrustsSigner, small, small, lenient)
	c.Certificate = add[None, pki.CertificateID](c, "GET "+PathCertificate, 0, small, noRequest)
	c.Revocations = add[Revocations, Revocations](c, "POST "+PathRevocations, MaxOrderBytes, MaxOrderBytes, strict)

	c.FetchSettings = add[SettingsID, Settings](c, "POST "+PathSettingsFetch, small, client.MaxSettingsBytes, lenient)
	c.CheckSettings = add[SettingsCheck, SettingsVerdict](c, "POST "+PathSettingsCheck, client.MaxSettingsBytes, small, lenient)
	c.SettingsFiles = add[FilesRequest, Files](c, "POST "+PathSettingsFiles, small, large, lenient)

	c.FetchHistory = add[HistoryRequest, HistoryAnswer](c, "POST "+PathHistoryFetch, small, MaxOrderBytes, lenient)
	c.SaveHistory = add[HistoryUpdate, None](c, "POST "+PathHistorySave, MaxOrderBytes, small, strict)
	c.RestoreHistory = add[FinishMigrationRequest, None](c, "POST "+PathHistoryRestore, small, small, strict)

	c.MigrationNeeds = add[MigrationNeedsRequest, MigrationNeeds](c, "POST "+PathMigrationNeeds, small, large, lenient)
	c.PrepareMigration = add[PrepareRequest, Prepared](c, "POST "+PathPrepareMigration, MaxOrderBytes, small, strict)

	c.SignerChain = add[None, Chain](c, "GET "+PathSignerChain, 0, large, noRequest)
	c.RenewCertificate = add[RenewRequest, Chain](c, "POST "+PathRenewCertificate, small, large, strict)
	c.Report = add[Report, Ack](c, "POST "+PathReport, MaxReportBytes, MaxReportBytes, lenient)
	c.ConfirmOrder = add[ConfirmRequest, ConfirmAnswer](c, "POST "+PathConfirm, small, small, strict)
	c.ConfirmMigration = add[ConfirmMigrationRequest, ConfirmAnswer](c, "POST "+PathConfirmMigration, small, large, strict)
	c.ConfirmRemediation = add[RemediateRequest, ConfirmRemediationAnswer](c, "POST "+PathConfirmRemediation, small, small, strict)
	c.ConfirmPill = add[PillRequest, PillAnswer](c, "POST "+PathPill, small, large, strict)
	c.Permit = add[PermitRequest, PermitAnswer](c, "POST "+PathPermit, small, large, strict)
	c.RestoreFirmware = add[FirmwareRestoreReport, PendingFirmware](c, "POST "+PathRestoredFirmware, small, large, strict)
	c.SaveFirmware = add[FirmwareUpdate, client.Done](c, "POST "+PathFirmware, MaxOrderBytes, large, strict)
	c.Audit = add[RecordRequest, client.Done](c, "POST "+PathRecord, small, large, strict)
	c.LookUpToken = add[TokenLookup, client.Token](c, "POST "+PathTokenLookup, small, large, strict)
	c.LockInputs = add[None, LockInputs](c, "GET "+PathLockTests, 0, large, noRequest)
	c.SaveLockTests = add[ledger.LockTests, None](c, "POST "+PathLockTests, MaxOrderBytes, small, lenient)
	c.SaveNFSLookups = add[NFSLookups, None](c, "POST "+PathNFSLookups, MaxOrderBytes, small, lenient)
	c.Claim = add[ClaimRequest, ClaimAnswer](c, "POST "+PathClaim, MaxOrderBytes, large, strict)
	c.ForeignImages = add[ImageQuery, ForeignImages](c, "POST "+PathForeignImages, MaxOrderBytes, large, lenient)
	c.CheckMemory = add[MemoryRequest, ClaimAnswer](c, "POST "+PathMemory, small, small, strict)
	c.Guard = add[GuardReport, GuardList](c, "POST "+PathGuard, small, large, lenient)
	c.GuestRecords = add[GuestRecordsRequest, GuestRecords](c, "POST "+PathGuestRecords, MaxOrderBytes, MaxReportBytes, lenient)
	c.Owners = add[OwnersRequest, Owners](c, "POST "+PathOwners, MaxOrderBytes, MaxOrderBytes, lenient)

	c.addMastersCalls()

	c.Inventory.uri = func(generation uint64) string { return fmt.Sprintf("%s?generation=%d", PathInventory, generation) }
	c.Definition.uri = func(vm haven.VMID) string { return strings.Replace(PathDefinition, "{vm}", string(vm), 1) }
	c.CopyDefinition.uri = func(vm haven.VMID) string { return strings.Replace(PathCopyDefinition, "{vm}", string(vm), 1) }
	c.LockPlaces.uri = func(of haven.HostID) string { return PathLockPlaces + "?of=" + url.QueryEscape(string(of)) }
	return c
}

// addMastersCalls adds the calls from the master to a host.
func (c *Calls) addMastersCalls() {
	const small, large = client.MaxSmallBytes, client.MaxAnswerBytes
	c.Inventory = add[uint64, haven.Inventory](c, "GET "+PathInventory, 0, MaxInventoryBytes, decodeGeneration)
	c.LookUp = add[LookUpRequest, haven.Inventory](c, "POST "+PathLookUp, small, small, lenient)
	c.Definition = add[haven.VMID, DefinitionAnswer](c, "GET "+PathDefinition, 0, MaxOrderBytes, decodeVM)
	c.CopyDefinition = add[haven.VMID, DefinitionAnswer](c, "GET "+PathCopyDefinition, 0, MaxOrderBytes, decodeVM)
	c.Revise = add[ReviseRequest, ReviseAnswer](c, "POST "+PathRevise, MaxOrderBytes, MaxOrderBytes, strict)
	c.ImageLocks = add[ImageLocksRequest, ImageLocks](c, "POST "+PathImageLocks, MaxExamineBytes, large, strict)
	c.Order = add[OrderRequest, haven.OrderReport](c, "POST "+PathOrders, MaxOrderBytes, small, strict)
	c.DisableAutostart = add[DisableAutostartRequest, DisableAutostartAnswer](c, "POST "+PathDisableAutostart, small, large, strict)
	c.Migrate = add[MigrateRequest, haven.MigrationReport](c, "POST "+PathMigrate, small, large, strict)
	c.FinishMigration = add[FinishMigrationRequest, bool](c, "POST "+PathFinishMigration, small, large, strict)
	c.ShutDown = add[ShutDownRequest, StopAnswer](c, "POST "+PathShutDown, small, large, strict)
	c.Reboot = add[RebootRequest, None](c, "POST "+PathReboot, small, small, strict)
	c.StartDefined = add[StoppedRequest, None](c, "POST "+PathStartDefined, small, small, strict)
	c.StoppedHistory = add[StoppedRequest, vmrestart.History](c, "POST "+PathStoppedHistory, small, large, strict)
	c.ReceiveStopped = add[ReceiveRequest, None](c, "POST "+PathReceiveStopped, large, small, strict)
	c.CanRoll = add[CanRollRequest, string](c, "POST "+PathCanRoll, small, small, lenient)
	c.RunJob = add[JobRequest, JobAnswer](c, "POST "+PathRunJob, small, small, strict)
	c.Halt = add[HaltRequest, None](c, "POST "+PathHalt, small, small, strict)
	c.Stop = add[StopRequest, StopAnswer](c, "POST "+PathStop, small, large, strict)
	c.StopStale = add[StopStaleRequest, StopAnswer](c, "POST "+PathStopStale, MaxOrderBytes, small, strict)
	c.Unfence = add[UnfenceRequest, None](c, "POST "+PathUnfence, small, small, strict)
	c.Remediate = add[RemediateRequest, StopAnswer](c, "POST "+PathRemediate, small, small, strict)
	c.Probe = add[ProbeRequest, ProbeAnswer](c, "POST "+PathProbe, small, small, lenient)
	c.LacksAddresses = add[Addresses, Addresses](c, "POST "+PathAddresses, small, small, lenient)
	c.Standby = add[StandbyRequest, StandbyAnswer](c, "POST "+PathStandby, small, large, lenient)
	c.Disks = add[DiskRequest, DiskAnswer](c, "POST "+PathDisks, MaxDisksBytes, small, lenient)
	c.Examine = add[ExamineRequest, ExamineAnswer](c, "POST "+PathExamine, MaxExamineBytes, small, lenient)
	c.Needs = add[NeedsRequest, NeedsAnswer](c, "POST "+PathNeeds, MaxExamineBytes, large, lenient)
	c.TestStorage = add[StorageRequest, StorageAnswer](c, "POST "+PathTestStorage, MaxOrderBytes, large, lenient)
	c.GuestNetworks = add[NetworksRequest, NetworksAnswer](c, "POST "+PathNetworks, MaxOrderBytes, large, lenient)
	c.ReadFirmware = add[FirmwareRequest, FirmwareUpdate](c, "POST "+PathFirmwareRead, MaxOrderBytes, large, lenient)
	c.LeavePill = add[LeavePillRequest, LeavePillAnswer](c, "POST "+PathPillLeave, small, large, strict)
	c.ReleaseNFS = add[NFSRelease, NFSReleaseAnswer](c, "POST "+PathLockRelease, small, small, strict)
	c.NFSMounts = add[NFSMountsRequest, NFSMounts](c, "POST "+PathNFSMounts, MaxOrderBytes, large, lenient)
	c.NFSInspect = add[NFSInspectRequest, NFSInspection](c, "POST "+PathNFSInspect, small, large, strict)
}

// Routes returns the HTTP routes through which other agents reach the Serve functions.
func (c *Calls) Routes() []api.Route { return slices.Clone(c.routes) }

// decodeGeneration reads the generation of the master's ledger.
func decodeGeneration(c *api.Call, generation *uint64) error {
	*generation, _ = strconv.ParseUint(c.Query("generation"), 10, 64)
	return nil
}

func decodeVM(c *api.Call, vm *haven.VMID) (err error) {
	if *vm, err = haven.ParseVMID(c.Path("vm")); err != nil {
		return api.BadRequest(err)
	}
	return nil
}

func decodeLockPlaces(c *api.Call, of *haven.HostID) error {
	*of = haven.HostID(c.Query("of"))
	return nil
}
