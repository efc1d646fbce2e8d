package main

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"
)

// mergeGroups joins consecutive groups that can run on the same cluster.
func mergeGroups(groups [][]workload) (merged [][]workload) {
	var last workload
	for _, group := range groups {
		w := group[0]
		if w.Nodes != last.Nodes || w.Drives != last.Drives || w.security != last.security {
			merged = append(merged, nil)
		}
		merged[len(merged)-1], last = append(merged[len(merged)-1], group...), w
	}
	return merged
}

// runReusing starts each cluster once. Starting and filling a cluster takes longer than a run, so
// this is several times faster than runFresh, and compared runs are only seconds apart. In return,
// the background work of the idle clusters shares the machine with the measured one.
func runReusing(ctx context.Context, o *options, rep *report) error {
	plan := o.plan()
	var drive []driveSpeed
	for _, sessions := range plan {
		speed, err := measureDrive(o.dir, rawFileBytes)
		if err != nil {
			return fmt.Errorf("measure the drive: %w", err)
		}
		drive = append(drive, speed)
		fmt.Printf("the drive writes %.0f MiB/s and reads %.0f MiB/s\n", speed.WriteMiBPerS, speed.ReadMiBPerS)
		save := func() error {
			rep.summarize(plan, drive)
			rep.Runs = o.runs
			return rep.write(o.out)
		}
		if err := runSideBySide(ctx, o, sessions, save); err != nil {
			return err
		}
	}
	return nil
}

// runSideBySide alternates between the sessions' clusters, and calls save after each workload.
func runSideBySide(ctx context.Context, o *options, sessions []*session, save func() error) (err error) {
	clusters := make([]*cluster, len(sessions))
	var starts errgroup.Group
	for i, s := range sessions {
		if s.store == storePlain {
			continue
		}
		starts.Go(func() (err error) {
			clusters[i], err = s.open(ctx, o, o.basePort+10*i*s.cells[0].Nodes)
			return err
		})
	}
	defer func() {
		for _, c := range clusters {
			if c != nil {
				err = errors.Join(err, c.stop())
			}
		}
	}()
	if err := starts.Wait(); err != nil {
		return err
	}
	for i, s := range sessions {
		if s.store == storePlain { // it shares the cluster of the session that it is compared with
			clusters[i] = &cluster{State: clusters[i-1].State, stop: func() error { return nil }}
		}
	}
	for n := range sessions[0].cells {
		for round := range o.runs {
			for turn := range sessions {
				if err := checkFree(o.dir); err != nil {
					return err
				}
				i := (turn + round) % len(sessions)
				s := sessions[i]
				if err := s.measure(ctx, o, clusters[i], s.cells[n]); err != nil {
					return fmt.Errorf("%s: %s: %w", s.store, s.cells[n].title(), err)
				}
			}
		}
		if err := save(); err != nil {
			return err
		}
	}
	return nil
}
