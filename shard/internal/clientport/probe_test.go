package clientport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAFailedProbeRanksOnlyItsOwnPathUntilAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(time.Second, func(e PathEvent) { t.Errorf("%+v was reported", e) })
		for range 3 {
			for client := range 2 * suspectClients {
				h.ProbeFailed(pathOf("a", client))
				h.ends(pathOf("b", client), AnyConnection, nil)
			}
		}
		h.expectGrade(t, pathOf("a", 0), pathFailed)
		h.expectGrade(t, pathOf("a", 100), pathHealthy)
		if r := h.Report("a"); r.NoAnswers != 0 || r.Broken != 0 || r.Silent {
			t.Errorf("the port has the report %+v", r)
		}
		<-time.After(time.Minute)
		if !h.ClaimRetry(pathOf("a", 0), 0) {
			t.Error("no retry is due")
		}
		h.ends(pathOf("a", 0), AnyConnection, nil)
		h.expectGrade(t, pathOf("a", 0), pathHealthy)
	})
}

func TestFailedProbesAreBoundedAndDisplaceNoFailedTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(0, nil)
		h.ProbeFailed(pathOf("b", 0))
		h.Failed(pathOf("b", 0), AnyConnection, time.Now())
		for client := range maxFailures + 1 {
			<-time.After(time.Millisecond)
			h.ProbeFailed(pathOf("a", client))
		}
		if h.mu.paths != maxFailures {
			t.Errorf("%d paths are remembered", h.mu.paths)
		}
		h.expectGrade(t, pathOf("b", 0), pathFailed)
		h.expectGrade(t, pathOf("a", 1), pathHealthy)
		h.expectGrade(t, pathOf("a", 2), pathFailed)
	})
}
