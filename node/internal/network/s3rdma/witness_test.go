package s3rdma

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/shard/dc"
)

func TestAPortIsBlamedOnlyWhileNothingSpeaksForIt(t *testing.T) {
	const untested = dc.Reach(99)
	type step struct {
		bytes, noAnswers int64
		reach            dc.Reach // of the test that is expected
		want             string   // if a client's path suggests that the port is silent
	}
	for name, steps := range map[string][]step{
		"no failure":             {{0, 0, untested, ""}, {5, 0, untested, ""}},
		"faulty clients":         {{0, 1, dc.ReachAnswered, ""}, {0, 1, untested, ""}, {0, 2, dc.ReachAnswered, ""}},
		"beside working clients": {{1, 1, untested, ""}, {2, 1, untested, ""}, {2, 1, untested, ""}},
		"after the last byte":    {{1, 1, untested, ""}, {1, 1, dc.ReachSilent, "cut off"}},
		"no other node":          {{0, 1, dc.ReachUnknown, "silent"}, {0, 1, untested, "silent"}, {1, 1, untested, ""}},
		"healed for a client":    {{0, 1, dc.ReachSilent, "cut off"}, {1, 1, untested, ""}},
		"healed without clients": {{0, 1, dc.ReachSilent, "cut off"}, {0, 1, dc.ReachSilent, "cut off"},
			{0, 1, dc.ReachAnswered, "silent"}, {0, 2, dc.ReachAnswered, ""}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w portWatch
			for i, s := range steps {
				<-time.After(witnessPause)
				paths := admin.S3RDMAPaths{Bytes: s.bytes, NoAnswers: s.noAnswers, Silent: true}
				tested := false
				w.look(admin.S3RDMAPort{Up: true, Paths: &paths}, func() dc.Reach {
					tested = true
					return s.reach
				})
				w.apply(&paths)
				if tested != (s.reach != untested) || paths.CutOff != (s.want == "cut off") || paths.Silent != (s.want != "") {
					t.Errorf("%s, step %d: tested is %t, and the paths are %+v", name, i, tested, paths)
				}
			}
		})
	}
}

func TestFaultyClientsCauseATestOnlyNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w portWatch
		tests := 0
		for n := range int64(4 * witnessPause / portsEvery) {
			w.look(admin.S3RDMAPort{Up: true, Paths: &admin.S3RDMAPaths{NoAnswers: n + 1}}, func() dc.Reach {
				tests++
				return dc.ReachAnswered
			})
			<-time.After(portsEvery)
		}
		if tests != 4 {
			t.Errorf("%d tests in four pauses", tests)
		}
	})
}

func TestOneAnswerClearsAPortAndOnlyRepeatedSilenceBlamesIt(t *testing.T) {
	const unknown, silent, answers = dc.ReachUnknown, dc.ReachSilent, dc.ReachAnswered
	for name, c := range map[string]struct {
		nodes []dc.Reach
		want  dc.Reach
	}{
		"alone":                 {nil, unknown},
		"older nodes":           {[]dc.Reach{unknown, unknown, unknown}, unknown},
		"two others are silent": {[]dc.Reach{silent, silent, answers}, answers},
		"three are silent":      {[]dc.Reach{silent, silent, silent, answers}, silent},
		"one can be asked":      {[]dc.Reach{unknown, unknown, silent}, silent},
		"too little evidence":   {[]dc.Reach{silent, unknown, unknown, unknown, unknown}, unknown},
	} {
		var ids []ident.Node
		for i := range c.nodes {
			ids = append(ids, ident.Node(i))
		}
		if got := testPort(ids, func(id ident.Node) dc.Reach { return c.nodes[id] }); got != c.want {
			t.Errorf("%s: %d, expected %d", name, got, c.want)
		}
	}
}
