package uplink

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/plain"
)

// OpenVSwitchSocket is where ovsdb-server listens.
const OpenVSwitchSocket = "/run/openvswitch/db.sock"

// Dialer opens a connection.
type Dialer func(context.Context) (net.Conn, error)

const (
	ovsTimeout  = time.Second
	ovsMaxBytes = 16 << 20
	// ovsQuery is a transaction of RFC 7047.
	ovsQuery = `{"id":0,"method":"transact","params":["Open_vSwitch",
{"op":"select","table":"Bridge","where":[],"columns":["name","ports"]},
{"op":"select","table":"Port","where":[],"columns":["_uuid","name","interfaces","tag","fake_bridge"]},
{"op":"select","table":"Interface","where":[],"columns":["_uuid","name","type","link_state","lacp_current","external_ids"]}]}`
)

// ovsRow is a row of any table.
type ovsRow map[string]any

func (row ovsRow) text(column string) string {
	s, _ := row[column].(string)
	return s
}

// withLACP makes the link of an interface unknown if it uses LACP and has no partner.
func (row ovsRow) withLACP(res Result) Result {
	if current, used := row["lacp_current"].(bool); used && !current && res.Carrier == guestnet.CarrierUp {
		res.Carrier, res.Detail = guestnet.CarrierUnknown, row.text("name")+noPartner
	}
	return res
}

// atoms returns the values of a set, or the keys and values of a map in turn.
func atoms(value any) (all []string) {
	switch v := value.(type) {
	case string:
		return []string{v}
	case []any:
		if len(v) == 2 && (v[0] == "uuid" || v[0] == "set" || v[0] == "map") {
			return atoms(v[1])
		}
		for _, item := range v {
			all = append(all, atoms(item)...)
		}
	}
	return all
}

// ovsDatabase has the bridges by name.
type ovsDatabase map[string]ovsBridge

type ovsBridge struct {
	interfaces []ovsRow
	// tag is set for a fake bridge, which is one VLAN of its parent.
	tag uint16
}

func readOVS(ctx context.Context, dial Dialer) (ovsDatabase, error) {
	ctx, cancel := context.WithTimeout(ctx, ovsTimeout)
	defer cancel()
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var answer struct {
		Result []struct{ Rows []ovsRow }
	}
	if _, err := io.WriteString(conn, ovsQuery); err != nil {
		return nil, err
	}
	if err := json.NewDecoder(io.LimitReader(conn, ovsMaxBytes)).Decode(&answer); err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	if len(answer.Result) != 3 || answer.Result[2].Rows == nil {
		return nil, errors.New("ovsdb-server refused the query")
	}
	rows, db := map[string]ovsRow{}, ovsDatabase{}
	for _, row := range slices.Concat(answer.Result[1].Rows, answer.Result[2].Rows) {
		for _, id := range atoms(row["_uuid"]) {
			rows[id] = row
		}
	}
	for _, row := range answer.Result[0].Rows {
		var bridge ovsBridge
		for _, port := range atoms(row["ports"]) {
			for _, id := range atoms(rows[port]["interfaces"]) {
				bridge.interfaces = append(bridge.interfaces, rows[id])
			}
		}
		db[row.text("name")] = bridge
		for _, port := range atoms(row["ports"]) {
			if tag, _ := rows[port]["tag"].(float64); rows[port]["fake_bridge"] == true {
				db[rows[port].text("name")] = ovsBridge{bridge.interfaces, uint16(tag)}
			}
		}
	}
	return db, nil
}

func (r *Reader) isOVSBridge(ctx context.Context, name string) bool {
	if r.ovs == nil && r.ovsErr == nil {
		r.ovs, r.ovsErr = readOVS(ctx, r.OpenVSwitch)
	}
	_, found := r.ovs[name]
	return found
}

// HasOVSPort reports whether Open vSwitch has a bridge with a device among its ports. The result is unknown if its
// database cannot be read.
func (r *Reader) HasOVSPort(ctx context.Context, bridge, device string) haven.Tri {
	isDevice := func(row ovsRow) bool { return row.text("name") == device }
	switch {
	case r.isOVSBridge(ctx, bridge) && slices.ContainsFunc(r.ovs[bridge].interfaces, isDevice):
		return haven.Yes
	case r.ovsErr != nil:
		return haven.Unknown
	}
	return haven.No
}

// readVirtualDevice reads a device about which the kernel shows nothing. It may be a bridge of Open vSwitch.
func (r *Reader) readVirtualDevice(ctx context.Context, name string, exists bool) Result {
	switch {
	case r.isOVSBridge(ctx, name):
		bridge := r.ovs[name]
		res := combineLinks(name, r.ovsLinks(ctx, bridge))
		res.VLAN = bridge.tag
		return res
	case r.ovsErr != nil && (!errors.Is(r.ovsErr, fs.ErrNotExist) || r.hasAttribute("ovs-system", "") || r.hasAttribute("ovs-netdev", "")):
		return result(guestnet.CarrierUnknown, "cannot read Open vSwitch: "+plain.Error(r.ovsErr))
	case exists:
		return result(guestnet.NoUplink, name+" has no uplink")
	}
	return result(guestnet.Missing, name+" does not exist")
}

func (r *Reader) ovsLinks(ctx context.Context, bridge ovsBridge) (links []Result) {
	var indirect []Result
	for _, row := range bridge.interfaces {
		switch name, kind := row.text("name"), row.text("type"); {
		case kind == "internal", kind == "tap", slices.Contains(atoms(row["external_ids"]), "attached-mac"): // of the host or a guest
		case kind == "dpdkvhostuser", kind == "dpdkvhostuserclient":
		case kind == "", kind == "system":
			links = append(links, row.withLACP(r.device(ctx, name)))
		case kind == "dpdk", kind == "afxdp":
			state := row.text("link_state")
			carrier := map[string]guestnet.Carrier{"up": guestnet.CarrierUp, "down": guestnet.CarrierDown}[state]
			link := guestnet.Link{Carrier: carrier, Physical: true, Detail: fmt.Sprintf("the link of %s is %s", name, cmp.Or(state, "unknown"))}
			links = append(links, row.withLACP(Result{Link: link}))
		default: // Flow rules decide which of them a guest's traffic takes.
			indirect = []Result{result(guestnet.CarrierUnknown, "it leads out through patch ports or tunnels of Open vSwitch")}
		}
	}
	if slices.ContainsFunc(links, func(l Result) bool { return l.Physical }) {
		return links
	}
	return append(links, indirect...)
}
