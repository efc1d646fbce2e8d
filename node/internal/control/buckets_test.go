package control

import (
	"context"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// twoGroups is a cluster whose group 1 answers one bucket per page, and whose group 2 is down.
type twoGroups struct {
	cluster.Source
	Router
}

func (c twoGroups) Sync(context.Context) (*cluster.View, error) {
	v := &cluster.View{Buckets: map[string]*cluster.Bucket{}}
	for i, name := range []string{"counted", "counting", "down"} {
		v.Buckets[name] = &cluster.Bucket{ID: ident.ID{byte(i)}, Name: name, State: cluster.BucketActive, Spans: []cluster.SpanRef{{Group: ident.Group(1 + i/2)}}}
	}
	v.Buckets["new"] = &cluster.Bucket{Name: "new", State: cluster.BucketCreating}
	return v, nil
}

func (twoGroups) GroupQuery(_ context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	switch {
	case g == 2:
		return nil, oerr.Errorf("test", oerr.Unavailable, "no leader")
	case q.After == "":
		return &metadata.Answer{Buckets: []metadata.BucketStatus{{Usage: metadata.Usage{Complete: true}}}, Truncated: true, Next: "page"}, nil
	}
	return &metadata.Answer{Buckets: []metadata.BucketStatus{{Bucket: ident.ID{1}}}}, nil
}

func TestTheListSaysWhichUsageIsKnown(t *testing.T) {
	want := [3]string{admin.UsageExact, admin.UsageCounting, ""}
	list, err := New(Deps{Source: twoGroups{}, Router: twoGroups{}, UserName: func(string) string { return "" }}).Buckets(t.Context())
	if err != nil || len(list.Buckets) != len(want) {
		t.Fatalf("%+v, %v", list, err)
	}
	var got [3]string
	for i, b := range list.Buckets {
		if b.Status != nil {
			got[i] = b.Status.Usage
		}
	}
	if got != want || len(list.Unanswered) != 1 {
		t.Errorf("usage %q, want %q; unanswered: %v", got, want, list.Unanswered)
	}
}
