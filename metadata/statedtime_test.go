package metadata

import (
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

func statedCommands() []*Command {
	const at = 1_600_000_000_123
	return []*Command{
		{Op: OpPut, Key: "k", Version: &Version{ID: testID('V', 1), ETag: "e"}, StatedTime: at},
		{Op: OpDelete, Key: "k", StatedTime: at},
		{Op: OpCompleteUpload, Key: "k", UploadID: testID('U', 1), Version: &Version{ID: testID('V', 9)},
			Complete: []CompletePart{{Number: 1, ETag: "p"}}, ETag: "e-1", IndexParts: true, StatedTime: at},
	}
}

func TestAStatedTimeDoesNotShortenTheDefaultRetention(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(EnableLock, BucketSettings{})
	g.configure(SetLock, BucketSettings{Lock: LockConfig{Enabled: true, Mode: Compliance, Days: 1}})
	now := time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)
	stated, until := now.AddDate(-1, 0, 0).UnixMilli(), now.AddDate(0, 0, 1).UnixMilli()
	for _, c := range []*Command{g.inline("put", "x"), g.uploadParts("parts", Upload{}, 1)} {
		c.Now, c.StatedTime = now.UnixMilli(), stated
		res := g.must(c)
		if res.ModTime != stated {
			t.Errorf("%s has time %d, want %d", c.Key, res.ModTime, stated)
		}
		g.refused(oerr.ObjectLocked, &Command{Op: OpDeleteVersion, Key: c.Key, Target: res.VersionID(), Now: until - 1})
		g.must(&Command{Op: OpDeleteVersion, Key: c.Key, Target: res.VersionID(), Now: until})
	}
}

func TestAnUploadWithAnOldTimeStillAnswersARepeatedComplete(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	c := g.uploadParts("k", Upload{}, 1)
	c.Now, c.StatedTime = 10*doneKept, 5
	again := *c
	first := g.must(c)
	again.Now += doneKept - 1
	g.must(&Command{Op: OpCreateUpload, Key: "other", Upload: &Upload{ID: testID('U', 0)}, Now: again.Now}) // it trims
	if res := g.must(&again); res.Version != first.Version || res.ModTime != 5 {
		t.Errorf("got %+v, want %+v", res, first)
	}
}

func TestAStatedTimeMustBePositive(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.refused(oerr.InvalidArgument, &Command{Op: OpDelete, Key: "k", StatedTime: -1})
}
