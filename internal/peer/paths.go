package peer

// The paths between agents. Only certificates of hosts may use them.
const (
	PathHello      = "/v1/agent/hello"
	PathReport     = "/v1/agent/report"
	PathInventory  = "/v1/agent/inventory"
	PathDefinition = "/v1/agent/vms/{vm}/definition"
	PathOrders     = "/v1/agent/orders"
	PathProbe      = "/v1/agent/probe"
	PathPromise    = "/v1/agent/promise"
	PathConfirm    = "/v1/agent/confirm"
	PathTakeOver   = "/v1/agent/take-over"
	PathWithdrawn  = "/v1/agent/withdrawn"
	PathPower      = "/v1/agent/power"
	PathPermit     = "/v1/agent/power/permit"
)

// Limits of the bodies of large requests and answers, in bytes.
const (
	MaxReportBytes    = 16 << 20
	MaxOrderBytes     = 4 << 20
	MaxInventoryBytes = 16 << 20
)
