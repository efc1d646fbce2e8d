package recovery

import (
	"slices"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
)

// interrupt runs a recovery in which the first node dies before a step.
func (s site) interrupt(names string, o Options, at step) {
	s.t.Helper()
	s.with(names, func(n *Node, found *survey) {
		found.survivors[0].participant = failing{n, at}
		p, err := n.plan(s.t.Context(), found, o, time.Now())
		check(s.t, err)
		if p.Apply(s.t.Context(), "region", func(string) {}) == nil {
			s.t.Fatal("the failure was not reported")
		}
	})
}

func TestASecondRecoveryCoversBothPeriodsOfLoss(t *testing.T) {
	s := newSite(t)
	first, err := s.recover("n3 n4", Options{Lost: []string{"n1", "n2"}})
	check(t, err)
	s.with("n4", func(n *Node, found *survey) {
		later := time.Now().Add(time.Hour)
		p, err := n.plan(t.Context(), found, Options{Lost: []string{"n3"}, EmptyGroups: []ident.Group{1, 2, 3, 4}}, later)
		check(t, err)
		if p.record.Began != later.UnixMilli() {
			t.Errorf("the second recovery began at %d, and the first at %d", p.record.Began, first.record.Began)
		}
	})
	entry := func(source cluster.RecoverySource, newest int64) []cluster.RecoveredGroup {
		return []cluster.RecoveredGroup{{Group: 1, Source: source, Newest: newest}}
	}
	const majority, replica, saved, empty = cluster.SourceMajority, cluster.SourceSurvivor, cluster.SourceBackup, cluster.SourceEmpty
	for _, c := range [][3][]cluster.RecoveredGroup{ // the first recovery, at time 50; the second; both
		{entry(replica, 40), entry(saved, 60), entry(saved, 40)},
		{entry(replica, 40), entry(saved, 30), entry(saved, 30)},
		{entry(replica, 40), entry(replica, 30), entry(replica, 30)},
		{entry(saved, 40), entry(replica, 60), entry(saved, 40)},
		{entry(saved, 40), entry(majority, 0), entry(saved, 40)},
		{entry(majority, 40), entry(saved, 60), entry(saved, 60)},
		{entry(empty, 0), entry(saved, 60), entry(saved, 0)},
		{entry(empty, 0), entry(saved, 30), entry(saved, 30)},
	} {
		r := cluster.Recovery{Groups: slices.Clone(c[1])}
		mergeOpen(&r, &cluster.Recovery{Began: 50, Groups: c[0]}, nil)
		if !slices.Equal(r.Groups, c[2]) {
			t.Errorf("%v and then %v is recorded as %v", c[0], c[1], r.Groups)
		}
	}
}

func TestTheFoldersAreReadAgainOnlyAfterAChange(t *testing.T) {
	s := newSite(t)
	s.interrupt("n3 n4", Options{Lost: []string{"n1", "n2"}}, stepConfig)
	s.with("n3", func(n *Node, found *survey) {
		session := func() ident.ID {
			r, err := n.do(t.Context(), &request{Step: stepReport})
			check(t, err)
			return r.Report.Session
		}
		opened := found.survivors[0].Session
		if session() != opened {
			t.Fatal("unchanged folders were read again")
		}
		_, err := n.do(t.Context(), &request{Step: stepBegin, Session: opened})
		check(t, err)
		if changed := session(); changed == opened || session() != changed {
			t.Error("changed folders were not read exactly once")
		}
	})
}
