// Package lossreport is the online half of a disaster recovery: it reports what may be lost, makes misplaced shards readable,
// and ends the recovery.
//
// Drives list their shards in blob order, and metadata groups list their records in the same order. merge.go joins these lists
// one window at a time, so memory depends on the number of drives and not on the number of objects. scan.go judges each blob.
// pgs.go restores the placement groups that the map lacks. relink.go points records at re-encoded blobs, which verify.go reads.
// Nothing is deleted during a recovery, so a shard that was listed is still there. A Service is safe for concurrent use.
package lossreport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/plural"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
	"objstore/shard"
)

const (
	op          = "recovery"
	callTimeout = 20 * time.Second
)

// Router asks metadata groups.
type Router interface {
	GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error)
	QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error)
	CommandByID(ctx context.Context, bucket ident.ID, cmd *metadata.Command) (metadata.Result, error)
}

// Keys says which encrypted objects cannot be read.
type Keys interface {
	// UnusableKeys returns the names of the master keys that fail, by bucket, and the reasons.
	UnusableKeys(context.Context) (names map[ident.ID][]string, reasons []string, _ error)
}

// Service implements server.Recoverer.
type Service struct {
	router   Router
	source   cluster.Source
	dialer   shard.Dialer
	keys     Keys
	pageSize int // of each list
	codecs   erasure.Codecs
	stripes  *semaphore.Weighted // of verifyMemory
}

var _ server.Recoverer = (*Service)(nil)

// New returns a Service.
func New(router Router, source cluster.Source, dialer shard.Dialer, keys Keys) *Service {
	return &Service{router: router, source: source, dialer: dialer, keys: keys, pageSize: 512,
		stripes: semaphore.NewWeighted(verifyMemory)}
}

// RecoveryStatus implements server.Recoverer.
func (s *Service) RecoveryStatus(ctx context.Context) (admin.RecoveryStatus, error) {
	v, err := s.source.Sync(ctx)
	if err != nil {
		return admin.RecoveryStatus{}, oerr.Wrap(op, err)
	}
	return statusOf(v), nil
}

func statusOf(v *cluster.View) admin.RecoveryStatus {
	status := admin.RecoveryStatus{Open: v.Recovering(), LostNodes: []string{}, Groups: []admin.RecoveredGroup{}, Buckets: []admin.RecoveredBucket{}}
	r := v.Recovery
	if r == nil {
		return status
	}
	status.Began = time.UnixMilli(r.Began).UTC()
	for _, id := range r.Lost {
		status.LostNodes = append(status.LostNodes, nodeName(v, id))
	}
	for _, b := range r.Buckets {
		status.Buckets = append(status.Buckets, admin.RecoveredBucket{Name: b.Name, Renamed: b.Renamed})
	}
	buckets := map[ident.Group][]string{}
	for _, b := range v.Buckets {
		for _, span := range b.Spans {
			buckets[span.Group] = append(buckets[span.Group], b.Name)
		}
	}
	for _, g := range r.Groups {
		group := admin.RecoveredGroup{Group: uint32(g.Group), Source: string(g.Source), Complete: g.Source == cluster.SourceMajority,
			Buckets: append([]string{}, buckets[g.Group]...)}
		slices.Sort(group.Buckets)
		if !group.Complete {
			group.To = status.Began
			if g.Newest != 0 {
				group.From = time.UnixMilli(g.Newest).UTC()
			}
		}
		status.Groups = append(status.Groups, group)
	}
	return status
}

func nodeName(v *cluster.View, id ident.Node) string {
	if n := v.Nodes[id]; n != nil {
		return n.Name
	}
	return fmt.Sprint("number ", id)
}

// RecoveryReport implements server.Recoverer.
func (s *Service) RecoveryReport(ctx context.Context, o admin.RecoveryObserver) (admin.RecoverySummary, error) {
	began := s.source.View().Setting[cluster.SettingRecovery]
	summary, err := s.compare(ctx, true, o)
	if err == nil && len(summary.Blockers) == 0 {
		// This only moves the advice of admin info on. If it fails, that asks for the report again.
		_ = s.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{condition.SettingReported: began}})
	}
	return summary, err
}

// FinishRecovery implements server.Recoverer.
func (s *Service) FinishRecovery(ctx context.Context, confirm string, o admin.RecoveryObserver) (admin.RecoverySummary, error) {
	summary, err := s.compare(ctx, false, o)
	if err != nil || len(summary.Blockers) > 0 || confirm != summary.Confirm {
		return summary, err
	}
	err = s.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRecovery: ""}})
	if err != nil {
		return summary, oerr.Errorf(op, oerr.KindOf(err), "%s; check objstore admin recovery status", oerr.Message(err))
	}
	summary.Status.Open = false
	return summary, nil
}

func (s *Service) exec(ctx context.Context, cmd *cluster.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := cluster.Exec(ctx, s.source, cmd)
	return err
}

// openView returns the newest view. It fails unless a recovery is open.
func (s *Service) openView(ctx context.Context) (*cluster.View, error) {
	v, err := s.source.Sync(ctx)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	if !v.Recovering() || v.Recovery == nil {
		return nil, oerr.Errorf(op, oerr.PreconditionFailed, "no recovery is open; to list objects with lost shards, run objstore admin lost")
	}
	return v, nil
}

func (s *Service) compare(ctx context.Context, reconcile bool, o admin.RecoveryObserver) (admin.RecoverySummary, error) {
	v, err := s.openView(ctx)
	if err != nil {
		return admin.RecoverySummary{}, err
	}
	x := &scan{Service: s, recovery: v.Recovery, merge: s.newMerge(v), observer: o, reconcile: reconcile,
		pool: shard.NewPool(readMemory)}
	defer x.pool.Close()
	x.mu.misplaced, x.mu.missing = map[cluster.SlotMove]bool{}, map[ident.PG]*missingPG{}
	if x.unusable, x.mu.summary.KeyProblems, err = s.keys.UnusableKeys(ctx); err != nil {
		x.mu.summary.KeyProblems = []string{"the master keys could not be checked: " + oerr.StripOps(oerr.Message(err))}
	}
	if err := x.run(ctx); err != nil {
		return admin.RecoverySummary{}, err
	}
	var cause error
	// A group that was not checked may have records in any placement group, with any profile.
	if reconcile && len(x.mu.missing) > 0 && !slices.ContainsFunc(x.merge.failed(), func(l *list) bool { return l.drive == nil }) {
		cause = x.restorePGs(ctx, s.source.View())
	}
	summary := x.mu.summary
	summary.Unchecked = []admin.Unchecked{}
	summary.Blockers = []string{}
	summary.Misplaced = len(x.mu.misplaced)
	if n := int(summary.Unlinked); n > 0 {
		problem := "Finishing would delete the re-encoded shards of " + plural.Count(n, "record")
		summary.Blockers = append(summary.Blockers, needsReport(problem, x.mu.relinkErr))
	}
	if n := len(x.mu.missing); n > 0 {
		summary.Blockers = append(summary.Blockers, needsReport(fmt.Sprintf("The map lacks %d placement groups that hold objects", n), cause))
	}
	if reconcile {
		summary.Reconciled, cause = s.addSources(ctx, x.mu.misplaced)
		summary.Misplaced -= summary.Reconciled
	}
	if v, err = s.openView(ctx); err != nil { // if it was finished meanwhile, the findings cannot be trusted
		return admin.RecoverySummary{}, err
	}
	summary.Status = statusOf(v)
	if summary.Misplaced > 0 {
		summary.Blockers = append(summary.Blockers, needsReport(fmt.Sprintf("The map lacks the drives that hold shards of %d slots", summary.Misplaced), cause))
	}
	conclude(&summary, v, x.merge)
	return summary, nil
}

// needsReport returns the blocker for a problem that a report fixes. cause is why this report did not, or nil.
func needsReport(problem string, cause error) string {
	text := problem + ". Run objstore admin recovery report"
	if cause != nil {
		text += " again; this run failed: " + oerr.StripOps(oerr.Message(cause))
	}
	return text + "."
}

// conclude adds what was not checked, and then the confirmation unless something blocks it. A drive that was not checked may hold
// misplaced shards, so it blocks until the cluster or the operator has given it up.
func conclude(summary *admin.RecoverySummary, v *cluster.View, m *merge) {
	for _, l := range m.failed() {
		what := fmt.Sprint("metadata group ", l.group)
		if l.drive == nil {
			summary.Blockers = append(summary.Blockers, "Metadata group "+fmt.Sprint(l.group)+" did not answer. Check objstore admin info.")
		} else {
			what = fmt.Sprintf("drive %d of node %s", l.drive.ID, nodeName(v, l.drive.Node))
			if !v.Drives[l.drive.ID].Failed() {
				summary.Blockers = append(summary.Blockers, fmt.Sprintf("Bring back %s, or give it up with: objstore admin drive fence %d", what, l.drive.ID))
			}
		}
		summary.Unchecked = append(summary.Unchecked, admin.Unchecked{What: what, Error: oerr.StripOps(oerr.Message(l.failure()))})
	}
	if len(summary.Blockers) > 0 {
		return
	}
	summary.Confirm = fmt.Sprintf("delete-%d-unrecorded", summary.Unrecorded)
	if n := len(summary.Unchecked); n > 0 {
		summary.Confirm += fmt.Sprintf("-skip-%d-drives", n)
	}
}

// addSources makes readers and the mover use the drives on which shards were found. It returns how many it added.
func (s *Service) addSources(ctx context.Context, found map[cluster.SlotMove]bool) (added int, err error) {
	moves := slices.Collect(maps.Keys(found))
	for batch := range slices.Chunk(moves, cluster.MaxMovesPerCommand) {
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpAddSources, Moves: batch}); err != nil {
			return added, err
		}
		added += len(batch)
	}
	return added, nil
}
