package table

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// fleet returns a healthy cluster in three racks, with drives of 30 TB and two RDMA rails on each node.
func fleet(nodes, drivesEach uint32) *admin.Info {
	i := &admin.Info{ClusterID: "3b64fa2e39f9cde9e6b639da4ffcbf46", Formed: true, Profile: "8+4", MapEpoch: 1, PGs: 4096, Buckets: 40, AnsweredBy: 1,
		Time: time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC), Repair: admin.RepairInfo{Known: true},
		Stored:   &admin.Stored{Objects: 900_000_000, Bytes: 2 << 50, Complete: true},
		Usable:   &admin.UsableSpace{Bytes: 2 << 50, LimitedBy: admin.DriveRef{Drive: 7, Node: "n1"}},
		Survives: []string{"Overall, from a healthy state: with any 1 node down, all reads and writes work.", "Racks: any 1 may fail."},
		Health: admin.Health{Status: admin.HealthHealthy, NextAction: "No action needed.",
			Summary: fmt.Sprintf("%d nodes and %d drives are up; no repairs are pending", nodes, nodes*drivesEach)}}
	i.Groups = []admin.GroupInfo{{ID: 1, ScrubEnded: i.Time.Add(-50 * time.Hour)}}
	for id := uint32(1); id <= nodes; id++ {
		host := fmt.Sprint("10.0.0.", id)
		i.Nodes = append(i.Nodes, admin.NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: admin.StateAlive, Rack: fmt.Sprint("r", (id-1)%3+1), Leaders: 2,
			S3: host + ":9000", Admin: host + ":9001", Internode: host + ":9002", Version: "0.5"})
		for n := range drivesEach {
			drive := (id-1)*drivesEach + n + 1
			i.Drives = append(i.Drives, admin.DriveInfo{ID: drive, Node: id, State: admin.StateActive, Path: fmt.Sprint("/mnt/drive", n+1),
				CapacityBytes: 30e12, FreeBytes: 18e12 - uint64(drive%29)*3e10, Shards: 37_000_000})
		}
		rdma := admin.RDMAInfo{Node: id, On: true, Plaintext: true, Check: &admin.KeptCheck{Verdict: "pass", Mode: "active", AgeSeconds: 3 * 86400}}
		s3 := admin.S3RDMAInfo{Node: id, State: admin.S3RDMAServing, Direct: &admin.S3RDMADirect{PlacedBytes: 97 << 30, GatewayBytes: 3 << 30}}
		for _, port := range []string{"mlx5_0:1", "mlx5_1:1"} {
			rdma.Rails = append(rdma.Rails, admin.RDMARail{Rail: port, Up: true, State: "active"})
			s3.Ports = append(s3.Ports, admin.S3RDMAPort{Name: port, Up: true, Link: &admin.S3RDMALink{Sources: []admin.S3RDMASource{{Address: host}},
				SelfTests: []admin.S3RDMASelfTest{{Transport: "dc", Result: admin.SelfTestPassed}, {Transport: "rc", Result: admin.SelfTestPassed}}}})
			for peer := uint32(1); peer <= nodes; peer++ {
				if peer != id {
					rdma.Peers = append(rdma.Peers, admin.RDMAPeer{Node: peer, Rail: port, Transport: "rdma", State: "ready"})
				}
			}
		}
		i.RDMA, i.S3RDMA = append(i.RDMA, rdma), append(i.S3RDMA, s3)
	}
	return i
}

// breakPaths makes the paths that match fail.
func breakPaths(i *admin.Info, why string, match func(from uint32, p admin.RDMAPeer) bool) {
	for _, n := range i.RDMA {
		for j, p := range n.Peers {
			if match(n.Node, p) {
				n.Peers[j] = admin.RDMAPeer{Node: p.Node, Rail: p.Rail, Transport: "tcp", State: "circuit_open", Failures: 3, Why: why}
			}
		}
	}
}

func silence(i *admin.Info, id uint32) {
	n := &i.Nodes[id-1]
	n.State, n.DownSince = admin.StateDead, i.Time.Add(-7*time.Minute)
	n.Version, n.Leaders = "", 0
	for j, d := range i.Drives {
		if d.Node == id {
			i.Drives[j] = admin.DriveInfo{ID: d.ID, Node: id, State: admin.StateUnknown, Path: d.Path, CapacityBytes: d.CapacityBytes}
		}
	}
	i.RDMA = slices.DeleteFunc(i.RDMA, func(r admin.RDMAInfo) bool { return r.Node == id })
	i.S3RDMA = slices.DeleteFunc(i.S3RDMA, func(r admin.S3RDMAInfo) bool { return r.Node == id })
	breakPaths(i, "no answer", func(_ uint32, p admin.RDMAPeer) bool { return p.Node == id })
	i.Warnings = append(i.Warnings, fmt.Sprintf("node %s did not answer: connection refused", n.Name))
}

func withFaults(i *admin.Info) {
	i.Repair.Incomplete = true
	i.Health = admin.Health{Status: admin.HealthDegraded, Summary: "node n17 is down; drives 230, 251 and 288 have faults",
		NextAction: "Start node n17, or check the network."}
	i.Nodes[1].Maintenance = true
	i.Drives[2].NearlyFull, i.Drives[2].FreeBytes = true, 3e12
	i.Drives[13].Refilling = true
	i.Drives[30].Mode = "standby"
	i.Drives[31].Mode = modeDrain
	i.Drives[50].State = admin.StateRemoved
	i.Drives[229].State, i.Drives[229].Cause = "fenced", "input/output error"
	i.Drives[250].MetadataFault = "checksum mismatch"
	i.Drives[287].State, i.Drives[287].FreeBytes = admin.StateMissing, 0
	i.RDMA[4].Rails[1] = admin.RDMARail{Rail: "mlx5_1:1", State: "the link is down"}
	i.RDMA[4].Fallbacks = map[string]uint64{"circuit_open": 12}
	i.RDMA[7].Fabric, i.RDMA[7].Check.Drift = []string{"the host has changed since pfc-check ran"}, []string{"mtu"}
	breakPaths(i, "retry count exceeded", func(from uint32, p admin.RDMAPeer) bool { return p.Rail == "mlx5_1:1" && (from == 5 || p.Node == 5) })
	i.S3RDMA[4].Ports[1].Up, i.S3RDMA[4].Ports[1].Reason = false, "the link is down"
	i.S3RDMA[5].Ports[0].Paths = &admin.S3RDMAPaths{Silent: true}
	i.S3RDMA[6].Ports[0].Link.SelfTests[0] = admin.S3RDMASelfTest{Transport: "dc", Result: admin.SelfTestFailed, Reason: "no completion"}
	i.S3RDMA[8].Ports[0].Link.Sources[0].Warning = "traffic class 0 may be lossy"
	i.S3RDMA[9] = admin.S3RDMAInfo{Node: 10, State: admin.S3RDMADeclining, Reason: "load ib_uverbs"}
	silence(i, 17)
}

func withoutARack(i *admin.Info) {
	i.Repair.Incomplete = true
	i.Health = admin.Health{Status: admin.HealthDegraded, Summary: "nodes n3, n6, n9 and 5 more are down", NextAction: "Start them, or check the network."}
	for id := uint32(3); id <= 24; id += 3 {
		silence(i, id)
	}
	i.Drives[264].State, i.Drives[264].Cause = "fenced", "input/output error"
}

func rawOutput(t *testing.T, write func(io.Writer, *admin.Info) error, info *admin.Info) string {
	t.Helper()
	var out strings.Builder
	if err := write(&out, info); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestTheReferenceClusterIsSummedUpWithItsProblemsFirst(t *testing.T) {
	for name, change := range map[string]func(*admin.Info){"healthy": func(*admin.Info) {}, "faults": withFaults, "rack-down": withoutARack} {
		info := fleet(24, 12)
		change(info)
		got, file := rawOutput(t, Info, info), filepath.Join("testdata", "info-24x12-"+name+".txt")
		if *update {
			if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(file); err != nil || got != string(want) {
			t.Errorf("%s differs (%v); check the output, and run with -update:\n%s", file, err, got)
		}
		if lines := strings.Count(got, "\n"); name == "healthy" && lines > 50 {
			t.Errorf("a healthy cluster takes %d lines", lines)
		}
	}
}

func TestOnlyTheBriefReportOfALargeClusterOmitsDrives(t *testing.T) {
	for _, c := range []struct {
		nodes, drivesEach uint32
		brief             int
	}{{4, 12, 48}, {16, 3, 48}, {7, 7, 0}, {17, 1, 0}, {24, 12, 0}} {
		info, all := fleet(c.nodes, c.drivesEach), int(c.nodes*c.drivesEach)
		info.Drives = append(info.Drives, admin.DriveInfo{Node: 1, State: admin.StateRemoved, Path: "/mnt/drive0"})
		listed := func(write func(io.Writer, *admin.Info) error) int {
			return strings.Count(rawOutput(t, write, info), "/mnt/drive")
		}
		if got := []int{listed(Info), listed(VerboseInfo), listed(Drives)}; !slices.Equal(got, []int{c.brief, all, all}) {
			t.Errorf("%+v: the brief report, the verbose one and the list have %v drives", c, got)
		}
	}
}

func TestManyProblemsAreCountedAndTheWorstListed(t *testing.T) {
	info := fleet(99, 12)
	for j := range info.Drives {
		info.Drives[j].NearlyFull = true
	}
	info.Drives[1187].State = "fenced"
	breakPaths(info, "retry count exceeded", func(uint32, admin.RDMAPeer) bool { return true })
	for id := range uint32(30) {
		silence(info, id+1)
	}
	info.Warnings = nil
	got := printed(t, Info, info)
	for _, want := range []string{"PATH\n1188 n99 fenced ", "\nand 6 more: objstore admin node list\n",
		"\nand 911 more drives with a problem: objstore admin drive list\n", "\nand 114 more: objstore admin info --verbose\n", "\nr1 23 of 33 0 of 396 "} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
	if lines := strings.Count(got, "\n"); lines > 110 {
		t.Errorf("%d lines:\n%s", lines, got)
	}
}

func TestALargeClustersWarningsComeFirstAndItsNamesStayText(t *testing.T) {
	const odd = "a\x1b[2J\u202e\r\n9\tb"
	info := fleet(24, 12)
	info.Warnings = []string{"the certificate of node n2 expires in 2 days"}
	if got := rawOutput(t, Info, info); !strings.Contains(got, "No action needed.\n\nwarning: the certificate") {
		t.Errorf("printed:\n%s", got)
	}
	withFaults(info)
	lines := strings.Count(rawOutput(t, Info, info), "\n")
	info.Nodes[4].Name, info.Nodes[16].Name = odd, odd
	info.Drives[229].Path, info.Drives[229].Cause = odd, odd
	info.RDMA[4].Rails[1].State, info.RDMA[0].Check.Verdict = odd, odd
	for j := 0; j < len(info.Nodes); j += 3 {
		info.Nodes[j].Rack = odd
	}
	if got := rawOutput(t, Info, info); strings.ContainsAny(got, "\x1b\u202e\r") || strings.Count(got, "\n") != lines {
		t.Errorf("want %d lines without control characters:\n%s", lines, got)
	}
}

func TestTheTableOfNodesSaysSinceWhenOneIsDown(t *testing.T) {
	info := fleet(4, 1)
	silence(info, 2)
	silence(info, 3)
	info.Nodes[2].DownSince = time.Time{}
	for _, write := range []func(io.Writer, *admin.Info) error{Info, Nodes} {
		if got := printed(t, write, info); !strings.Contains(got, "\n2 n2 dead since 2027-01-04 11:53 UTC 0 ") || !strings.Contains(got, "\n3 n3 dead 0 ") {
			t.Errorf("printed:\n%s", got)
		}
	}
}
