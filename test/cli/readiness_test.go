package cli_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/haven-ha/haven/internal/client"
)

// fault breaks or repairs the cluster of a script.
func fault(ts *testscript.TestScript, _ bool, args []string) {
	c := ts.Value(clusterKey{}).(*slot).running
	for _, h := range c.Hosts() {
		if args[1] != "all" && args[1] != string(h.ID) {
			continue
		}
		switch args[0] {
		case "bmc-password": // fault bmc-password HOST PASSWORD
			ts.Check(h.BMC.SetPassword("haven", args[2]))
		case "memory": // fault memory HOST small|large
			h.Machine.Memory(map[string]uint64{"small": 512, "large": 8192}[args[2]])
		case "libvirt": // fault libvirt HOST down|up
			h.Machine.Down(args[2] == "down")
		case "config": // fault config HOST OLD NEW
			ts.Check(h.Reconfigure(func(yaml string) string { return strings.Replace(yaml, args[2], args[3], 1) }))
		case "certificate": // fault certificate HOST: it expires in a few seconds
			ts.Check(h.CertifyFor(5 * time.Second))
			ts.Check(errors.Join(h.Reload()...))
		default:
			ts.Fatalf("fault %s?", args[0])
		}
	}
}

// blockedBy waits until exactly the named causes block a failover, and all hosts are healthy.
// Without causes it waits for a status that passes the check.
func blockedBy(ts *testscript.TestScript, _ bool, want []string) {
	ts.Check(ts.Value(clusterKey{}).(*slot).running.until("/v1/status", func(data []byte) bool {
		var st client.Status
		if json.Unmarshal(data, &st) != nil || st.Readiness == nil {
			return false
		}
		var causes []string
		for _, p := range st.Readiness.Problems {
			if p.Level != client.LevelWarning {
				causes = append(causes, string(p.Cause))
			}
		}
		return slices.Equal(slices.Compact(causes), want) && st.HostsUp == st.Hosts && st.Healthy == (len(want) == 0)
	}))
}
