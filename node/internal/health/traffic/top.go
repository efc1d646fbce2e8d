package traffic

import (
	"cmp"
	"context"
	"slices"
	"time"

	"objstore/admin"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

// shownNames is how many names a list shows for their requests, and how many for their bytes.
const shownNames = 10

// topResult is the cluster's lists before they are adapted to a caller.
type topResult struct {
	lists   admin.TopRequests // without Slowest
	slowest []top.Slow        // the longest first
}

// TopRequests serves GET /v1/traffic/top. It asks the nodes as Traffic does, and leaves out the keys
// for which mayList returns false. Callers share the rest of the result, and must not change it.
func (s *Service) TopRequests(ctx context.Context, mayList func(bucket string, id ident.ID, key string) bool) (admin.TopRequests, error) {
	result, err := s.top.get(ctx, func(ctx context.Context) topResult {
		q := question[top.Report]{wire.MethodTopRequests, s.recorder.Report, decodeTop}
		return mergeTop(q.askAll(ctx, &s.cfg))
	})
	if err != nil {
		return admin.TopRequests{}, err
	}
	t := result.lists
	t.Slowest = make([]admin.SlowRequest, len(result.slowest))
	for i := range result.slowest {
		r := &result.slowest[i]
		t.Slowest[i] = admin.SlowRequest{ID: r.ID, Started: r.Started.UTC(), Node: r.Node, Operation: r.Op, Status: r.Status,
			User: r.User, Client: r.Address, Bucket: r.Bucket, Bytes: r.Bytes, Seconds: r.Took.Seconds(),
			SlotSeconds: r.Slot.Seconds(), ClientSeconds: r.Client.Seconds(), ClusterSeconds: r.Cluster().Seconds()}
		switch {
		case r.Key == "":
		case mayList(r.Bucket, r.BucketID, r.Key):
			t.Slowest[i].Key = r.Key
		default:
			t.Slowest[i].KeyHidden = true
		}
	}
	return t, nil
}

func mergeTop(replies []reply[top.Report]) topResult {
	t := admin.TopRequests{SlowestSeconds: top.SlowWindow.Seconds(), Missing: []admin.MissingNode{}}
	var reports []*top.Report
	var slowest top.Slowest
	var period time.Duration
	for _, r := range replies {
		if r.report == nil {
			t.Missing = append(t.Missing, admin.MissingNode{Node: r.node.Node, Name: r.node.Name, Error: r.node.Error})
			continue
		}
		reports = append(reports, r.report)
		period = max(period, r.report.Period)
		for _, request := range r.report.Slowest {
			request.Node = r.node.Name
			slowest.Add(&request)
		}
	}
	t.BusiestSeconds = max(period.Round(time.Millisecond), time.Second).Seconds()
	t.Users = busiest(reports, top.Users)
	t.Buckets = busiest(reports, top.Buckets)
	t.Clients = busiest(reports, top.Clients)
	t.AnonymousClients = busiest(reports, top.AnonymousClients)
	all := slowest.All()
	slices.SortStableFunc(all, func(a, b top.Slow) int { return cmp.Compare(b.Took, a.Took) })
	return topResult{t, all}
}

// busiest sums one list over the nodes. They send all their names, so a caller that spreads its load
// thinly over many nodes is found too.
func busiest(reports []*top.Report, list top.List) admin.Busiest {
	var counts []top.Count
	var maxError top.Weight
	index := map[string]int{}
	for _, r := range reports {
		maxError.Add(r.Lists[list].MaxError)
		for _, c := range r.Lists[list].Names {
			if i, ok := index[c.Name]; ok {
				counts[i].Add(c.Usage)
			} else {
				index[c.Name] = len(counts)
				counts = append(counts, c)
			}
		}
	}

	sortBy(counts, func(u top.Usage) uint64 { return u.Requests })
	shown := slices.Clone(counts[:min(len(counts), shownNames)])
	sortBy(counts, top.Usage.Bytes)
	for _, c := range counts[:min(len(counts), shownNames)] {
		if c.Bytes() > 0 && !slices.Contains(shown, c) {
			shown = append(shown, c)
		}
	}
	sortBy(shown, top.Usage.Cost)

	b := admin.Busiest{Entries: []admin.Load{}, MaxErrorRequests: maxError.Requests, MaxErrorBytes: maxError.Bytes}
	for _, c := range shown {
		b.Entries = append(b.Entries, admin.Load{Name: c.Name, Requests: c.Requests, ReceivedBytes: c.Received,
			SentBytes: c.Sent, RDMABytes: c.RDMA, CopiedBytes: c.Copied})
	}
	return b
}

// sortBy puts the largest first.
func sortBy(counts []top.Count, measure func(top.Usage) uint64) {
	slices.SortFunc(counts, func(a, b top.Count) int {
		return cmp.Or(cmp.Compare(measure(b.Usage), measure(a.Usage)), cmp.Compare(a.Name, b.Name))
	})
}
