package condition_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/recovery/lossreport"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the advice test")
	seeds     = flag.Uint64("seeds", 300, "how many clusters the advice test makes")
)

// randomSim forms a cluster and has faults, the operator and the controllers act on it.
func randomSim(t *testing.T, seed uint64) *sim {
	r := rand.New(rand.NewPCG(seed, 0))
	l := []layout{{nodes: 1, drives: 4, k: 2, m: 2}, {nodes: 2, drives: 1, k: 1, m: 1}, {nodes: 3, drives: 2, k: 2, m: 1}, standard(4), standard(5),
		{nodes: 6, drives: 2, k: 2, m: 2}, {nodes: 7, drives: 1, k: 4, m: 2}, {nodes: 9, drives: 1, racks: 3, k: 4, m: 2}}[r.IntN(8)]
	l.level = format.Newest
	if r.IntN(6) == 0 && l.racks == 0 {
		l.level = format.Oldest
	}
	if r.IntN(20) == 0 {
		l.absent, l.k = r.IntN(3), 0
	}
	s := newSim(t, l)
	for range 1 + r.IntN(4) {
		s.disturb(r)
		if v := s.View(); !v.Formed || v.Format < format.Serving || r.IntN(2) == 0 {
			continue
		}
		s.startMoves()
		if r.IntN(2) == 0 {
			s.finishMoves()
			if r.IntN(2) == 0 {
				s.dropVoters(r)
			}
		}
	}
	s.try(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest}) // no advice is given below format.Serving
	if s.View().Formed && r.IntN(4) == 0 {
		s.openRecovery(r)
	}
	return s
}

// openRecovery may give up the silent nodes, and may already have had its report.
func (s *sim) openRecovery(r *rand.Rand) {
	s.set(cluster.SettingRecovery, "a")
	if r.IntN(3) == 0 {
		s.lost = slices.Collect(maps.Keys(s.silent))
	}
	if r.IntN(3) > 0 {
		s.set(condition.SettingReported, "a")
	}
}

func (s *sim) disturb(r *rand.Rand) {
	v := s.View()
	node, drive := ident.Node(1+r.IntN(len(v.Nodes))), ident.Drive(1+r.IntN(len(v.Drives)))
	try := s.try // an old format level refuses some
	grow := func() {
		if len(v.Nodes) > 1 || v.Format >= format.Moves { // before that, a single node stays single
			s.join(v.Nodes[node].Rack, 1)
		}
	}
	switch r.IntN(20) {
	case 0, 1, 2:
		s.kill(node)
	case 3:
		for id, n := range v.Nodes {
			if n.Rack == "r1" {
				s.kill(id)
			}
		}
	case 4:
		s.missing[drive] = true
	case 5:
		s.fence(drive)
		permanent := r.IntN(2) == 0
		s.drives[drive] = func(d *admin.DriveInfo) { d.PermanentFence = permanent }
	case 6:
		s.drives[drive] = failed
	case 7:
		s.fill(drive)
	case 8:
		s.drives[drive] = refilling(uint32(drive))
	case 9:
		named := uint32(drive) * r.Uint32N(2) // an older node names no drive
		s.reports[v.Drives[drive].Node] = func(r *condition.Report) {
			r.Groups = []admin.GroupInfo{{ID: 1, Drive: named, Stopped: "hash"}}
		}
	case 10, 11:
		if !v.Formed {
			break
		}
		lacking := min(1+r.IntN(2), v.Profile.N())
		for range []int{1, 3, 200}[r.IntN(3)] {
			s.damage(r.Perm(v.Profile.N())[:lacking]...)
		}
	case 12:
		try(cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeDrain, DriveIDs: condition.DrivesOf(v, node), Epoch: v.Epoch})
	case 13:
		try(cluster.Command{Op: cluster.OpSetMaintenance, Node: &cluster.Node{ID: node, Maintenance: true}})
	case 14:
		s.set(cluster.SettingRebalance, cluster.RebalancePaused)
	case 15:
		grow()
	case 16:
		try(cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeDrain, DriveIDs: []ident.Drive{drive}, Epoch: v.Epoch})
	case 17:
		s.drives[drive] = func(d *admin.DriveInfo) { d.Unverified = true }
	case 18:
		s.kill(node)
		s.reports[v.Drives[drive].Node] = func(r *condition.Report) { r.Reaches = []ident.Node{node} }
	case 19:
		grow()
		try(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest}) // from the oldest level, this leaves it on standby
	}
	delete(s.silent, 1) // it answers the operator
}

// dropVoters takes drives that keep no metadata out of their groups, or leaves them as learners.
func (s *sim) dropVoters(r *rand.Rand) {
	v, learners := s.View(), r.IntN(3) == 0
	for id, g := range v.Groups {
		replicas := slices.Clone(g.Replicas)
		for i := range replicas {
			replicas[i].Learner = !v.Drives[replicas[i].Drive].KeepsMetadata()
		}
		voters := slices.DeleteFunc(slices.Clone(replicas), func(r cluster.Replica) bool { return r.Learner })
		if !learners {
			replicas = voters
		}
		if len(voters) > 0 {
			s.try(cluster.Command{Op: cluster.OpSetReplicas, Group: id, Replicas: replicas}) // it may refuse a learner
		}
	}
}

// run passes a command to its handler, and returns the command's name.
func (s *sim) run(ctx context.Context, command string) (name string, err error) {
	self := ident.Node(1)
	command, _, elsewhere := strings.Cut(command, " --endpoint ")
	if elsewhere {
		self = 0
	}
	words := strings.Fields(strings.TrimSuffix(strings.TrimPrefix(command, "objstore "), " --path NEW_FOLDER"))
	name, args := strings.Join(words[:min(3, len(words))], " "), words[min(3, len(words)):]
	var drives []uint32
	for _, arg := range args {
		if id, err := strconv.ParseUint(arg, 10, 32); err == nil {
			drives = append(drives, uint32(id))
		}
	}
	change := func(op string, sel admin.Selection) {
		_, err = s.node(self).ChangeLayout(ctx, admin.LayoutRequest{Op: op, Selection: sel})
	}
	switch name {
	case "cluster token":
		_, err = s.node(self).Token(ctx, 0, "")
	case "cluster token --replace":
		_, err = s.node(self).Token(ctx, 0, args[0])
	case "admin node drain", "admin node remove", "admin node activate":
		change(words[2], admin.Selection{Nodes: args})
	case "admin drive drain", "admin drive remove":
		change(words[2], admin.Selection{Drives: drives})
	case "admin node maintenance":
		change(admin.LayoutMaintenanceOff, admin.Selection{Nodes: args[:1]})
	case "admin rebalance resume":
		change(admin.LayoutResume, admin.Selection{})
	case "admin rebalance status":
		_, err = s.node(self).Rebalance(ctx)
	case "admin drive fence":
		_, err = s.node(self).Drive(ctx, admin.DriveRequest{Op: admin.DriveFence, Drive: drives[0]})
	case "admin drive replace", "admin drive lift", "admin drive status":
		err = s.driveTask(ctx, words[2], ident.Drive(drives[0]))
	case "admin lost":
		err = s.listLost(ctx)
	case "admin object BUCKET/KEY":
		s.createBucket("bucket")
		_, err = s.node(self).Object(ctx, "bucket", "key")
	case "admin recovery report": // its blockers are its result
		_, err = lossreport.New(s, s, s, s).RecoveryReport(ctx, admin.RecoveryObserver{})
	case "admin recovery finish":
		err = s.finishRecovery(ctx)
	case "recover --help", "pfc-check host", "systemctl start objstore": // they ask no node
	default:
		err = fmt.Errorf("the test cannot run %q", command)
	}
	return name, err
}

func (s *sim) listLost(ctx context.Context) error {
	for after := ""; ; {
		page, err := s.node(1).Lost(ctx, after)
		if after = page.Next; err != nil || after == "" {
			return err
		}
	}
}

// finishRecovery asks for the confirmation, and gives it. The node refuses by leaving the recovery open.
func (s *sim) finishRecovery(ctx context.Context) error {
	node := lossreport.New(s, s, s, s)
	summary, err := node.FinishRecovery(ctx, "", admin.RecoveryObserver{})
	if err == nil {
		summary, err = node.FinishRecovery(ctx, summary.Confirm, admin.RecoveryObserver{})
	}
	if err == nil && summary.Status.Open {
		return fmt.Errorf("the recovery is still open: %q", summary.Blockers)
	}
	return err
}

// driveTask makes the checks of a task. Those of the drive's own node need its folder, and are restated here.
func (s *sim) driveTask(ctx context.Context, op string, id ident.Drive) error {
	v, err := s.Sync(ctx)
	if err != nil {
		return err
	}
	d := v.Drives[id]
	own := slices.DeleteFunc(s.report(d.Node).Drives, func(o admin.DriveInfo) bool { return o.ID != uint32(id) })
	switch fenced := d.State == cluster.DriveFenced; {
	case s.silent[d.Node] != "":
		return errNoAnswer
	case op == "lift" && (!fenced || len(own) == 0 || own[0].PermanentFence):
		return fmt.Errorf("%+v cannot be lifted: %+v", d, own)
	case op == "replace" && !fenced && len(own) > 0 && !own[0].Unreadable && own[0].MetadataFault == "":
		return fmt.Errorf("drive %d is working", id)
	case op == "replace":
		return s.node(1).CanReplaceDrive(ctx, v, id, false)
	}
	return nil
}

var commandInText = regexp.MustCompile(`objstore (admin (node|drive|rebalance|upgrade)|cluster) `)

// follow runs every command that status advises, and counts them by name.
func (s *sim) follow(ran map[string]int) error {
	for _, f := range s.info().Health.All() {
		for _, step := range f.Steps {
			if commandInText.MatchString(f.Text + step.Text) {
				return fmt.Errorf("a command that nothing has checked is in %q or %q", f.Text, step.Text)
			}
			if step.Command == "" {
				continue
			}
			name, err := s.runAndUndo(step.Command)
			ran[name]++
			if err != nil {
				return fmt.Errorf("%s: %w\n%s", step.Command, err, s.text())
			}
		}
	}
	return nil
}

// runAndUndo restores the map afterwards, so that each command meets the cluster that it was advised
// for. Like info, it stops the clock.
func (s *sim) runAndUndo(command string) (name string, err error) {
	before := slices.Clone(s.log)
	defer func() {
		if len(s.log) > len(before) {
			s.state, s.log = cluster.NewState(), nil
			for _, entry := range before {
				s.try(entry)
			}
		}
	}()
	synctest.Test(s.t, func(t *testing.T) { name, err = s.run(t.Context(), command) })
	return name, err
}

// failsRequests judges the cluster without the package under test.
func (s *sim) failsRequests() bool {
	v, accepts := s.View(), map[ident.Drive]bool{}
	for g := range v.Groups {
		if !s.quorum(g) {
			return true
		}
	}
	for id := range v.Nodes {
		for _, d := range s.report(id).Drives {
			accepts[ident.Drive(d.ID)] = s.silent[id] == "" && d.State == "active" && v.Drives[ident.Drive(d.ID)].State == cluster.DriveActive
		}
	}
	return slices.ContainsFunc(v.PGs, func(p cluster.PG) bool {
		return len(slices.DeleteFunc(slices.Clone(p.Drives), func(id ident.Drive) bool { return !accepts[id] })) < p.Profile.WriteQuorum()
	})
}

// advised has every kind of command that status advises.
var advised = []string{
	"cluster token", "cluster token --replace", "systemctl start objstore",
	"admin node activate", "admin node drain", "admin node maintenance", "admin node remove",
	"admin drive drain", "admin drive fence", "admin drive lift",
	"admin drive remove", "admin drive replace", "admin drive status",
	"admin rebalance resume", "admin rebalance status", "admin lost", "admin object BUCKET/KEY",
	"admin recovery report", "admin recovery finish", "recover --help", "pfc-check host",
}

func TestTheNodeNeverRefusesAStepThatStatusAdvises(t *testing.T) {
	ran := map[string]int{}
	for _, tc := range statusCases {
		if err := caseSim(t, tc.change).follow(ran); err != nil {
			t.Errorf("%s: %v", tc.line, err)
		}
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		s := randomSim(t, seed)
		if s.View().Formed && s.failsRequests() && s.info().Health.Status != admin.HealthCritical {
			t.Fatalf("seed %d: requests fail, but status says\n%s", seed, s.text())
		}
		if err := s.follow(ran); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Log(ran)
	for _, name := range advised {
		if ran[name] == 0 {
			t.Errorf("no cluster advised %s", name)
		}
	}
	for name := range ran {
		if !slices.Contains(advised, name) {
			t.Errorf("%s is advised, but nothing requires it to occur", name)
		}
	}
}

func (*sim) UnusableKeys(context.Context) (map[ident.ID][]string, []string, error) {
	return nil, nil, nil
}
