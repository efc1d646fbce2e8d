package condition_test

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/internal/edge/forwarded"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const (
	rolledBackLog = "its log lacks entries that it had acknowledged: the drive lost writes or was restored from an old copy"
	well          = "HEALTHY: 4 nodes and 4 drives are up; no repairs are pending"
)

func (s *sim) text() string {
	var out strings.Builder
	if info := s.info(); table.Info(&out, &info) != nil {
		s.t.Fatal("cannot print")
	}
	return out.String()
}

// statusCases change four nodes with profile 2+2, of which the first three vote. line is the first
// line of admin info. The rest must contain each of has, or lack it if it starts with "!".
var statusCases = []struct {
	change func(*sim)
	line   string
	has    []string
}{
	{func(*sim) {}, well, []string{"Next: No action needed.\n", "all reads and writes work", "!warning"}},
	{func(s *sim) { s.reform(2, 1, 1, 0) }, "HEALTHY: 1 node and 1 drive are up; no repairs are pending; profile 1+0 has no redundancy", nil},
	{func(s *sim) { s.reform(2, 4, 0, 0) }, "FORMING: 4 of 4 nodes joined; S3 requests are not served yet", []string{"Next: Wait"}},
	{func(s *sim) {
		s.reform(2, 4, 0, 0)
		s.kill(4)
	}, "FORMING: 4 of 4 nodes joined; S3 requests are not served yet; node n4 is down", []string{"Next: Start node n4"}},
	{func(s *sim) { s.form(2, 4) }, "FORMING: 2 of 4 nodes joined; S3 requests are not served yet", []string{"objstore cluster token\n"}},
	{func(s *sim) {
		s.form(2, 4)
		s.drives[1] = func(d *admin.DriveInfo) { d.MetadataFault = "EIO" }
	},
		"FORMING: 2 of 4 nodes joined; S3 requests are not served yet", []string{"group 0 has no quorum", "!cluster token"}},
	{func(s *sim) { s.state = cluster.NewState() }, "UNKNOWN: this node has not loaded the cluster configuration", []string{"ask another node"}},
	{func(s *sim) { s.mute = 2 }, "UNKNOWN: a metadata group did not report its repair count", []string{"again"}},
	{func(s *sim) { s.drives[4] = func(d *admin.DriveInfo) { d.State = "novel" } }, "UNKNOWN: the state of drive 4 is novel", nil},
	{func(s *sim) { s.drives[2] = func(d *admin.DriveInfo) { d.Unverified = true } }, "UNKNOWN: node n2 has not yet verified that drive 2 is up to date", nil},

	{func(s *sim) { s.kill(3) }, "DEGRADED: node n3 is down",
		[]string{"Next: Start node n3, or check the network. To start node n3, run on its machine: systemctl start objstore\n", "cannot be fully rebuilt", "objstore cluster token --replace n3\n", "warning: node n3 did not answer: connection refused", "!drain", "!tolerance"}},
	{func(s *sim) { s.silent[3] = admin.StateUnknown }, "DEGRADED: node n3 is not responding", []string{"Start node n3"}},
	{func(s *sim) { s.silent[3] = admin.StateAlive }, "DEGRADED: node n3 is not responding", []string{"internode port", "!Start node", "!systemctl", "!--replace"}},
	{func(s *sim) {
		s.kill(3)
		s.reports[2] = func(r *condition.Report) { r.Reaches = []ident.Node{3} }
	},
		"DEGRADED: node n1 gets no answer from node n3, which other nodes reach", []string{"internode port of node n3", "!Start", "!--replace", "!dead"}},
	{func(s *sim) { s.kill(2, 3) }, "CRITICAL: nodes n2 and n3 are down; no quorum in any metadata group, so all reads and writes fail",
		[]string{"If nodes n2 and n3 are stopped, start them. Otherwise node n1 is cut off", "objstore recover --help", "!--replace"}},
	{func(s *sim) {
		s.setReplicas(2, s.View().Groups[2].Replicas[:2])
		s.kill(2)
	},
		"CRITICAL: node n2 is down; no quorum in 1 of 3 metadata groups, so reads and writes may fail", []string{"!--replace"}},
	{func(s *sim) { s.kill(3, 4) }, "CRITICAL: nodes n3 and n4 are down; too few drives accept shards, so all writes above 8 KiB fail", []string{"!objstore recover"}},
	{func(s *sim) {
		s.reform(2, 2, 1, 1)
		s.kill(2)
	}, "CRITICAL: node n2 is down; no quorum in any metadata group, so all reads and writes fail",
		[]string{"power it off first, then restart node n1 with --forsake 2. Never use --forsake on both", "!objstore recover"}},
	{func(s *sim) { // a survivor that has restarted cannot verify its drive without a quorum
		s.reform(2, 2, 1, 1)
		s.kill(2)
		s.drives[1] = func(d *admin.DriveInfo) { d.Unverified = true }
	}, "CRITICAL: node n2 is down; no quorum in any metadata group, so all reads and writes fail", []string{"--forsake 2", "!objstore recover"}},
	{func(s *sim) {
		s.reform(2, 2, 1, 1)
		s.missing[2] = true
	}, "CRITICAL: drive 2 is missing; no quorum in any metadata group, so all reads and writes fail",
		[]string{"power off node n2 first, then restart only node n1 with --forsake 2"}},
	{func(s *sim) {
		s.reform(2, 2, 1, 1)
		s.drives[2] = failed
	}, "CRITICAL: drive 2 is unusable; no quorum in any metadata group, so all reads and writes fail",
		[]string{"Fix the cause", "power off node n2 first, then restart only node n1 with --forsake 2, and replace node n2"}},
	{func(s *sim) {
		s.twoDrives()
		s.drives[2] = failed
	}, "CRITICAL: drive 2 is unusable; no quorum in any metadata group, so all reads and writes fail",
		[]string{"restart node n1 with --forsake 2 and without /mnt/d1", "!power off"}},
	{func(s *sim) {
		s.twoDrives()
		s.drives[2] = func(d *admin.DriveInfo) {
			failed(d)
			d.State = "fenced"
		}
	},
		"CRITICAL: drive 2 is fenced; no quorum in any metadata group, so all reads and writes fail", []string{"--forsake 2"}},
	{func(s *sim) {
		s.reform(2, 8, 5, 3)
		s.kill(4, 5, 6, 7, 8)
	},
		"CRITICAL: nodes n4, n5, n6 and 2 more are down; too few drives are available, so reads may fail and all writes above 8 KiB fail", nil},

	{func(s *sim) {
		s.cut(2, relayed(3), condition.Link{Peer: 3, Port: "gossip-udp"})
		s.cut(3, relayed(2))
	},
		"DEGRADED: the link between nodes n2 and n3 is broken on the internode port",
		[]string{"other nodes relay", "warning: node n3 does not reach node n2 directly (internode): timeout", "!gossip"}},
	{func(s *sim) {
		s.cut(1, relayed(4))
		s.cut(2, condition.Link{Peer: 4, Port: condition.PortInternode})
	},
		"DEGRADED: the links between node n4 and nodes n1 and n2 are broken on the internode port", []string{"may fail"}},
	{func(s *sim) {
		s.cut(1, relayed(2))
		s.cut(3, relayed(4))
	}, "DEGRADED: the link between nodes n1 and n2 and 1 other link are broken on the internode port", nil},
	{func(s *sim) { s.cut(2, condition.Link{Peer: 4, Port: "gossip-udp"}) }, "DEGRADED: the link between nodes n2 and n4 is broken on the gossip port", []string{"(gossip-udp)"}},
	{func(s *sim) {
		s.kill(4)
		s.cut(2, condition.Link{Peer: 4, Port: condition.PortInternode})
	}, "DEGRADED: node n4 is down", []string{"!link"}},
	{func(s *sim) { s.reports[2] = func(r *condition.Report) { r.Failing = 3 } }, "DEGRADED: requests through node n2 are failing", []string{"log of node n2"}},
	{func(s *sim) {
		s.kill(4)
		s.reports[2] = func(r *condition.Report) { r.Failing = 3 }
	}, "DEGRADED: node n4 is down", nil},
	{func(s *sim) { s.reports[2] = func(r *condition.Report) { r.Throttled = 3 } }, well, []string{"warning: requests through node n2 get 503 SlowDown"}},
	{func(s *sim) { s.reports[2] = func(r *condition.Report) { r.ScrubBehind = "why" } }, well, []string{"warning: the scrub is behind on node n2: why"}},
	{func(s *sim) {
		for _, node := range []ident.Node{2, 3} {
			s.reports[node] = func(r *condition.Report) {
				for _, host := range []byte{9, byte(node), byte(node) + 100} {
					r.Proxies = append(r.Proxies, forwarded.Warning{Cause: forwarded.Untrusted, Peer: netip.AddrFrom4([4]byte{192, 0, 2, host}), Requests: 1})
				}
			}
		}
	}, well, []string{"warning: on nodes n2 and n3, ", "from 192.0.2.9, 192.0.2.2, 192.0.2.3 and others,", "!OBJ_TRUSTED_PROXIES="}},
	{func(s *sim) {
		s.reports[2] = func(r *condition.Report) {
			for _, cause := range []forwarded.Cause{forwarded.NoAddress, forwarded.NoScheme, forwarded.NoTLSVersion} {
				r.Proxies = append(r.Proxies, forwarded.Warning{Cause: cause, Peer: netip.IPv6Loopback()})
			}
		}
	}, well, []string{"proxy ::1, which sent no valid X-Forwarded-For", "no valid X-Forwarded-Proto", "s3:TlsVersion", "!does not list"}},
	{func(s *sim) {
		s.reports[2] = func(r *condition.Report) {
			r.Twins = []condition.Twin{{Node: 4, Refused: "10.0.0.9:9002", Running: "10.0.0.4:9002"}}
		}
		s.reports[3] = s.reports[2]
	}, well, []string{"Next: Read the warnings", "warning: a second process of node n4 was refused at 10.0.0.9:9002"}},

	{func(s *sim) { s.damage(0) }, "DEGRADED: repair is pending for 1 shard", []string{"Next: Wait"}},
	{func(s *sim) {
		s.kill(4)
		s.damage(0, 1, 2)
	}, "CRITICAL: node n4 is down; 1 shard cannot be rebuilt, so some objects are unreadable", []string{"Do not replace", "objstore admin lost\n"}},
	{func(s *sim) {
		s.kill(4)
		s.damageBesides(4)
	},
		"CRITICAL: node n4 is down; 1 object cannot be read without drive 4; repair is pending for 1 shard", []string{"objstore admin lost\n", "!--replace"}},
	{func(s *sim) {
		s.kill(4)
		s.damageBesides(4)
		s.mute = 2
	}, "CRITICAL: node n4 is down; at least 1 object cannot be read without drive 4; " +
		"repair is pending for 1 shard; a metadata group did not report its repair count", nil},
	{func(s *sim) { s.voteOn(1, 2) }, "DEGRADED: fewer than 3 voters in 3 of 3 metadata groups", []string{"Keep all nodes running"}},
	{func(s *sim) { s.retire(1, 2) }, "DEGRADED: fewer than 3 voters in 1 of 3 metadata groups", nil},
	{func(s *sim) {
		s.apply(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 2, Incarnation: 2, UUID: ident.New(), Path: "/mnt/new", Capacity: capacity}})
	}, "DEGRADED: fewer than 3 voters in 3 of 3 metadata groups", nil},
	{func(s *sim) {
		s.reform(2, 5, 2, 2)
		s.voteOn(1, 2, 3)
	}, "DEGRADED: fewer than 5 voters in 3 of 3 metadata groups", nil},

	{func(s *sim) { s.missing[2] = true }, "DEGRADED: drive 2 is missing", []string{"Mount /mnt/d0", "objstore admin drive replace 2 --path NEW_FOLDER\n", "!warning"}},
	{func(s *sim) { s.fence(2) }, "DEGRADED: drive 2 is fenced", []string{"objstore admin drive lift 2\n", "drive replace 2"}},
	{func(s *sim) {
		s.fence(2)
		s.drives[2] = func(d *admin.DriveInfo) { d.PermanentFence = true }
	}, "DEGRADED: drive 2 is fenced", []string{"!drive lift", "drive replace 2"}},
	{func(s *sim) {
		s.fence(4)
		s.drives[4] = func(d *admin.DriveInfo) { d.Unreadable = true }
	}, "DEGRADED: drive 4 is fenced", []string{"fix the cause"}},
	{func(s *sim) { s.drives[2] = func(d *admin.DriveInfo) { d.State, d.Unreadable = "failed", true } }, "DEGRADED: drive 2 is unusable", []string{"Fix the cause in /mnt/d0 on node n2"}},
	{func(s *sim) { s.drives[2] = func(d *admin.DriveInfo) { d.MetadataFault = "corrupt" } }, "DEGRADED: drive 2 is without working metadata", []string{"recreated automatically"}},
	{func(s *sim) { s.drives[2] = refilling(2) }, "DEGRADED: drive 2 is being rebuilt", []string{"objstore admin drive status 2"}},
	{func(s *sim) { s.drives[4] = func(d *admin.DriveInfo) { d.Incarnation = 0 } }, "DEGRADED: drive 4 is replaced but not in use yet", []string{"Restart node n4 with the new folder"}},
	{func(s *sim) { s.fill(2) }, "DEGRADED: drive 2 is full", []string{"OBJ_GARBAGE_GRACE", "!nearly full"}},
	{func(s *sim) { s.fill(3, 4) }, "CRITICAL: drives 3 and 4 are full; too few drives accept shards, so all writes above 8 KiB fail", nil},
	{func(s *sim) { s.fill(1, 2, 3, 4) }, "CRITICAL: drives 1, 2, 3 and 4 are full; too few drives accept shards, so all writes fail", nil},
	{func(s *sim) {
		s.kill(4)
		s.fence(2)
	}, "CRITICAL: node n4 is down; drive 2 is fenced; too few drives accept shards, so all writes above 8 KiB fail",
		[]string{"\nLater (drive 2): If the drive works, run: objstore admin drive lift 2\n"}},
	{func(s *sim) { s.drives[2] = func(d *admin.DriveInfo) { d.FreeBytes = capacity / 10 } }, well, []string{"warning: drive 2 is nearly full"}},

	{func(s *sim) {
		s.reports[2] = func(r *condition.Report) {
			r.Groups = []admin.GroupInfo{{ID: 1, Leader: 2, Term: 99, Disputed: true,
				Members: []admin.MemberInfo{{Node: 1, Drive: 1}, {Node: 2, Drive: 2}, {Node: 3, Drive: 3}}}}
		}
	}, "DEGRADED: the replicas of metadata group 1 differ, and none is known to be right", []string{"hash_disagreement in the log of node n2"}},
	{func(s *sim) { s.stop(2, "hash mismatch") }, "DEGRADED: 1 metadata replica stopped", []string{"Next: Wait", "warning: node n2 stopped its replica of group 1 on drive 2: hash mismatch"}},
	{func(s *sim) { s.stop(2, rolledBackLog) }, "DEGRADED: 1 metadata replica stopped", []string{"catches up automatically"}},
	{func(s *sim) {
		s.reports[2] = func(r *condition.Report) {
			r.Groups = []admin.GroupInfo{{ID: 1, Drive: 2, Stopped: "op", NeedsUpgrade: true}, {ID: 2, Drive: 2, Stopped: "op"}}
		}
	}, "DEGRADED: 2 metadata replicas stopped", []string{"Upgrade objstore on node n2", "replica of groups 1 and 2"}},
	{func(s *sim) {
		s.stop(2, "hash mismatch")
		s.kill(3)
	},
		"CRITICAL: node n3 is down; 1 metadata replica stopped; no quorum in 1 of 3 metadata groups, so reads and writes may fail", []string{"Next: Start node n3"}},

	{func(s *sim) {
		s.reports[1] = func(r *condition.Report) {
			r.RDMA = &admin.RDMAInfo{Node: 1, Rails: []admin.RDMARail{{Rail: "mlx5_0:1"}, {Rail: "mlx5_1:1"}}}
		}
	}, "DEGRADED: RDMA rail mlx5_0:1 is down on node n1, and 1 more RDMA fault", []string{"objstore pfc-check host"}},
	{func(s *sim) {
		s.reports[1] = func(r *condition.Report) {
			r.RDMA = &admin.RDMAInfo{Node: 1, Peers: []admin.RDMAPeer{{Node: 2, State: "circuit_open"}}}
		}
	}, "DEGRADED: RDMA is failing on the link between nodes n1 and n2", nil},
	{func(s *sim) {
		s.reports[1] = func(r *condition.Report) { r.RDMA = &admin.RDMAInfo{Node: 1, Check: &admin.KeptCheck{Verdict: "FAIL"}} }
	}, "DEGRADED: the last pfc-check failed on node n1", nil},
	{func(s *sim) {
		link := &admin.S3RDMALink{SelfTests: []admin.S3RDMASelfTest{{Result: admin.SelfTestFailed}}}
		s.reports[1] = func(r *condition.Report) {
			r.S3RDMA = admin.S3RDMAInfo{Node: 1, State: admin.S3RDMADeclining, Ports: []admin.S3RDMAPort{{Name: "mlx5_0:1", Link: link}}}
		}
	}, "DEGRADED: RDMA port mlx5_0:1 failed its self-test on node n1", nil},
	{withPaths(admin.S3RDMAPaths{Silent: true, Broken: 1, Clients: []string{"10.5.0.9"}}),
		"DEGRADED: RDMA port mlx5_0:1 reaches no client on node n1", []string{"pfc-check host"}},
	{withPaths(admin.S3RDMAPaths{Broken: 1, Clients: []string{"10.5.0.9"}}), well, []string{"do not reach client 10.5.0.9", "!pfc-check host"}},
	{withPaths(admin.S3RDMAPaths{Silent: true}), well, []string{"No action needed"}}, // release 0.4 after three dead clients

	{func(s *sim) {
		s.withSpare()
		s.kill(5)
	}, "DEGRADED: node n5 is down", []string{"The automatic rebuild starts in 1h0m0s."}},
	{func(s *sim) {
		s.withSpare()
		s.kill(5)
		s.apply(cluster.Command{Op: cluster.OpSetMaintenance, Node: &cluster.Node{ID: 5, Maintenance: true}})
	}, "DEGRADED: node n5 is down", []string{"maintenance n5 off", "!rebuild starts"}},
	{func(s *sim) {
		s.withSpare()
		s.kill(5)
		s.startMoves()
	}, "DEGRADED: node n5 is down; the rebuild of N placement group slots is unfinished", []string{"rebuild is running", "unknown, out"}},
	{func(s *sim) {
		other := newSim(s.t, layout{level: format.Newest, nodes: 9, drives: 1, racks: 3, k: 4, m: 2})
		s.state, s.log = other.state, other.log
		s.kill(2, 5, 8)
	}, "CRITICAL: nodes n2, n5 and n8 are down; too few drives accept shards, so all writes above 8 KiB fail", []string{"objstore admin node drain n2 n5 n8\n"}},
	{func(s *sim) { s.rebuilt() }, "DEGRADED: node n5 is down", []string{"The shards are rebuilt", "objstore admin node drain n5\n"}},
	{func(s *sim) {
		s.rebuilt()
		s.voteOn(1, 2, 3)
	}, well + "; all data is fully redundant; node n5 is down but no longer needed", []string{"objstore admin node remove n5\n"}},
	{func(s *sim) {
		s.rebuilt()
		s.voteOn(1, 2, 3)
		s.kill(4)
	}, "DEGRADED: node n4 is down; node n5 is down but no longer needed", []string{"Next: Start node n4,"}},
	{func(s *sim) {
		s.withSpare()
		s.fence(5)
		s.startMoves()
		s.finishMoves()
		s.voteOn(1, 2, 3)
	},
		"HEALTHY: 5 nodes and 4 drives are up; no repairs are pending; all data is fully redundant; drive 5 is out of service but no longer needed", []string{"node remove n5\n"}},
	{func(s *sim) {
		s.withSpare()
		s.drain(5)
		s.startMoves()
	}, "HEALTHY: 5 nodes and 5 drives are up; no repairs are pending; data is moving in N placement group slots", []string{"active, draining"}},
	{func(s *sim) {
		s.withSpare()
		s.drain(1)
		s.startMoves()
		s.finishMoves()
		s.voteOn(2, 3, 4)
	}, "HEALTHY: 5 nodes and 5 drives are up; no repairs are pending",
		[]string{"active, drained", "node remove n1 --endpoint http://10.0.0.2:9001"}},
	{func(s *sim) {
		s.reform(format.Oldest, 4, 2, 2) // the metrics have the condition at every level
		s.join("", 1)
		s.kill(4)
	}, "DEGRADED: node n4 is down", nil},
	{func(s *sim) {
		s.reform(1, 4, 2, 2)
		s.join("", 1)
		s.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	}, "HEALTHY: 5 nodes and 5 drives are up; no repairs are pending", []string{"objstore admin node activate n5\n"}},
	{func(s *sim) {
		s.join("", 2)
		s.voteOn(1, 2, 3, 4, 5)
		s.drain(6)
	}, "HEALTHY: 5 nodes and 6 drives are up; no repairs are pending",
		[]string{"objstore admin drive remove 6\n"}},
	{func(s *sim) {
		s.join("", 2)
		s.startMoves()
		s.finishMoves()
		s.voteOn(1, 2, 3, 4, 5)
		s.fence(5)
		s.startMoves()
		s.finishMoves()
	}, "DEGRADED: drive 5 is fenced", []string{"objstore admin drive drain 5\n"}},
	{func(s *sim) { s.set(cluster.SettingRebalance, cluster.RebalancePaused) }, well, []string{"rebalance resume"}},

	{func(s *sim) {
		s.set(cluster.SettingRecovery, "a")
		s.set(condition.SettingReported, "an earlier one")
		s.missing[4] = true
	},
		"DEGRADED: a disaster recovery is open, so nothing is deleted; drive 4 is missing", []string{"Next: objstore admin recovery report\n", "!drive replace"}},
	{func(s *sim) {
		s.set(cluster.SettingRecovery, "a")
		s.set(condition.SettingReported, "a")
		s.missing[4] = true
	},
		"DEGRADED: a disaster recovery is open, so nothing is deleted; drive 4 is missing", []string{"Next: Mount", "drive replace 4", "!recovery report"}},
	{func(s *sim) {
		s.set(cluster.SettingRecovery, "a")
		s.kill(4)
	},
		"DEGRADED: a disaster recovery is open, so nothing is deleted; node n4 is down", []string{"Next: objstore admin recovery report\n", "!--replace"}},
	{func(s *sim) {
		s.set(cluster.SettingRecovery, "a")
		s.set(condition.SettingReported, "a")
		s.kill(4)
	},
		"DEGRADED: a disaster recovery is open, so nothing is deleted; node n4 is down", []string{"--replace n4\n"}},
	{func(s *sim) {
		s.set(cluster.SettingRecovery, "a")
		s.set(condition.SettingReported, "a")
	},
		"DEGRADED: a disaster recovery is open, so nothing is deleted", []string{"objstore admin recovery finish --confirm"}},
	{func(s *sim) {
		s.join("", 1)
		s.drain(5)
		s.kill(5)
		s.set(cluster.SettingRecovery, "a")
		s.set(condition.SettingReported, "a")
	}, "DEGRADED: a disaster recovery is open, so nothing is deleted; node n5 is down but no longer needed", []string{"objstore admin drive fence 5\n", "!recovery finish"}},
}

func withPaths(paths admin.S3RDMAPaths) func(*sim) {
	port := admin.S3RDMAPort{Name: "mlx5_0:1", Up: true, Paths: &paths}
	return func(s *sim) {
		s.reports[1] = func(r *condition.Report) {
			r.S3RDMA = admin.S3RDMAInfo{Node: 1, State: admin.S3RDMAServing, Ports: []admin.S3RDMAPort{port}}
		}
	}
}

func caseSim(t *testing.T, change func(*sim)) *sim {
	s := newSim(t, standard(4))
	s.voteOn(1, 2, 3)
	change(s)
	return s
}

var slotCount = regexp.MustCompile(`\d+ placement`) // it depends on the planner

func TestStatusStatesEachProblemOnceWithItsNextStep(t *testing.T) {
	for _, tc := range statusCases {
		s := caseSim(t, tc.change)
		text := s.text()
		line, rest, _ := strings.Cut(text, "\n")
		wrong := slices.DeleteFunc(slices.Clone(tc.has), func(want string) bool {
			want, absent := strings.CutPrefix(want, "!")
			return strings.Contains(rest, want) != absent
		})
		if slotCount.ReplaceAllString(line, "N placement") != tc.line || len(wrong) > 0 || !strings.HasPrefix(rest, "Next: ") {
			t.Errorf("want %s\nand %q, got\n%s", tc.line, wrong, text)
		}
		for _, f := range s.info().Health.All() {
			if strings.Count(text, f.Text) != 1 || f.Kind == "" || f.Subject == "" {
				t.Errorf("%+v is not stated once in\n%s", f, text)
			}
		}
	}
}

func TestNoDestructiveStepIsAdvisedAtTheCostOfQuorumOrData(t *testing.T) {
	destructive := regexp.MustCompile(`Stop it|--replace|--forsake|drive (fence|replace)`)
	for name, change := range map[string]func(*sim){
		"stop with a node down": func(s *sim) {
			s.stop(1, rolledBackLog)
			s.kill(3)
		},
		"stop the only node": func(s *sim) {
			s.reform(format.Newest, 1, 1, 0)
			s.stop(1, rolledBackLog)
		},
		"stop during repair": func(s *sim) {
			s.stop(1, rolledBackLog)
			s.damage(0)
		},
		"fence one of three": func(s *sim) {
			s.reform(format.Newest, 3, 2, 1)
			s.stop(1, "hash")
		},
		"fence a second drive": func(s *sim) {
			s.stop(1, "hash")
			s.fill(4)
		},
		"replace with lost shards": func(s *sim) {
			s.kill(4)
			s.damage(0, 1, 2)
		},
		"replace with unknown repairs": func(s *sim) {
			s.kill(4)
			s.mute = 1
		},
		"replace after a partial count": func(s *sim) {
			s.kill(4)
			s.unlisted = true
		},
		"replace a source of repairs": func(s *sim) {
			s.kill(4)
			s.damageBesides(4)
		},
		"replace one of two last shards": func(s *sim) {
			s.fence(s.View().PGs[0].Drives[2:]...)
			s.damage(0, 1)
		},
		"replace the only, fenced drive": func(s *sim) {
			s.reform(format.Newest, 1, 1, 0)
			s.fence(1)
		},
		"replace two failed voters": func(s *sim) { s.drives[1], s.drives[2] = failed, failed },
		"forsake the only full copy": func(s *sim) {
			s.reform(format.Newest, 2, 1, 1)
			s.kill(2)
			s.drives[1] = refilling(1)
		},
		"forsake an object's only shard": func(s *sim) {
			s.twoDrives()
			s.damage(slices.Index(s.View().PGs[0].Drives, 1))
			s.drives[2] = func(d *admin.DriveInfo) { d.State, d.Unreadable = "failed", true }
		},
		"forsake the only good replica": func(s *sim) {
			s.reform(format.Newest, 2, 1, 1)
			s.kill(2)
			s.stop(1, "hash")
		},
	} {
		s := newSim(t, standard(4))
		s.voteOn(1, 2, 3)
		change(s)
		text := s.text()
		for _, f := range s.info().Health.All() { // the table omits some steps
			text += f.Advice() + "\n"
		}
		if destructive.MatchString(text) {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}

func TestProtectionIsFullOnlyIfNothingIsKnownToBeLacking(t *testing.T) {
	for want, changes := range map[admin.ProtectionState][]func(*sim){
		admin.ProtectionFull:         {func(*sim) {}, func(s *sim) { s.fill(1) }},
		admin.ProtectionNone:         {func(s *sim) { s.reform(2, 1, 1, 0) }},
		admin.ProtectionReduced:      {func(s *sim) { s.kill(4) }, func(s *sim) { s.damage(0) }, func(s *sim) { s.drives[1] = refilling(1) }},
		admin.ProtectionInsufficient: {func(s *sim) { s.kill(2, 3, 4) }},
		admin.ProtectionLost:         {func(s *sim) { s.damage(0, 1, 2) }},
		admin.ProtectionUnknown: {func(s *sim) { s.mute = 1 }, func(s *sim) { s.reform(2, 4, 0, 0) },
			func(s *sim) { s.drives[1] = func(d *admin.DriveInfo) { d.Unverified = true } }},
	} {
		for i, change := range changes {
			s := newSim(t, standard(4))
			change(s)
			if got := s.info().Protection; got.State != want || !strings.HasSuffix(got.Text, ".") {
				t.Errorf("case %d of %s: %+v", i, want, got)
			}
		}
	}
}

func TestTheStoredTotalsSayWhenTheyAreTooLow(t *testing.T) {
	s := newSim(t, standard(4))
	s.usage = metadata.Usage{Objects: 3, Bytes: 1 << 20, Complete: true}
	s.createBucket("one")
	s.createBucket("two")
	if got := *s.info().Stored; got != (admin.Stored{Objects: 6, Bytes: 2 << 20, Complete: true}) {
		t.Errorf("got %+v", got)
	}
	s.mute = s.View().Buckets["one"].Spans[0].Group
	if got := *s.info().Stored; got.Complete || got.Objects > 3 || !strings.Contains(s.text(), "at least") {
		t.Errorf("without a group: %+v", got)
	}
}

func TestAReplacementWithoutAMajorityPointsToTheRecovery(t *testing.T) {
	s := newSim(t, standard(4))
	s.voteOn(1, 2, 3)
	s.kill(2, 3)
	if _, err := s.node(1).Token(t.Context(), 0, "n2"); !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), "objstore recover") {
		t.Error(err)
	}
}

func TestANodeThatOthersReachCannotBeReplaced(t *testing.T) {
	s := caseSim(t, func(s *sim) { s.kill(4) })
	synctest.Test(t, func(t *testing.T) {
		reaches := func(r *condition.Report) { r.Reaches = []ident.Node{4} }
		s.reports[2] = reaches
		if _, err := s.node(1).Token(t.Context(), 0, "n4"); !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), "reached by node n2") {
			t.Errorf("while n2 reaches it: %v", err)
		}
		stopped := time.Now()
		s.reports[2] = func(r *condition.Report) {
			if time.Since(stopped) < 5*time.Second {
				reaches(r)
			}
		}
		if _, err := s.node(1).Token(t.Context(), 0, "n4"); err != nil {
			t.Errorf("the request did not wait for the next probe of n2: %v", err)
		}
		s.reports = map[ident.Node]func(*condition.Report){1: reaches}
		if _, err := s.node(1).Token(t.Context(), 0, "n4"); err != nil {
			t.Errorf("the asking node's last probe outweighs its failed call: %v", err)
		}
	})
}
