package overview

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/cmd/objstore/internal/console/rdma"
	"objstore/cmd/objstore/internal/console/ui"
)

// tile is one key figure.
type tile struct {
	ID, Title, Value, Detail string
	Unit                     string // follows the value, in smaller type
	Tone                     string // of the value; "" is plain
	Meter                    *meter
	Link                     string
}

// meter is a bar.
type meter struct {
	Percent int
	Tone    string
}

func newMeter(part, whole float64) *meter {
	if whole <= 0 {
		return nil
	}
	return &meter{Percent: int(100 * part / whole), Tone: neutral}
}

func newTiles(info *admin.Info, t *admin.Traffic) []tile {
	var s space
	for _, d := range presentDrives(info) {
		s.add(d)
	}
	return []tile{usableTile(info, s), rawTile(s), nodesTile(info), protectionTile(info), rdmaTile(info, t)}
}

func usableTile(info *admin.Info, s space) tile {
	t := tile{ID: "usable", Title: "Usable space", Value: "Unknown", Tone: unknown, Detail: "No drive that takes new data reported its space."}
	bytes, known := usableBytes(info)
	switch {
	case !info.Formed:
		t.Detail = "It depends on the erasure profile."
	case known:
		t.Value, t.Unit, t.Tone, t.Detail = ui.Bytes(bytes), "free", "", "Estimate for new objects, after parity and drive reserves."
		if s.silent > 0 {
			t.Detail = "Estimate after parity, without " + ui.Plural(int64(s.silent), "drive") + " of unknown usage."
		} else if sharesHost(info.Nodes) {
			t.Detail = "After parity. Too high if the drives share a disk."
		}
	}
	return t
}

// sharesHost reports whether two nodes have the same address, as in objstore dev.
func sharesHost(nodes []admin.NodeInfo) bool {
	seen := map[string]bool{}
	for _, n := range nodes {
		if host, _, err := net.SplitHostPort(n.Internode); err == nil {
			if seen[host] {
				return true
			}
			seen[host] = true
		}
	}
	return false
}

func rawTile(s space) tile {
	t := tile{ID: "raw", Title: "Raw capacity", Value: ui.Bytes(s.total), Meter: newMeter(s.used, s.measured)}
	switch {
	case s.total == 0:
		t.Value, t.Tone, t.Detail = "Unknown", unknown, "No drive reported its size."
	case t.Meter == nil:
		t.Detail = "No drive reported its usage."
	case s.silent > 0:
		t.Detail = fmt.Sprintf("%s of %s used. The rest is unknown.", ui.Bytes(s.used), ui.Bytes(s.measured))
	default:
		t.Detail = fmt.Sprintf("%s used (%d%%)", ui.Bytes(s.used), t.Meter.Percent)
	}
	return t
}

func nodesTile(info *admin.Info) tile {
	drives := presentDrives(info)
	up := count(info.Nodes, func(n admin.NodeInfo) bool { return n.State == admin.StateAlive })
	working := count(drives, admin.DriveInfo.AcceptsShards)
	t := tile{ID: "up", Title: "Nodes", Value: fmt.Sprintf("%d of %d", up, len(info.Nodes)), Unit: "up",
		Detail: fmt.Sprintf("%s of %s can be written to.", humanize.Comma(int64(working)), ui.Plural(int64(len(drives)), "drive"))}
	if working == len(drives) && working > 1 {
		t.Detail = fmt.Sprintf("All %s accept writes.", ui.Plural(int64(working), "drive"))
	}
	if up < len(info.Nodes) {
		t.Tone = warning
	}
	return t
}

// rdmaTile repeats the verdict of the RDMA page. traffic may be nil.
func rdmaTile(info *admin.Info, traffic *admin.Traffic) tile {
	s := rdma.Summarize(*info, *cmp.Or(traffic, &admin.Traffic{}))
	t := tile{ID: "rdma", Title: "RDMA", Link: ui.URL("rdma"), Value: s.State, Tone: s.Tone, Detail: s.Detail}
	if s.Emulated {
		t.Unit = "emulated"
	}
	return t
}

func count[T any](items []T, match func(T) bool) (n int) {
	for _, item := range items {
		if match(item) {
			n++
		}
	}
	return n
}

// protectionTile promises what the cluster survives only if nothing is known to be lacking.
func protectionTile(info *admin.Info) tile {
	t := tile{ID: "protection", Title: "Protection", Unit: info.Profile}
	data, parity, ok := parseProfile(info.Profile)
	r, groups := info.Redundancy, ui.Plural(int64(info.PGs), "placement group")
	switch {
	case !ok || !info.Formed:
		t.Value, t.Tone, t.Detail = "Unknown", unknown, "The erasure profile is chosen when the cluster forms."
	case info.Repair.Lost > 0:
		t.Value, t.Tone, t.Detail = "Data lost", bad, ui.Plural(info.Repair.Lost, "shard")+" cannot be rebuilt."
	case r != nil && r.UnreadablePGs > 0:
		t.Value, t.Tone, t.Detail = "Insufficient", bad, fmt.Sprintf("%d of %s cannot be read.", r.UnreadablePGs, groups)
	case r != nil && r.DegradedPGs > 0:
		t.Value, t.Tone, t.Detail = "Reduced", warning, fmt.Sprintf("%d of %s lack shards.", r.DegradedPGs, groups)
	case info.Repair.Pending > 0:
		t.Value, t.Tone, t.Detail = "Reduced", warning, "Repair is pending for "+ui.Plural(info.Repair.Pending, "shard")+"."
	case !info.Repair.Known || info.Repair.Incomplete || slices.ContainsFunc(info.Drives, admin.DriveInfo.LacksShards):
		t.Value, t.Tone, t.Detail = "Unknown", unknown, "Some shards could not be counted."
	case slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Unverified && !d.Unplaced }):
		t.Value, t.Tone, t.Detail = "Unknown", unknown, "A drive is not verified yet, and may be an old copy."
	case parity == 0:
		t.Value, t.Tone, t.Detail = "None", warning, "Losing a drive loses the objects on it."
	default:
		t.Value, t.Detail = "Full", fmt.Sprintf("Objects have %d data and %d parity shards.", data, parity)
		if tolerance := info.Tolerance(); tolerance != "" && info.Health.Status == admin.HealthHealthy {
			t.Detail = sentence(tolerance)
		}
	}
	return t
}
