package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/backup"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/testenv"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is the folders of four nodes that the first release left when it was killed. Nodes n1 to n3 vote in all five groups.
// Node n4 has only a learner of group 0.
type site struct {
	t   *testing.T
	dir string
}

func newSite(t *testing.T) site {
	const archive = "../../../e2e/compat/testdata/7f63dd8-killed.tar.gz"
	testenv.DependOn(t, archive)
	s := site{t, t.TempDir()}
	out, err := exec.CommandContext(t.Context(), "tar", "--no-same-owner", "--exclude=segments", "--exclude=shards",
		"-xzf", archive, "-C", s.dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return s
}

// with opens the named nodes, and connects them without a network. The first coordinates.
func (s site) with(names string, f func(*Node, *survey)) {
	s.t.Helper()
	var nodes []*Node
	found := &survey{addresses: folder.Seeds{}}
	for name := range strings.FieldsSeq(names) {
		n, err := Open([]string{filepath.Join(s.dir, name)}, "", BackupOptions{})
		check(s.t, err)
		defer n.Close()
		nodes, found.survivors = append(nodes, n), append(found.survivors, &survivor{participant: n, report: n.mu.report})
	}
	f(nodes[0], found)
}

func (s site) recover(names string, o Options) (p *Plan, err error) {
	s.t.Helper()
	s.with(names, func(n *Node, found *survey) {
		if p, err = n.plan(s.t.Context(), found, o, time.Now()); err == nil {
			err = p.Apply(s.t.Context(), "region", func(string) {})
		}
	})
	return p, err
}

// checkRecovered expects the folders to hold exactly the surviving replicas that group 0 lists, and one version of group 0.
func (s site) checkRecovered(names string) (v *cluster.View) {
	s.t.Helper()
	s.with(names, func(first *Node, found *survey) {
		content, err := inspectStore(filepath.Join(first.folders[0].Dir, folder.MetaDir))
		check(s.t, err)
		config := content.config
		v = config.view
		var have, want []string
		for _, sv := range found.survivors {
			n := sv.participant.(*Node)
			if !bytes.Equal(n.mu.config, config.rows) || sv.Recovery.Pending || n.folders[0].Format != format.Newest {
				s.t.Errorf("node %s has another group 0, or %+v at level %d", sv.Name, sv.Recovery, n.folders[0].Format)
			}
			for _, r := range sv.Replicas {
				have = append(have, fmt.Sprintf("%d/%#x%s", r.Group, r.Replica, r.Unusable))
			}
		}
		for id, g := range v.Groups {
			for _, r := range g.Replicas {
				if !r.Retired {
					want = append(want, fmt.Sprintf("%d/%#x", id, r.ID))
				}
			}
			if source := (&Plan{survey: found, self: first}).chooseSource(id).source; source != cluster.SourceMajority {
				s.t.Errorf("group %d has no majority", id)
			}
		}
		slices.Sort(have)
		if !slices.Equal(have, slices.Sorted(slices.Values(want))) || !v.Recovering() {
			s.t.Errorf("the folders have replicas %v, and group 0 lists %v; recovering: %t", have, want, v.Recovering())
		}
	})
	return v
}

// failing is a node that dies before one step.
type failing struct {
	participant
	at step
}

func (f failing) do(ctx context.Context, req *request) (reply, error) {
	if req.Step == f.at {
		return reply{}, errors.New("killed")
	}
	return f.participant.do(ctx, req)
}

func TestAnInterruptedRecoveryIsRepeatedWithTheSameResult(t *testing.T) {
	lost := Options{Lost: []string{"n1", "2"}, EmptyGroups: []ident.Group{1}}
	whole := newSite(t)
	_, err := whole.recover("n3 n4", lost)
	check(t, err)
	want := whole.checkRecovered("n3 n4").Recovery
	if g := want.Groups[1]; g.Source != cluster.SourceSurvivor || g.Node != 3 || g.Newest == 0 {
		t.Errorf("a group with a surviving replica is recorded as %+v", g)
	}
	if _, err := whole.recover("n3 n4", lost); !errors.Is(err, ErrRecovered) {
		t.Errorf("a second run: %v", err)
	}
	steps := []step{stepBegin, stepConfig, stepGroups, stepCleanUp, stepFinish}
	if testing.Short() {
		steps = []step{stepGroups}
	}
	for _, at := range steps {
		for victim := range 2 {
			t.Run(fmt.Sprint(at, victim), func(t *testing.T) {
				t.Parallel()
				s := newSite(t)
				s.with("n3 n4", func(n *Node, found *survey) {
					found.survivors[victim].participant = failing{found.survivors[victim].participant, at}
					p, err := n.plan(t.Context(), found, lost, time.Now())
					check(t, err)
					if p.Apply(t.Context(), "region", func(string) {}) == nil {
						t.Fatal("the failure was not reported")
					}
				})
				s.with("n3 n4", func(_ *Node, found *survey) {
					if !slices.ContainsFunc(found.survivors, func(v *survivor) bool { return v.Recovery.Pending }) {
						t.Error("no folder is marked as pending")
					}
				})
				_, err := s.recover("n3 n4", lost)
				check(t, err)
				if got := s.checkRecovered("n3 n4").Recovery; !slices.Equal(got.Groups, want.Groups) || !slices.Equal(got.Lost, want.Lost) || len(got.Buckets) != 0 {
					t.Errorf("recorded %+v, expected %+v", got, want)
				}
			})
		}
	}
}

func TestPlansThatAreRefused(t *testing.T) {
	s := newSite(t)
	for _, c := range []struct {
		nodes  string
		o      Options
		reason string
	}{
		{"n1 n2 n3 n4", Options{}, "upgrade finalize"},
		{"n3 n4", Options{Lost: []string{"n1", "n2", "n9"}}, `no node "n9"`},
		{"n3 n4", Options{Lost: []string{"n1"}}, "node n2 does not answer"},
		{"n3 n4", Options{Lost: []string{"n1", "n2"}, LostDrives: []ident.Drive{3}}, "drive 3 is not lost"},
		{"n4", Options{Lost: []string{"n1", "n2", "n3"}}, "--empty-groups"},
	} {
		if _, err := s.recover(c.nodes, c.o); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%s with %+v: %v, expected %q", c.nodes, c.o, err, c.reason)
		}
	}
}

func TestWithAMajorityOnlyAClusterThatDoesNotServeIsRecovered(t *testing.T) {
	s := newSite(t) // It is at level 1.
	p, err := s.recover("n2 n3 n4", Options{Lost: []string{"n1"}})
	if err != nil {
		t.Fatal(err)
	}
	if p.view.Format != format.Newest || !p.view.Excluded(1) {
		t.Errorf("the cluster is at level %d, or node 1 may return", p.view.Format)
	}
	for _, g := range p.groups {
		if g.source != cluster.SourceMajority {
			t.Errorf("group %d restarts from %v, although it has a majority", g.ID, g.source)
		}
	}
	if _, err := s.recover("n2 n3", Options{Lost: []string{"n4"}}); err == nil || !strings.Contains(err.Error(), "still has a majority") {
		t.Errorf("a cluster that serves, and can replace the node: %v", err)
	}
}

func TestTheLearnerOfGroupZeroSurvivesAlone(t *testing.T) {
	s := newSite(t)
	p, err := s.recover("n4", Options{Lost: []string{"n1", "n2", "n3"}, EmptyGroups: []ident.Group{1, 2, 3, 4}})
	check(t, err)
	v := s.checkRecovered("n4")
	names := slices.Sorted(maps.Keys(v.Buckets))
	if len(names) == 0 || len(v.Recovery.Buckets) != len(names) {
		t.Fatalf("buckets %v are recorded as %+v", names, v.Recovery.Buckets)
	}
	for _, text := range []string{"Bucket " + names[0] + " has LOST", "EVERYTHING", "too few drives left", fmt.Sprint("rises from 1 to ", format.Newest)} {
		if !strings.Contains(p.String(), text) {
			t.Errorf("the plan lacks %q:\n%s", text, p)
		}
	}
	if !folder.Has(filepath.Join(s.dir, "n4"), folder.RootCredentialFile) {
		t.Error("the root credential was not saved")
	}
}

func TestADamagedStoreIsSetAside(t *testing.T) {
	s := newSite(t)
	tables, err := filepath.Glob(filepath.Join(s.dir, "n2/meta/state/*.sst"))
	check(t, err)
	for _, table := range tables {
		content, err := os.ReadFile(table)
		check(t, err)
		content[10] ^= 1
		check(t, os.WriteFile(table, content, 0o600))
	}
	p, err := s.recover("n2 n3 n4", Options{Lost: []string{"n1"}})
	check(t, err)
	s.checkRecovered("n2 n3 n4")
	if kept, _ := filepath.Glob(filepath.Join(s.dir, "n2/meta.damaged-*/state/*.sst")); len(kept) != len(tables) || !strings.Contains(p.String(), "is damaged") {
		t.Errorf("%d of %d tables were kept:\n%s", len(kept), len(tables), p)
	}
}

func TestTheNewestSourceWins(t *testing.T) {
	voters := [][]host.Member{{{Replica: 1}, {Replica: 2}, {Replica: 3}, {Replica: 4}, {Replica: 5}}}
	at := func(id, term, index uint64) replicaReport {
		return replicaReport{StoredReplica: host.StoredReplica{Group: 1, Replica: id, Term: term, LastTerm: term, LastIndex: index, Configs: voters}}
	}
	stopped := replicaReport{StoredReplica: host.StoredReplica{Group: 1, Replica: 3, Unusable: "hash mismatch"}}
	for name, c := range map[string]struct {
		replicas []replicaReport
		saved    backup.Snapshot
		source   cluster.RecoverySource
		best     uint64
	}{
		"longer log":       {[]replicaReport{at(1, 2, 10), at(2, 2, 11)}, backup.Snapshot{Term: 2, Index: 5}, cluster.SourceSurvivor, 2},
		"higher term":      {[]replicaReport{at(1, 3, 10), at(2, 2, 20)}, backup.Snapshot{Term: 3, Index: 10}, cluster.SourceSurvivor, 1},
		"newer backup":     {[]replicaReport{at(1, 2, 10)}, backup.Snapshot{Term: 2, Index: 11}, cluster.SourceBackup, 1},
		"majority":         {[]replicaReport{at(1, 2, 9), at(2, 2, 9), at(3, 2, 10)}, backup.Snapshot{Term: 9, Index: 99}, cluster.SourceMajority, 3},
		"unusable replica": {[]replicaReport{at(1, 2, 10), at(2, 2, 9), stopped}, backup.Snapshot{}, cluster.SourceSurvivor, 1},
	} {
		p := &Plan{survey: &survey{survivors: []*survivor{{report: &report{Replicas: c.replicas}}}},
			self: &Node{backup: &backupFile{groups: map[ident.Group]backup.Snapshot{1: c.saved}}}}
		if g := p.chooseSource(1); g.source != c.source || g.best.Replica != c.best || g.index <= c.saved.Index || g.term <= c.saved.Term {
			t.Errorf("%s: %s, best replica %d, term %d, index %d", name, g.source, g.best.Replica, g.term, g.index)
		}
	}
}

func TestAStepNeedsTheReportThatWasPlannedOn(t *testing.T) {
	s := newSite(t)
	s.with("n3 n4", func(n *Node, found *survey) {
		p, err := n.plan(t.Context(), found, Options{Lost: []string{"n1", "n2"}}, time.Now())
		check(t, err)
		restarted := *found.survivors[1].report
		restarted.Session = ident.New()
		found.survivors[1].participant.(*Node).mu.report = &restarted
		if err := p.Apply(t.Context(), "region", func(string) {}); err == nil || folder.Has(n.folders[0].Dir, folder.RecoveryFile) {
			t.Errorf("a plan was applied to a node that had been restarted: %v", err)
		}
	})
}

func TestLargeMessagesTravelInParts(t *testing.T) {
	sizes := map[int]int{1: 1, partBytes: 1, 2*partBytes + 1: 3}
	for _, size := range slices.Sorted(maps.Keys(sizes)) {
		message := bytes.Repeat([]byte("abc"), size)[:size]
		got, parts := []byte("left over"), 0
		for offset, complete := 0, false; !complete; offset, parts = len(got), parts+1 {
			var err error
			got, complete, err = addPart(got, appendPart(message, offset))
			check(t, err)
		}
		if !bytes.Equal(got, message) || parts != sizes[size] {
			t.Errorf("%d bytes arrived as %d in %d parts", size, len(got), parts)
		}
	}
}

func FuzzAddPart(f *testing.F) {
	f.Add([]byte("ab"), appendPart([]byte("abcd"), 2))
	f.Fuzz(func(t *testing.T, message, part []byte) {
		message = bytes.Clone(message) // addPart appends to it, and the fuzzer's arguments may share one buffer
		if got, _, err := addPart(message, part); err == nil && !bytes.HasSuffix(got, part[partHeader:]) {
			t.Errorf("%q does not end with the part %q", got, part)
		}
	})
}
