package agent

// servePeers connects each call between agents to the part that answers it.
func (a *Agent) servePeers() {
	p := a.peers
	p.Hello.Serve = a.report.ServeHello
	p.Promise.Serve = a.consensus.ServePromise
	p.Withdrawn.Serve = a.consensus.ServeWithdrawn
	p.Power.Serve = a.power.ServePower
	p.Facts.Serve = a.diagnose.ServeFacts
	p.BugReport.Serve = a.bugreport.ServeHost
	p.LockPlaces.Serve = a.diagnose.ServeLockPlaces
	p.HoldLock.Serve = a.diagnose.ServeHoldLock
	p.TryLock.Serve = a.diagnose.ServeTryLock
	p.Keys.Serve = a.keyring.ServeKeys
	p.ChangeKeys.Serve = a.keyring.ServeChange

	p.FetchSettings.Serve = a.settings.ServeFetch
	p.CheckSettings.Serve = a.settings.ServeCheck
	p.SettingsFiles.Serve = a.settings.ServeFiles

	p.TrustsSigner.Serve = a.join.ServeTrustsSigner
	p.SignerChain.Serve = a.join.ServeSignerChain
	p.RenewCertificate.Serve = a.join.ServeRenew
	p.Certificate.Serve, p.Revocations.Serve = a.revoked.ServeCertificate, a.revoked.ServeExchange

	p.Report.Serve = a.master.Server.ServeReport
	p.ConfirmOrder.Serve = a.master.Server.ServeConfirmOrder
	p.Claim.Serve = a.master.Server.ServeClaim
	p.ForeignImages.Serve = a.master.Server.ServeForeignImages
	p.CheckMemory.Serve = a.master.Server.ServeCheckMemory
	p.Guard.Serve = a.master.Server.ServeGuard
	p.GuestRecords.Serve = a.master.Server.ServeGuestRecords
	p.Owners.Serve = a.master.Server.ServeOwners
	p.ConfirmMigration.Serve = a.master.Server.ServeConfirmMigration
	p.ConfirmRemediation.Serve = a.master.Server.ServeConfirmRemediation
	p.ConfirmPill.Serve = a.fence.ServeConfirmPill
	p.Permit.Serve = a.power.ServePermit
	p.SaveFirmware.Serve = a.master.Actions.ServeSaveFirmware
	p.RestoreFirmware.Serve = a.master.Actions.ServeRestoreFirmware
	p.FetchHistory.Serve = a.master.Actions.ServeFetchHistory
	p.SaveHistory.Serve = a.master.Actions.ServeSaveHistory
	p.LockInputs.Serve = a.lockcheck.ServeInputs
	p.SaveLockTests.Serve = a.lockcheck.ServeSave
	p.SaveNFSLookups.Serve = a.lockcheck.ServeLookups
	p.Audit.Serve = a.operator.Audit.ServeAudit
	p.LookUpToken.Serve = a.operator.Commands.ServeLookUpToken

	a.serveMastersCalls()
}

// serveMastersCalls connects the calls from the master to a host.
func (a *Agent) serveMastersCalls() {
	p := a.peers
	p.Inventory.Serve = a.vms.Orders.ServeInventory
	p.LookUp.Serve = a.vms.Orders.ServeLookUp
	p.Definition.Serve = a.vms.Orders.ServeDefinition
	p.CopyDefinition.Serve = a.vms.Orders.ServeCopyDefinition
	p.Revise.Serve = a.vms.Orders.ServeRevise
	p.ImageLocks.Serve = a.vms.Orders.ServeImageLocks
	p.Order.Serve = a.vms.Orders.ServeOrder
	p.DisableAutostart.Serve = a.vms.Definitions.ServeDisableAutostart
	p.Migrate.Serve = a.vms.Migrations.ServeMigrate
	p.MigrationNeeds.Serve, p.PrepareMigration.Serve = a.vms.Migrations.ServeMigrationNeeds, a.vms.Migrations.ServePrepareMigration
	p.FinishMigration.Serve = a.vms.Migrations.ServeFinishMigration
	p.RestoreHistory.Serve = a.vms.Migrations.ServeRestoreHistory
	p.ShutDown.Serve = a.vms.Responses.ServeShutDown
	p.Reboot.Serve = a.vms.Responses.ServeReboot
	p.StartDefined.Serve = a.vms.Stopped.ServeStart
	p.StoppedHistory.Serve = a.vms.Stopped.ServeHistory
	p.ReceiveStopped.Serve = a.vms.Stopped.ServeReceive
	p.CanRoll.Serve, p.RunJob.Serve, p.Halt.Serve = a.rolling.ServeCanRoll, a.rolling.ServeJob, a.rolling.ServeHalt
	p.Stop.Serve = a.vms.Responses.ServeStop
	p.StopStale.Serve = a.readmit.ServeStopStale
	p.Unfence.Serve = a.readmit.ServeUnfence
	p.Remediate.Serve = a.vms.Health.ServeRemediate
	p.Probe.Serve = a.detect.Prober.ServeProbe
	p.LacksAddresses.Serve = a.paths.ServeMissing
	p.Standby.Serve = a.planner.ServeStandby
	p.Disks.Serve = a.detect.DiskProbe.ServeDisks
	p.Examine.Serve = a.vms.Orders.ServeExamine
	p.Needs.Serve = a.vms.Orders.ServeNeeds
	p.TestStorage.Serve = a.vms.Orders.ServeStorage
	p.GuestNetworks.Serve = a.netwatch.Serve
	p.ReadFirmware.Serve = a.vms.Orders.ServeReadFirmware
	p.LeavePill.Serve = a.fence.ServeLeavePill
	p.ReleaseNFS.Serve = a.fence.ServeReleaseNFS
	p.NFSMounts.Serve, p.NFSInspect.Serve = a.nfssetup.ServeMounts, a.nfssetup.ServeInspect
}
