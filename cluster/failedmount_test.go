package cluster

import (
	"testing"

	"objstore/internal/format"
)

func TestANodeLiftsOnlyItsOwnFence(t *testing.T) {
	set := func(state DriveState, mount string) Command {
		return Command{Op: OpDriveState, Drive: &Drive{ID: 1, Incarnation: 1, State: state, FailedMount: mount}}
	}
	byNode, byOperator := set(DriveFenced, "a"), set(DriveFenced, "")
	if byNode.level() != format.FailedMounts || byOperator.level() > format.Oldest {
		t.Errorf("the fences need levels %d and %d", byNode.level(), byOperator.level())
	}
	for name, tc := range map[string]struct {
		before []Command
		want   DriveState
	}{
		"its own":                   {[]Command{byNode}, DriveActive},
		"the operator's, set first": {[]Command{byOperator, byNode}, DriveFenced},
		"the operator's, set later": {[]Command{byNode, byOperator}, DriveFenced},
		"that of a later failure":   {[]Command{byNode, set(DriveActive, "a"), set(DriveFenced, "b")}, DriveFenced},
	} {
		d := clusterOf(t, 3, 1)
		d.ok(raiseTo(format.Newest))
		for _, cmd := range tc.before {
			d.ok(cmd)
		}
		d.apply(set(DriveActive, "a"))
		if got := d.s.View().Drives[1].State; got != tc.want {
			t.Errorf("%s: the drive is %s, want %s", name, got, tc.want)
		}
	}
}
