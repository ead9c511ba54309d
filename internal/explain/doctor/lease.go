package doctor

// What the storage lease does, as the predicate of a sentence, and what it costs.
const (
	LeaseBenefit = "restarts VMs on NFS 4.1 or 4.2 after about half a minute, and outlasts a reboot of the switch or the NAS"
	LeaseCost    = "a host that alone loses the master and every store for 15 s has its VMs restarted elsewhere, and resets when it returns"
)
