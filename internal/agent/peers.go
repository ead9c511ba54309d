package agent

// servePeers connects each call between agents to the part that answers it.
func (a *Agent) servePeers() {
	p := a.peers
	p.Hello.Serve = a.report.Hello
	p.Promise.Serve = a.consensus.servePromise
	p.Withdrawn.Serve = a.consensus.serveWithdrawn
	p.Power.Serve = a.power.Power
	p.Facts.Serve = a.diagnose.serveFacts
	p.LockPlaces.Serve = a.diagnose.serveLockPlaces
	p.HoldLock.Serve = a.diagnose.holdLock
	p.TryLock.Serve = a.diagnose.tryLock
	p.Keys.Serve = a.keyring.ownKeys
	p.ChangeKeys.Serve = a.keyring.changeKeys

	p.Report.Serve = a.master.server.TakeReport
	p.ConfirmOrder.Serve = a.master.server.Confirm
	p.ConfirmMigration.Serve = a.master.server.MigrationStands
	p.ConfirmRemediation.Serve = a.master.server.TreatStands
	p.ConfirmPill.Serve = a.fence.PillStands
	p.Permit.Serve = a.power.Permit
	p.SaveFirmware.Serve = a.master.actions.TakeFirmware
	p.Audit.Serve = a.operator.audit.takeRecord
	p.LookUpToken.Serve = a.operator.commands.lookUpToken

	p.Inventory.Serve = a.vms.orders.Inventory
	p.Definition.Serve = a.vms.orders.Definition
	p.Order.Serve = a.vms.orders.TakeOrder
	p.TakeOver.Serve = a.vms.definitions.TakeOver
	p.Migrate.Serve = a.vms.migrations.TakeMigration
	p.FinishMigration.Serve = a.vms.migrations.TakeLanding
	p.ShutDown.Serve = a.vms.responses.TakeShutDown
	p.Stop.Serve = a.vms.responses.TakeStop
	p.Remediate.Serve = a.vms.health.TakeTreat
	p.Probe.Serve = a.detect.prober.Probe
	p.Disks.Serve = a.detect.diskProbe.DiskActivity
	p.Examine.Serve = a.vms.orders.Examine
	p.Needs.Serve = a.vms.orders.CheckNeeds
	p.ReadFirmware.Serve = a.vms.orders.ReadFirmware
	p.LeavePill.Serve = a.fence.LeavePill
}
