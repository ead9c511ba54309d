package agent

// servePeers connects each call between agents to the part that answers it.
func (a *Agent) servePeers() {
	p := a.peers
	p.Hello.Serve = a.Hello
	p.Promise.Serve = a.servePromise
	p.Withdrawn.Serve = a.serveWithdrawn
	p.Power.Serve = a.Power
	p.Facts.Serve = a.serveFacts
	p.LockPlaces.Serve = a.serveLockPlaces
	p.HoldLock.Serve = a.holdLock
	p.TryLock.Serve = a.tryLock
	p.Keys.Serve = a.ownKeys
	p.ChangeKeys.Serve = a.changeKeys

	p.Report.Serve = a.TakeReport
	p.ConfirmOrder.Serve = a.Confirm
	p.ConfirmMigration.Serve = a.MigrationStands
	p.ConfirmRemediation.Serve = a.TreatStands
	p.ConfirmPill.Serve = a.PillStands
	p.Permit.Serve = a.Permit
	p.SaveFirmware.Serve = a.TakeFirmware
	p.Audit.Serve = a.takeRecord
	p.LookUpToken.Serve = a.lookUpToken

	p.Inventory.Serve = a.Inventory
	p.Definition.Serve = a.Definition
	p.Order.Serve = a.TakeOrder
	p.TakeOver.Serve = a.TakeOver
	p.Migrate.Serve = a.TakeMigration
	p.FinishMigration.Serve = a.TakeLanding
	p.ShutDown.Serve = a.TakeShutDown
	p.Stop.Serve = a.TakeStop
	p.Remediate.Serve = a.TakeTreat
	p.Probe.Serve = a.Probe
	p.Disks.Serve = a.DiskActivity
	p.Examine.Serve = a.Examine
	p.Needs.Serve = a.CheckNeeds
	p.ReadFirmware.Serve = a.ReadFirmware
	p.LeavePill.Serve = a.LeavePill
}
