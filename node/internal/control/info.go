package control

import (
	"context"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

// queueHead is how many rows of a repair queue the advice sees. If they do not show that a drive can
// be replaced, that is not advised.
const queueHead = 128

// reviewTime is how long one status may spend on policies that it has not seen before.
const reviewTime = time.Second

// Info implements server.Cluster. Every node is asked at the same time; who does not answer is reported as it is known.
func (s *Service) Info(ctx context.Context) (admin.Info, error) {
	v := s.deps.Source.View()
	const driveBytes = 1 << 10
	if err := server.Reserve(ctx, len(v.Drives)*driveBytes+pagesBytes(v)); err != nil {
		return admin.Info{}, err
	}
	var stored *admin.Stored
	var counted sync.WaitGroup
	counted.Go(func() { stored = s.countStored(ctx, v) })
	info := s.assess(ctx, v)
	counted.Wait()
	info.Version = s.deps.Version
	info.Transport = s.shardBytes()
	info.Stored = stored
	return info, nil
}

// assess reads the queues after the reports. A drive whose inventory has ended then has all its rows counted.
func (s *Service) assess(ctx context.Context, v *cluster.View) admin.Info {
	in := s.gatherData(ctx, v)
	in.BackupMaxAge = s.deps.BackupMaxAge
	in.Keyring = s.deps.Keyring()
	observed := condition.New(in)
	var counted sync.WaitGroup
	counted.Go(func() { in.Unreadable = s.countUnreadable(ctx, v, observed) })
	counted.Go(func() { in.Policies = s.policies.Review(v, time.Now().Add(reviewTime)) })
	counted.Go(func() { in.Usage = s.countUsage(ctx, v, observed) })
	counted.Go(func() { in.Backlogs = s.sumBacklogs(ctx, v, in.Reports) })
	in.Queues = askGroups(ctx, v, s.readQueue)
	counted.Wait()
	return condition.New(in).Info()
}

// sumBacklogs asks nothing of a cluster without targets, unless a rule has outlasted the last one.
func (s *Service) sumBacklogs(ctx context.Context, v *cluster.View, reports map[ident.Node]condition.Report) condition.Backlogs {
	used := len(v.Targets) > 0
	for _, r := range reports {
		used = used || r.Delivering
	}
	if !used {
		return condition.Backlogs{}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	return s.deps.Backlogs.Summary(ctx, v)
}

// askGroups asks all metadata groups that hold objects at once, and returns the answers that came in time.
func askGroups[T any](ctx context.Context, v *cluster.View, ask func(context.Context, ident.Group) (T, error)) map[ident.Group]T {
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[ident.Group]T{}
	for id := range v.Groups {
		if id == 0 {
			continue
		}
		wg.Go(func() {
			if answer, err := ask(ctx, id); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[id] = answer
			}
		})
	}
	wg.Wait()
	return answers
}

func (s *Service) readQueue(ctx context.Context, g ident.Group) (condition.Queue, error) {
	counts, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepairCount})
	if err != nil {
		return condition.Queue{}, err
	}
	q := condition.Queue{Pending: counts.Pending, Lost: counts.Lost, More: counts.Pending > 0}
	if q.More {
		if head, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepair, Max: queueHead}); err == nil {
			q.Head, q.More = head.Repairs, head.Truncated
		}
	}
	return q, nil
}

// countStored adds up the usage of all buckets. It returns nil before the cluster has formed.
func (s *Service) countStored(ctx context.Context, v *cluster.View) *admin.Stored {
	if !v.Formed {
		return nil
	}
	type sum struct {
		objects, bytes, uploadBytes, complete int64
		uploading                             []string // These buckets have bytes in unfinished uploads.
	}
	sums := askGroups(ctx, v, func(ctx context.Context, g ident.Group) (n sum, err error) {
		err = s.eachBucket(ctx, g, func(status *metadata.BucketStatus) {
			b := v.ByID[status.Bucket]
			if b == nil || b.State == cluster.BucketCreating {
				return
			}
			n.objects, n.bytes = n.objects+status.Usage.Objects, n.bytes+status.Usage.Bytes
			if status.Usage.UploadBytes > 0 {
				n.uploadBytes, n.uploading = n.uploadBytes+status.Usage.UploadBytes, append(n.uploading, b.Name)
			}
			if status.Usage.Complete {
				n.complete++
			}
		})
		return n, err
	})
	total, incomplete := new(admin.Stored), int64(0)
	for _, b := range v.Buckets {
		if b.State != cluster.BucketCreating {
			incomplete++
		}
	}
	var uploading []string
	for _, n := range sums {
		uploading = append(uploading, n.uploading...)
		total.UploadBytes += n.uploadBytes
		total.Objects += n.objects
		total.Bytes += n.bytes
		incomplete -= n.complete
	}
	total.Complete = incomplete == 0
	if len(uploading) > 0 {
		slices.Sort(uploading)
		total.Uploads = s.countUploads(ctx, uploading...)
		total.Uploads.Exact = total.Uploads.Exact && total.Complete
	}
	return total
}
