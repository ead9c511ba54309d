package operator

import (
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
)

// routinePaths returns the POST routes whose success needs nobody's attention, unless the request overrides a
// safety check. Every other route is announced, so that a new one is not silent by mistake.
func routinePaths() []string {
	return []string{
		"/v1/vms/{vm}/start", "/v1/vms/{vm}/reboot", "/v1/vms/{vm}/migrate", "/v1/vms/{vm}/retry", "/v1/vms/{vm}/policy", client.PathRules,
		"/v1/vms/{vm}/firmware/restore", "/v1/vms/{vm}/firmware/discard",
		"/v1/hosts/{host}/maintenance", "/v1/hosts/{host}/maintenance/end",
		client.PathRebalance, client.PathRebalanceCancel, client.PathTransfer, client.PathClusterStart,
		client.PathRoll, client.PathRoll + "/pause", client.PathRoll + "/resume", client.PathRoll + "/skip",
		client.PathRoll + "/cancel", client.PathRoll + "/confirm",
		client.PathConfig, client.PathConfigRollback, client.PathConfigAdopt, client.PathNFSSetup, client.PathNFSEnable,
		client.PathKeys + "/" + client.KeyStepAdd, client.PathKeys + "/" + client.KeyStepUse, client.PathKeys + "/" + client.KeyStepRemove,
		client.PathTokens, client.PathTokens + "/{name}/revoke", client.PathRevokeCertificate,
		client.PathInvitations, client.PathInvitations + "/{host}/revoke", client.PathSigner,
	}
}

// audienceOf chooses who is notified of a request that succeeded. Targets that want all events always are. People
// are told only of fence actions, of what weakens protection, and of arming, which ends an announced state.
func audienceOf(pattern string, q client.Act, with auditDetails) notify.Audience {
	path := strings.TrimPrefix(pattern, "POST ")
	switch {
	case path == "/v1/vms/{vm}/shutdown": // Its force overrides no check; it powers the VM off.
		return notify.OnlyDetailed
	case !slices.Contains(routinePaths(), path), overridesSafetyCheck(q):
		return notify.Everyone
	case ledger.Protection(with.Protect) == ledger.ProtectNo, len(weakenedKeys(with.settings)) > 0:
		return notify.Everyone
	}
	return notify.OnlyDetailed
}

func overridesSafetyCheck(q client.Act) bool {
	acceptsLoss := q.AcceptFirmwareLoss || q.AcceptChangedDisks || q.AcceptOldDisks
	return q.Force || acceptsLoss
}

func weakenedKeys(changes []client.SettingChange) (keys []string) {
	for _, c := range changes {
		if config.Change(c).MayWeakenProtection() {
			keys = append(keys, c.Key)
		}
	}
	return keys
}
