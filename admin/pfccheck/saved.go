package pfccheck

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

const (
	maxReports   = 8 // node reports in flight; one can have several MiB
	savedTimeout = time.Minute
	maxDrift     = 20 // changes listed for one node

	savedErrorPrefix = "the saved pfc-check result: " // in admin.MachineReport.Errors
)

// Saved returns the results that are saved on the hosts of all nodes, whether or not they use RDMA. It needs admin:GetInfo and
// admin:GetNodeReport. A node that does not answer has an Error.
func Saved(ctx context.Context, c *admin.Client) (*fabric.SavedResults, error) {
	const op = "pfccheck.saved"
	ctx, cancel := context.WithTimeout(ctx, savedTimeout)
	defer cancel()
	info, err := c.Info(ctx)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	slices.SortStableFunc(info.Nodes, func(a, b admin.NodeInfo) int { return fabric.CompareNames(a.Name, b.Name) })
	saved := &fabric.SavedResults{Nodes: make([]fabric.SavedOnNode, len(info.Nodes)), Results: []fabric.Result{}}
	var merging sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(maxReports)
	for i, node := range info.Nodes {
		saved.Nodes[i] = fabric.SavedOnNode{Node: node.Name, Error: "the node does not respond"}
		if node.State == admin.StateDead {
			continue
		}
		calls.Go(func() error {
			report, err := c.NodeReport(ctx, node.ID)
			switch {
			case oerr.Is(err, oerr.PermissionDenied):
				return err
			case err != nil:
				saved.Nodes[i].Error = cause(err)
				return nil
			}
			saved.Nodes[i] = describeSaved(node.Name, report)
			if saved.Nodes[i].Verdict != 0 {
				merging.Lock()
				defer merging.Unlock()
				saved.Merge(report.Machine.SavedCheck.Results)
			}
			return nil
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, oerr.Wrap(op, err)
	}
	return saved, nil
}

func describeSaved(name string, report admin.NodeReport) fabric.SavedOnNode {
	s := fabric.SavedOnNode{Node: name}
	if report.Machine == nil {
		s.Error = "the node could not read " + strings.Join(report.Errors, "; ")
		return s
	}
	for _, problem := range report.Machine.Errors {
		if why, ok := strings.CutPrefix(problem, savedErrorPrefix); ok {
			s.Error = why
		}
	}
	if check := report.Machine.SavedCheck; check != nil {
		s.Verdict = check.Verdict
		s.Mode = check.Mode
		s.Taken = check.Taken
		s.AgeSeconds, s.Drift = int64(report.Time.Sub(check.Taken).Seconds()), report.Machine.SavedDrift
		if len(s.Drift) > maxDrift {
			s.Drift = append(s.Drift[:maxDrift:maxDrift], "and more")
		}
	}
	return s
}
